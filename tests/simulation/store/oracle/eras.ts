/**
 * Tracks which bucket a name refers to. An era ends when the bucket is removed or replaced, or its timeline is. Nodes
 * learn of a removal one by one, so the next era is settled only when no shard serves the old bucket. An operation is
 * checked against the oracle only if it ran within one settled era.
 */
import { type ClusterMap, type MapBucket, removedBucketsOf } from '../../../../src/protocol/wire/index.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import type { BucketOracle, Timeline } from './oracle.js';

export type BucketEra = {
  readonly timeline: Timeline;
  readonly oracle: BucketOracle;
  /** The epoch of the first map in which the bucket has the name. */
  readonly epoch: number;
  bucket: MapBucket;
  /** The world time at which the era settled, or Infinity. */
  settledMs: number;
};

const isSettled = ({ settledMs }: BucketEra): boolean => Number.isFinite(settledMs);

export class BucketEras {
  private readonly current = new Map<string, BucketEra>();
  /** Buckets that were removed, and that some shard may still serve. */
  private removedButServed: BucketEra[] = [];

  get all(): readonly BucketEra[] {
    return [...this.current.values()];
  }

  currentOf(name: string): BucketEra | undefined {
    return this.current.get(name);
  }

  settledOf(name: string): BucketEra | undefined {
    const era = this.current.get(name);
    return era !== undefined && isSettled(era) ? era : undefined;
  }

  isCurrent(era: BucketEra | undefined): era is BucketEra {
    return era !== undefined && this.current.get(era.bucket.name) === era;
  }

  /** All buckets that a client may reach under the name. */
  reachableOf(name: string): readonly BucketEra[] {
    return [...this.removedButServed, ...this.current.values()].filter(({ bucket }) => bucket.name === name);
  }

  onMap({ buckets, epoch }: ClusterMap, timeline: Timeline): void {
    const liveBuckets = buckets.filter(({ isRemoved }) => !isRemoved);
    for (const [name, era] of this.current) {
      if (
        era.timeline === timeline &&
        liveBuckets.some((candidate) => candidate.name === name && candidate.id === era.bucket.id)
      )
        continue;
      this.current.delete(name);
      this.removedButServed.push(era);
      if (era.timeline === timeline) era.oracle.isRemoved = !liveBuckets.some(({ id }) => id === era.bucket.id);
    }
    this.removedButServed = this.removedButServed.filter((era) => era.timeline === timeline);
    for (const bucket of liveBuckets) {
      const oracle = timeline.bucket(bucket.id);
      if (JSON.stringify(oracle.settingsHistory.at(-1)) !== JSON.stringify(bucket))
        oracle.settingsHistory = [...oracle.settingsHistory, bucket];
      const era = this.current.get(bucket.name) ?? {
        timeline,
        oracle,
        epoch,
        bucket,
        settledMs: Number.POSITIVE_INFINITY,
      };
      era.bucket = bucket;
      this.current.set(bucket.name, era);
    }
  }

  /** Call often. */
  settle(cluster: SimCluster): void {
    const unsettledEras = this.all.filter((era) => !isSettled(era));
    if (unsettledEras.length === 0 && this.removedButServed.length === 0) return;
    const removedIds = [...removedBucketsOf(cluster.map)];
    const areDropped = cluster.map.shards.every((shard) => {
      const store = cluster.leaderOf(shard.id)?.store;
      return store !== undefined && removedIds.every((id) => store.droppedBuckets(shard.id).has(id));
    });
    if (!areDropped) return;
    this.removedButServed = [];
    // Any node serves a leaderless bucket by its own map.
    const minKnownEpoch = Math.min(...cluster.members.map(({ host }) => host?.localMap.current.epoch ?? 0));
    for (const era of unsettledEras)
      if (era.bucket.merging === undefined || minKnownEpoch >= era.epoch) era.settledMs = cluster.world.nowMs;
  }
}
