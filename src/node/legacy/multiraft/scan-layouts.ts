/**
 * Determines which shard layout a scan refers to, identified by the number of shards in the client's map. Clients of
 * release 0.1 do not send that number. They send the epoch of their newest map but keep using the shards that the scan
 * began with, so the node remembers the layout by where each page ended.
 */
import { keyAfter, supports } from '../../../base/index.js';
import {
  type ClusterMap,
  featureLevelOf,
  type ScanRequest,
  type ShardScanPage,
  shardCountAt,
} from '../../../protocol/wire/index.js';

/** The maximum number of remembered page ends, for all clients together. The oldest are evicted. */
const maxRememberedPages = 4096;

/** A client is identified by its inbox, which is its reply subject without the last token. */
const cursorKeyOf = (replyTo: string, { bucketId }: ScanRequest, bound: Buffer): string =>
  `${replyTo.slice(0, replyTo.lastIndexOf('.'))} ${bucketId} ${bound.toString('latin1')}`;

export class ScanShardCounts {
  /** The shard counts, by the range bound that the next request will have. */
  private readonly shardCounts = new Map<string, number>();

  /** For a request without a shard count. Returns undefined if the client has a newer map, which may have more shards. */
  shardCountOf(request: ScanRequest, replyTo: string, map: ClusterMap): number | undefined {
    const { mapEpoch, reverse, gte, lt } = request;
    const rememberedCount = this.shardCounts.get(cursorKeyOf(replyTo, request, reverse ? lt : gte));
    if (rememberedCount !== undefined) return rememberedCount;
    if (mapEpoch === 0) return map.shards.length;
    return mapEpoch > map.epoch && supports(featureLevelOf(map), 'splits') ? undefined : shardCountAt(map, mapEpoch);
  }

  recordPage(
    request: ScanRequest,
    replyTo: string,
    shardCount: number,
    { more, resumeAfter, pairs }: ShardScanPage,
  ): void {
    if ((request.shardCount ?? 0) > 0) return;
    this.shardCounts.delete(cursorKeyOf(replyTo, request, request.reverse ? request.lt : request.gte));
    const lastKey = resumeAfter.length > 0 ? resumeAfter : pairs.at(-1)?.key;
    if (!more || lastKey === undefined) return;
    this.shardCounts.set(cursorKeyOf(replyTo, request, request.reverse ? lastKey : keyAfter(lastKey)), shardCount);
    const [oldestCursor] = this.shardCounts.keys();
    if (this.shardCounts.size > maxRememberedPages) this.shardCounts.delete(oldestCursor as string);
  }
}
