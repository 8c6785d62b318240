/**
 * Enforces bucket quotas (docs/buckets.md). Every replica counts the bytes it holds of each such bucket, so that a new
 * leader knows the usage. The leader decides whether each write fits, and evicts keys through the log. Nothing runs
 * here if no bucket has a quota.
 */
import { type BucketId, systemShardId } from '../../../base/index.js';
import {
  type BucketUse,
  type ClusterMap,
  encodeFullBuckets,
  type MapBucket,
  type Operation,
  OperationKind,
} from '../../../protocol/wire/index.js';
import type { AppliedEntry, ReadValue } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import { additionsOf, bytesByBucket } from './additions.js';
import { LedBucket, type LedBucketParts } from './led-bucket.js';

const everyMs = 50;

export class BucketQuotas {
  private bounded: ReadonlyMap<BucketId, MapBucket> = new Map();
  private readonly led = new Map<Group, Map<BucketId, LedBucket>>();
  /** The memory allowed for the eviction order of one bucket in one shard. */
  private memoryBytes = 0;
  private dueMs = 0;
  readonly counters = { evictedKeys: 0, droppedHistories: 0 };

  constructor(private readonly parts: LedBucketParts) {}

  start(): void {
    this.onMap(this.parts.maps.current);
  }

  onMap({ buckets }: ClusterMap): void {
    const bounded = buckets.filter(({ maxBytes, isRemoved }) => maxBytes !== undefined && !isRemoved);
    if (bounded.length === 0 && this.bounded.size === 0) return;
    this.bounded = new Map(bounded.map((bucket) => [bucket.id, bucket]));
    this.parts.store.tallies.keepOnly(this.bounded);
    this.lookAtAll();
  }

  onRole(group: Group): void {
    if (this.bounded.size > 0) this.lookAt(group);
  }

  onApplied(group: Group, applied: readonly AppliedEntry[]): void {
    if (this.led.size === 0) return;
    for (const led of this.led.get(group)?.values() ?? []) {
      if (led.term !== group.raft.currentTerm) continue;
      this.counters[led.hasPolicy ? 'evictedKeys' : 'droppedHistories'] += led.onApplied(applied);
    }
  }

  check(nowMs: number): void {
    if (this.bounded.size === 0 || (nowMs < this.dueMs && nowMs >= this.dueMs - everyMs)) return;
    this.dueMs = nowMs + everyMs;
    this.lookAtAll();
  }

  private lookAtAll(): void {
    const { groups, store } = this.parts;
    const leading = [...groups].filter(({ raft, shardId }) => raft.isLeader && shardId !== systemShardId);
    const freeing = [...this.bounded.values()].filter(({ evict, history, ordered }) => evict ?? history ?? ordered);
    this.memoryBytes = store.tallies.orderMemoryBytes / Math.max(1, leading.length * freeing.length);
    for (const [group, buckets] of this.led) {
      for (const [id, led] of buckets) {
        if (this.bounded.has(id) && group.raft.isLeader && !group.isRemoved) continue;
        led.end();
        buckets.delete(id);
      }
      if (buckets.size === 0) this.led.delete(group);
    }
    for (const group of groups) this.lookAt(group);
  }

  private lookAt(group: Group): void {
    for (const bucket of this.bounded.values()) {
      if (this.ledOf(group, bucket)?.needsSpace === true) this.parts.groups.mark(group);
    }
  }

  /**
   * Starts counting the bucket's usage in the shard, on followers too. Returns undefined if the shard is not led here
   * or has no state to count.
   */
  private ledOf(group: Group, bucket: MapBucket): LedBucket | undefined {
    const { shardId, raft } = group;
    if (shardId === systemShardId || group.isRemoved || group.installing || raft.isRestoring) return undefined;
    const tally = this.parts.store.tallies.of(shardId, bucket.id);
    if (tally === undefined || !raft.isLeader) return undefined;
    let led = this.led.get(group)?.get(bucket.id);
    if (led?.tally !== tally || led.term !== raft.currentTerm) {
      led?.end();
      led = new LedBucket(this.parts, group, tally, bucket);
      this.led.set(group, (this.led.get(group) ?? new Map<BucketId, LedBucket>()).set(bucket.id, led));
    }
    led.follow(bucket, this.memoryBytes);
    return led;
  }

  /** Returns why the client should retry the write later, if it should. */
  delayOf(group: Group, operation: Operation): string | undefined {
    // A delete never waits, and no history is dropped for its marker.
    if (this.bounded.size === 0 || operation.kind === OperationKind.Delete) return undefined;
    const additions = additionsOf(operation, this.bounded);
    if (additions.length === 0) return undefined;
    for (const [bucket, bytes] of bytesByBucket(additions)) {
      const led = this.ledOf(group, bucket);
      const delay =
        led === undefined ? 'the shard cannot check the quota of the bucket yet; retry shortly' : led.delayOf(bytes);
      if (delay !== undefined) return delay;
    }
    return undefined;
  }

  /**
   * Reserves quota for a write that is about to be proposed. Returns the buckets in which it does not fit, encoded for
   * its command.
   */
  admit(group: Group, operation: Operation): Buffer | undefined {
    if (this.bounded.size === 0) return undefined;
    const additions = additionsOf(operation, this.bounded);
    if (additions.length === 0) return undefined;
    const full: BucketId[] = [];
    for (const [bucket, bytes] of bytesByBucket(additions)) {
      const led = this.ledOf(group, bucket);
      if (led?.isFullFor(bytes) === true) full.push(bucket.id);
      else for (const addition of additions) if (addition.bucket === bucket) led?.reserve(addition);
    }
    return full.length === 0 ? undefined : encodeFullBuckets(full);
  }

  /** Proposes evictions. Called before the accumulated writes are proposed. */
  makeSpace(group: Group): void {
    if (this.led.size === 0 || !this.led.has(group) || this.parts.groups.isParting) return;
    for (const bucket of this.bounded.values()) this.ledOf(group, bucket)?.makeSpace();
  }

  /** Called after the accumulated writes have been proposed. */
  onProposed(group: Group): void {
    if (this.led.size === 0) return;
    for (const led of this.led.get(group)?.values() ?? []) led.onProposed();
  }

  /** Records a local read for the eviction policy. */
  noteRead(group: Group, { kind, bucketId, key }: Operation, found: ReadValue): void {
    if (this.led.size === 0 || found === undefined || kind !== OperationKind.Get) return;
    const led = this.led.get(group)?.get(bucketId);
    led?.noteRead({ key, revision: found.revision, bytes: key.length + found.value.length });
  }

  /** The usage of every bucket with a quota, over the shards led here. */
  get uses(): readonly BucketUse[] {
    return Array.from(this.bounded.keys(), (id) => {
      const use = { id, bytes: 0, keys: 0, part: 0, fullest: 0 };
      for (const [{ raft }, buckets] of this.led) {
        const led = buckets.get(id);
        if (led?.isReady !== true || !raft.isLeader) continue;
        use.bytes += led.tally.bytes;
        use.keys += led.tally.keys;
        use.part += led.part;
        use.fullest = Math.max(use.fullest, led.tally.bytes / Math.max(1, led.shareBytes));
      }
      return use;
    });
  }
}
