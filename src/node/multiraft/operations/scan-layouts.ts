/**
 * Where the shards lie that a scan asks for, in the map of its client: so many shards that map has. Clients of the first release do not say.
 * They name the epoch of their newest map, and go on with the shards that their scan began with. So it is remembered where their pages ended.
 */
import { keyBehind, supports } from '../../../base/index.js';
import {
  type ClusterMap,
  levelOf,
  type ScanPage,
  type ScanRequest,
  shardCountAt,
} from '../../../protocol/wire/index.js';

/** Of all clients together; the oldest go. */
const maxRemembered = 4096;

/** The inbox of a client is all but the last token of its reply subjects. */
const nameOf = (replyTo: string, { bucketId }: ScanRequest, bound: Buffer): string =>
  `${replyTo.slice(0, replyTo.lastIndexOf('.'))} ${bucketId} ${bound.toString('latin1')}`;

export class ScanLayouts {
  /** By the bound that the next request will have. */
  private readonly counts = new Map<string, number>();

  /** undefined: the client has a newer map, which may have more. */
  shardCountOf(request: ScanRequest, replyTo: string, map: ClusterMap): number | undefined {
    const { shardCount = 0, mapEpoch, reverse, gte, lt } = request;
    if (shardCount > 0) return shardCount > map.shards.length ? undefined : shardCount;
    const earlier = this.counts.get(nameOf(replyTo, request, reverse ? lt : gte));
    if (earlier !== undefined) return earlier;
    if (mapEpoch === 0) return map.shards.length;
    return mapEpoch > map.epoch && supports(levelOf(map), 'splits') ? undefined : shardCountAt(map, mapEpoch);
  }

  notePage(request: ScanRequest, replyTo: string, shardCount: number, { more, resumeAfter, pairs }: ScanPage): void {
    if ((request.shardCount ?? 0) > 0) return;
    this.counts.delete(nameOf(replyTo, request, request.reverse ? request.lt : request.gte));
    const last = resumeAfter.length > 0 ? resumeAfter : pairs.at(-1)?.key;
    if (!more || last === undefined) return;
    this.counts.set(nameOf(replyTo, request, request.reverse ? last : keyBehind(last)), shardCount);
    const [oldest] = this.counts.keys();
    if (this.counts.size > maxRemembered) this.counts.delete(oldest as string);
  }
}
