/**
 * Tracks which bucket a name refers to. An era ends when the bucket is removed or replaced, or its timeline is. Nodes
 * learn of a removal one by one, so the next era is settled only when no shard serves the old bucket. An operation is
 * checked against the oracle only if it ran within one settled era.
 */
import { type ClusterMap, type MapBucket, removedBucketsOf } from '../../../src/protocol/wire/index.js';
import type { SimCluster } from '../sim-cluster.js';
import type { BucketTruth, Timeline } from './truth.js';

export type Era = {
  readonly timeline: Timeline;
  readonly truth: BucketTruth;
  /** The epoch of the first map in which the bucket has the name. */
  readonly epoch: number;
  bucket: MapBucket;
  /** The world time at which the era settled, or Infinity. */
  settledMs: number;
};

const isSettled = ({ settledMs }: Era): boolean => Number.isFinite(settledMs);

export class Eras {
  private readonly current = new Map<string, Era>();
  /** Buckets that were removed, and that some shard may still serve. */
  private fading: Era[] = [];

  get all(): readonly Era[] {
    return [...this.current.values()];
  }

  of(name: string): Era | undefined {
    return this.current.get(name);
  }

  settled(name: string): Era | undefined {
    const era = this.current.get(name);
    return era !== undefined && isSettled(era) ? era : undefined;
  }

  isCurrent(era: Era | undefined): era is Era {
    return era !== undefined && this.current.get(era.bucket.name) === era;
  }

  /** All buckets that a client may reach under the name. */
  reachable(name: string): readonly Era[] {
    return [...this.fading, ...this.current.values()].filter(({ bucket }) => bucket.name === name);
  }

  onMap({ buckets, epoch }: ClusterMap, timeline: Timeline): void {
    const live = buckets.filter(({ isRemoved }) => !isRemoved);
    for (const [name, era] of this.current) {
      if (era.timeline === timeline && live.some((one) => one.name === name && one.id === era.bucket.id)) continue;
      this.current.delete(name);
      this.fading.push(era);
      if (era.timeline === timeline) era.truth.isRemoved = !live.some(({ id }) => id === era.bucket.id);
    }
    this.fading = this.fading.filter((era) => era.timeline === timeline);
    for (const bucket of live) {
      const truth = timeline.bucket(bucket.id);
      if (JSON.stringify(truth.settings.at(-1)) !== JSON.stringify(bucket))
        truth.settings = [...truth.settings, bucket];
      const era = this.current.get(bucket.name) ?? {
        timeline,
        truth,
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
    const unsettled = this.all.filter((era) => !isSettled(era));
    if (unsettled.length === 0 && this.fading.length === 0) return;
    const removed = [...removedBucketsOf(cluster.map)];
    const areDropped = cluster.map.shards.every((shard) => {
      const store = cluster.leaderOf(shard.id)?.store;
      return store !== undefined && removed.every((id) => store.droppedBuckets(shard.id).has(id));
    });
    if (!areDropped) return;
    this.fading = [];
    // Any node serves a leaderless bucket by its own map.
    const knownEpoch = Math.min(...cluster.members.map(({ host }) => host?.maps.current.epoch ?? 0));
    for (const era of unsettled)
      if (era.bucket.merging === undefined || knownEpoch >= era.epoch) era.settledMs = cluster.world.nowMs;
  }
}
