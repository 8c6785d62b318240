/** Sends requests for the versions of an ordered bucket to the leader of its shard. */
import {
  type Clock,
  emptyBytes,
  isRingraftError,
  orderedPrefix,
  pause,
  RingraftError,
  type ShardId,
  toStoredKey,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { MapBucket, VersionPage, VersionQuery } from '../../../protocol/wire/index.js';
import type { ChangeRequests } from '../change-requests.js';
import type { LeaderResolver } from '../leader-resolver.js';
import type { KeySelection } from '../prefix-index.js';

export type OrderedBucket = MapBucket & { readonly ringTag: number };

export const isOrdered = (bucket: MapBucket): bucket is OrderedBucket => bucket.ringTag !== undefined;

export type VersionRequestsDeps = {
  readonly clock: Clock;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly shardAt: (ringPosition: number) => ShardId;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly checkBucketWatchable: (bucket: MapBucket) => void;
};

export const allKeysSelection: KeySelection = { prefix: emptyBytes, isExact: false };

/** The part of a request for versions that names the keys. */
export const scopeOf = (bucket: OrderedBucket, shardId: ShardId, { prefix, isExact, filter }: KeySelection) =>
  ({ type: 'versions', bucketId: bucket.id, shardId, prefix: toStoredKey(bucket, prefix), isExact, filter }) as const;

const retryDelayMs = 25;
/** No cluster allows longer keys. A request that is too large to send would count as silence of the leader. */
const maxPrefixBytes = 65_535;

/** Whether a read failed because the leader was missing or had no capacity, and not because of this node. */
export const isLeaderUnavailable = (error: unknown): boolean =>
  isRingraftError(error) && (error.code === 'NO_LEADER' || error.fields.isLeaderBusy === true);

export class VersionRequests {
  constructor(private readonly deps: VersionRequestsDeps) {}

  shardOf({ ringTag }: OrderedBucket): ShardId {
    return this.deps.shardAt(ringHash(orderedPrefix(ringTag)));
  }

  /** Makes one attempt at a linearizable read. Returns undefined if the leader is unknown or silent. */
  private async tryRead(
    bucket: OrderedBucket,
    selection: KeySelection,
    versions: VersionQuery,
  ): Promise<VersionPage | 'busy' | undefined> {
    const { leaders, changeRequests } = this.deps;
    const shardId = this.shardOf(bucket);
    const node = versions.pinnedAt ?? leaders.nodeToAskFor(shardId);
    if (node === undefined) return undefined;
    const query = { ...scopeOf(bucket, shardId, selection), versions, waitMs: 0, isFresh: true };
    const response = await changeRequests.send(node, query);
    if (versions.pinnedAt === undefined) leaders.recordResponse(node, [shardId], response);
    const page = response?.versions ?? undefined;
    if (page === undefined && response?.notLed.length === 0) return 'busy';
    return page && versions.pin ? { ...page, node } : page;
  }

  /**
   * A linearizable read, with retries. Rejects with BUSY or NO_LEADER after `timeoutMs`, with TOO_LARGE, and with the errors
   * of `checkBucketWatchable`.
   */
  async read(
    bucket: OrderedBucket,
    selection: KeySelection,
    query: VersionQuery,
    timeoutMs: number,
  ): Promise<VersionPage> {
    const { clock, checkBucketWatchable } = this.deps;
    if (selection.prefix.length > maxPrefixBytes)
      throw new RingraftError('TOO_LARGE', `a key or filter can have at most ${maxPrefixBytes} bytes`);
    const deadlineMs = clock.nowMs() + timeoutMs;
    let wasBusy = false;
    for (let failures = 0; ;) {
      checkBucketWatchable(bucket);
      // The node that has the pin may be gone.
      const page = await this.tryRead(bucket, selection, failures < 2 ? query : { ...query, pinnedAt: undefined });
      if (typeof page === 'object') return page;
      if (page === 'busy') wasBusy = true;
      else failures++;
      if (clock.nowMs() + retryDelayMs >= deadlineMs)
        throw wasBusy
          ? new RingraftError('BUSY', `the leader of bucket ${bucket.name} has too many reads waiting; retry later`, {
              fields: { isLeaderBusy: true },
            })
          : new RingraftError('NO_LEADER', `no leader of the shard of bucket ${bucket.name} responds; retry later`);
      await pause(clock, retryDelayMs);
    }
  }
}
