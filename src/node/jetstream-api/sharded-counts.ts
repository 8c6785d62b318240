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
import { type RingraftClient, withSizes } from '../../client/core/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';

export type Counts = { readonly keys: number; readonly bytes: number };

const keysPerSecond = 1000;
const burstKeys = 100_000;
/** What a count costs even if it finds nothing, in keys. */
const overheadKeys = 20;
/** Clients wait five seconds. */
const maxWaitMs = 2000;
/** For how long a slow count spares requests the wait. */
const slowMemoryMs = 30_000;

type Counting = { readonly startedMs: number; readonly found: Counts; readonly done: Promise<void> };

type Counted = {
  /** The last whole count or, until there is one, the last that has failed. */
  known: Counts;
  isWhole: boolean;
  running: Counting | undefined;
  /** When the allowance is above zero again. */
  allowedFromMs: number;
  /** Until then, requests do not wait for a count. */
  slowUntilMs: number;
};

const msFor = (keys: number): number => (1000 * keys) / keysPerSecond;

export class ShardedCounts {
  private readonly buckets = new Map<number, Counted>();

  constructor(
    private readonly client: Pick<RingraftClient, 'scan'>,
    private readonly clock: Clock,
  ) {}

  /** Never rejects, because a bucket must open while one of its shards is down. Without a whole count, it is a lower bound. */
  async of(bucket: MapBucket, map: ClusterMap): Promise<Counts> {
    const { clock } = this;
    const counted = this.buckets.get(bucket.id) ?? this.add(bucket, map);
    const earlier = counted.running;
    const nowMs = clock.nowMs();
    const waitMs = nowMs < counted.slowUntilMs ? 0 : (earlier?.startedMs ?? nowMs) + maxWaitMs - nowMs;
    const renew = () => this.renew(bucket, counted);
    if (waitMs > 0) await withDeadline(clock, waitMs, earlier?.done.then(renew) ?? renew(), undefined);
    else void renew();
    const { known, isWhole, running } = counted;
    return !isWhole && running !== undefined && running.found.keys > known.keys ? { ...running.found } : known;
  }

  /** Resolves when the running count ends. If there is none, it starts one, within the allowance. */
  private async renew(bucket: MapBucket, counted: Counted): Promise<void> {
    const startedMs = this.clock.nowMs();
    if (counted.running === undefined && startedMs >= counted.allowedFromMs) {
      const found = { keys: 0, bytes: 0 };
      const done = this.count(bucket, counted, found).finally(() => {
        counted.running = undefined;
      });
      counted.running = { startedMs, found, done };
    }
    await counted.running?.done;
  }

  private add({ id }: MapBucket, map: ClusterMap): Counted {
    const live = new Set<number>(map.buckets.map((bucket) => bucket.id));
    for (const known of this.buckets.keys()) if (!live.has(known)) this.buckets.delete(known);
    const counted = {
      known: { keys: 0, bytes: 0 },
      isWhole: false,
      running: undefined,
      allowedFromMs: -Infinity,
      slowUntilMs: -Infinity,
    };
    this.buckets.set(id, counted);
    return counted;
  }

  /** Adds to `found` as it goes. */
  private async count({ name }: MapBucket, counted: Counted, found: { keys: number; bytes: number }): Promise<void> {
    const startedMs = this.clock.nowMs();
    let isDegraded = false;
    const onLevel = (level: string): void => {
      isDegraded ||= level === 'one';
    };
    const options = { keysOnly: true, consistency: 'linearizable', available: true, [withSizes]: true } as const;
    try {
      for await (const { key, valueBytes = 0 } of this.client.scan(name, { ...options, onLevel })) {
        found.keys++;
        found.bytes += key.length + valueBytes;
      }
      counted.known = found;
      counted.isWhole = true;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (!counted.isWhole) counted.known = found;
      isDegraded = true;
    }
    const endedMs = this.clock.nowMs();
    counted.slowUntilMs = isDegraded || endedMs - startedMs > maxWaitMs ? endedMs + slowMemoryMs : -Infinity;
    const fromMs = Math.max(counted.allowedFromMs, startedMs - msFor(burstKeys));
    counted.allowedFromMs = fromMs + msFor(overheadKeys + found.keys);
  }
}
