/**
 * The sizes of sharded buckets, for their status. They take a scan, and clients request the status whenever they open a
 * bucket. So only a small bucket is measured for each request, and requests for a larger one share a recent result.
 */
import type { BucketId, Clock } from '../../base/index.js';
import { type BucketSize, measureBucket } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';

const maxFreshKeys = 1000;
const maxMeasuredKeys = 100_000;
const sharedForMs = 30_000;
/** The time for each of the two scans. Clients wait five seconds. */
const timeoutMs = 1500;

type SharedSize = { readonly size: Promise<BucketSize>; readonly untilMs: number };

export class ShardedSizes {
  private readonly shared = new Map<BucketId, SharedSize>();

  constructor(
    private readonly client: Pick<RingraftClient, 'scan'>,
    private readonly clock: Pick<Clock, 'nowMs'>,
  ) {}

  /** Resolves with lower bounds if the bucket is too large to measure, or a shard cannot be read. */
  async of({ id, name }: Pick<MapBucket, 'id' | 'name'>): Promise<BucketSize> {
    const shared = this.shared;
    const nowMs = this.clock.nowMs();
    for (const [other, { untilMs }] of shared) if (untilMs <= nowMs) shared.delete(other);
    const measure = (maxKeys: number) => measureBucket(this.client, name, { clock: this.clock, timeoutMs, maxKeys });
    if (!shared.has(id)) {
      const first = await measure(maxFreshKeys);
      if (first.isComplete || first.keys < maxFreshKeys) return first;
      if (!shared.has(id)) {
        const size = measure(maxMeasuredKeys).then((all) => (all.isComplete || all.keys > first.keys ? all : first));
        shared.set(id, { size, untilMs: nowMs + sharedForMs });
      }
    }
    return (shared.get(id) as SharedSize).size;
  }
}
