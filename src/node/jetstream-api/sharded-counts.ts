/**
 * The keys and bytes of sharded buckets, for their stream info. Shards keep no such totals, so a count is a scan of the
 * keys. Clients request the info whenever they open a bucket, so a node rations these scans.
 *
 * Invariants:
 * 1. A node runs at most one count of a bucket at a time, and only for a request.
 * 2. Beyond a burst, the counts of a bucket read `keysPerSecond` on average. Meanwhile requests get the last count.
 * 3. Within that allowance, a request gets a count that began after its arrival, unless that takes too long.
 */
import { type Clock, isRingraftError, type Timer } from '../../base/index.js';
import { type RingraftClient, withSizes } from '../../client/core/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';

export type Counts = { readonly keys: number; readonly bytes: number };

const keysPerSecond = 1000;
const burstKeys = 100_000;
/** What a count costs even if it finds nothing, in keys. */
const overheadKeys = 20;
/** Clients wait five seconds. */
const maxWaitMs = 2000;

type Counting = { readonly startedMs: number; readonly found: Counts; readonly done: Promise<void> };

type Counted = {
  /** Undefined until a count has reached the end of the bucket. */
  whole?: Counts;
  /** The running count, or else the last one. */
  latest?: Counting;
  isRunning: boolean;
  /** When the allowance is above zero again. */
  allowedFromMs: number;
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
    const earlier = counted.latest;
    const waitMs = counted.isRunning ? (earlier as Counting).startedMs + maxWaitMs - clock.nowMs() : maxWaitMs;
    const renew = async (): Promise<void> => {
      await earlier?.done;
      if (counted.latest === earlier && clock.nowMs() >= counted.allowedFromMs) this.start(bucket, counted);
      await counted.latest?.done;
    };
    if (waitMs > 0) {
      let timer: Timer | undefined;
      const late = new Promise<void>((resolve) => {
        timer = clock.after(waitMs, resolve);
      });
      await Promise.race([renew(), late]);
      timer?.cancel();
    }
    return { keys: 0, bytes: 0, ...(counted.whole ?? counted.latest?.found) };
  }

  private add({ id }: MapBucket, map: ClusterMap): Counted {
    const live = new Set<number>(map.buckets.map((bucket) => bucket.id));
    for (const known of this.buckets.keys()) if (!live.has(known)) this.buckets.delete(known);
    const counted = { isRunning: false, allowedFromMs: -Infinity };
    this.buckets.set(id, counted);
    return counted;
  }

  private start({ name }: MapBucket, counted: Counted): void {
    const startedMs = this.clock.nowMs();
    const found = { keys: 0, bytes: 0 };
    const count = async (): Promise<void> => {
      const options = { keysOnly: true, consistency: 'linearizable', available: true, [withSizes]: true } as const;
      try {
        for await (const { key, valueBytes = 0 } of this.client.scan(name, options)) {
          found.keys++;
          found.bytes += key.length + valueBytes;
        }
        counted.whole = found;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
      }
      const fromMs = Math.max(counted.allowedFromMs, startedMs - msFor(burstKeys));
      counted.allowedFromMs = fromMs + msFor(overheadKeys + found.keys);
      counted.isRunning = false;
    };
    counted.isRunning = true;
    counted.latest = { startedMs, found, done: count() };
  }
}
