/**
 * The keys and bytes of sharded buckets, for their stream info. Shards keep no such totals, so a count is a scan of the
 * keys. Clients request the info whenever they open a bucket, so a node rations these scans.
 *
 * Invariants:
 * 1. A node runs at most one count of a bucket at a time, and only for a request.
 * 2. Beyond a burst, the counts of a bucket read `keysPerSecond` on average. Meanwhile requests get the last count.
 * 3. Within that allowance, a request gets a count that began after its arrival, unless that takes too long.
 * 4. After a count that was slow or found a shard without a leader, requests do not wait for the next one.
 */
import { type Clock, isRingraftError, withDeadline } from '../../base/index.js';
import { type Ranges, withSizes } from '../../protocol/calls/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';

export type BucketTotals = { readonly keys: number; readonly bytes: number };

const keysPerSecond = 1000;
const burstKeys = 100_000;
/** What a count costs even if it finds nothing, in keys. */
const overheadKeys = 20;
/** Clients wait five seconds. */
const maxWaitMs = 2000;
/** For how long a slow count spares requests the wait. */
const slowCooldownMs = 30_000;

type RunningCount = { readonly startedMs: number; readonly totals: BucketTotals; readonly done: Promise<void> };

type BucketCountState = {
  /** The last whole count or, until there is one, the last that has failed. */
  lastTotals: BucketTotals;
  isComplete: boolean;
  runningCount: RunningCount | undefined;
  /** When the allowance is above zero again. */
  allowedFromMs: number;
  /** Until then, requests do not wait for a count. */
  slowUntilMs: number;
};

const allowanceMsFor = (keys: number): number => (1000 * keys) / keysPerSecond;

export class ShardedBucketCounter {
  private readonly countStateByBucket = new Map<number, BucketCountState>();

  constructor(
    private readonly router: Pick<Ranges, 'scan'>,
    private readonly clock: Clock,
  ) {}

  /** Never rejects, because a bucket must open while one of its shards is down. Without a whole count, it is a lower bound. */
  async totalsOf(bucket: MapBucket, map: ClusterMap): Promise<BucketTotals> {
    const { clock } = this;
    const countState = this.countStateByBucket.get(bucket.id) ?? this.createCountState(bucket, map);
    const earlierCount = countState.runningCount;
    const nowMs = clock.nowMs();
    const waitMs = nowMs < countState.slowUntilMs ? 0 : (earlierCount?.startedMs ?? nowMs) + maxWaitMs - nowMs;
    const refresh = () => this.refresh(bucket, countState);
    if (waitMs > 0) await withDeadline(clock, waitMs, earlierCount?.done.then(refresh) ?? refresh(), undefined);
    else void refresh();
    const { lastTotals, isComplete, runningCount } = countState;
    return !isComplete && runningCount !== undefined && runningCount.totals.keys > lastTotals.keys
      ? { ...runningCount.totals }
      : lastTotals;
  }

  /** Resolves when the running count ends. If there is none, it starts one, within the allowance. */
  private async refresh(bucket: MapBucket, countState: BucketCountState): Promise<void> {
    const startedMs = this.clock.nowMs();
    if (countState.runningCount === undefined && startedMs >= countState.allowedFromMs) {
      const totals = { keys: 0, bytes: 0 };
      const done = this.count(bucket, countState, totals).finally(() => {
        countState.runningCount = undefined;
      });
      countState.runningCount = { startedMs, totals, done };
    }
    await countState.runningCount?.done;
  }

  private createCountState({ id }: MapBucket, map: ClusterMap): BucketCountState {
    const liveBucketIds = new Set<number>(map.buckets.map((bucket) => bucket.id));
    for (const bucketId of this.countStateByBucket.keys())
      if (!liveBucketIds.has(bucketId)) this.countStateByBucket.delete(bucketId);
    const countState = {
      lastTotals: { keys: 0, bytes: 0 },
      isComplete: false,
      runningCount: undefined,
      allowedFromMs: -Infinity,
      slowUntilMs: -Infinity,
    };
    this.countStateByBucket.set(id, countState);
    return countState;
  }

  /** Adds to `totals` as it goes. */
  private async count(
    { name }: MapBucket,
    countState: BucketCountState,
    totals: { keys: number; bytes: number },
  ): Promise<void> {
    const startedMs = this.clock.nowMs();
    let isDegraded = false;
    const onLevel = (level: string): void => {
      isDegraded ||= level === 'one';
    };
    const options = { keysOnly: true, consistency: 'linearizable', available: true, [withSizes]: true } as const;
    try {
      for await (const { key, valueBytes = 0 } of this.router.scan(name, { ...options, onLevel })) {
        totals.keys++;
        totals.bytes += key.length + valueBytes;
      }
      countState.lastTotals = totals;
      countState.isComplete = true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (!countState.isComplete) countState.lastTotals = totals;
      isDegraded = true;
    }
    const endedMs = this.clock.nowMs();
    countState.slowUntilMs = isDegraded || endedMs - startedMs > maxWaitMs ? endedMs + slowCooldownMs : -Infinity;
    const fromMs = Math.max(countState.allowedFromMs, startedMs - allowanceMsFor(burstKeys));
    countState.allowedFromMs = fromMs + allowanceMsFor(overheadKeys + totals.keys);
  }
}
