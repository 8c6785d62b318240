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
import type { AppliedEntry, PointReadResult } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { additionsOf, bytesByBucket } from './additions.js';
import { ShardQuotaEnforcer } from './shard-quota-enforcer.js';

const checkIntervalMs = 50;

export class BucketQuotas {
  private quotaBuckets: ReadonlyMap<BucketId, MapBucket> = new Map();
  private readonly enforcersByGroup = new Map<RaftGroup, Map<BucketId, ShardQuotaEnforcer>>();
  /** The memory allowed for the eviction order of one bucket in one shard. */
  private evictionMemoryBytes = 0;
  private dueMs = 0;
  readonly counters = { evictedKeys: 0, droppedHistories: 0 };

  constructor(private readonly deps: HostContext) {}

  start(): void {
    this.onMap(this.deps.localMap.current);
  }

  onMap({ buckets }: ClusterMap): void {
    const quotaBuckets = buckets.filter(({ maxBytes, isRemoved }) => maxBytes !== undefined && !isRemoved);
    if (quotaBuckets.length === 0 && this.quotaBuckets.size === 0) return;
    this.quotaBuckets = new Map(quotaBuckets.map((bucket) => [bucket.id, bucket]));
    this.deps.store.quotaTallies.endTalliesExcept(this.quotaBuckets);
    this.refreshAllEnforcers();
  }

  onRole(group: RaftGroup): void {
    if (this.quotaBuckets.size > 0) this.refreshGroupEnforcers(group);
  }

  onApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void {
    if (this.enforcersByGroup.size === 0) return;
    for (const enforcer of this.enforcersByGroup.get(group)?.values() ?? []) {
      if (enforcer.term !== group.raft.currentTerm) continue;
      this.counters[enforcer.hasEvictionPolicy ? 'evictedKeys' : 'droppedHistories'] +=
        enforcer.onApplied(appliedEntries);
    }
  }

  onTick(nowMs: number): void {
    if (this.quotaBuckets.size === 0 || (nowMs < this.dueMs && nowMs >= this.dueMs - checkIntervalMs)) return;
    this.dueMs = nowMs + checkIntervalMs;
    this.refreshAllEnforcers();
  }

  private refreshAllEnforcers(): void {
    const { groups, store } = this.deps;
    const ledGroups = [...groups].filter(({ raft, shardId }) => raft.isLeader && shardId !== systemShardId);
    const evictingBuckets = [...this.quotaBuckets.values()].filter(
      ({ evict, history, ordered }) => evict ?? history ?? ordered,
    );
    this.evictionMemoryBytes =
      store.quotaTallies.evictionOrderBytes / Math.max(1, ledGroups.length * evictingBuckets.length);
    for (const [group, buckets] of this.enforcersByGroup) {
      for (const [id, enforcer] of buckets) {
        if (this.quotaBuckets.has(id) && group.raft.isLeader && !group.isRemoved) continue;
        enforcer.stopTracking();
        buckets.delete(id);
      }
      if (buckets.size === 0) this.enforcersByGroup.delete(group);
    }
    for (const group of groups) this.refreshGroupEnforcers(group);
  }

  private refreshGroupEnforcers(group: RaftGroup): void {
    for (const bucket of this.quotaBuckets.values()) {
      if (this.enforcerFor(group, bucket)?.needsSpace === true) this.deps.groups.markForTurn(group);
    }
  }

  /**
   * Starts counting the bucket's usage in the shard, on followers too. Returns undefined if the shard is not led here
   * or has no state to count.
   */
  private enforcerFor(group: RaftGroup, bucket: MapBucket): ShardQuotaEnforcer | undefined {
    const { shardId, raft } = group;
    if (shardId === systemShardId || group.isRemoved || group.isInstallingSnapshot || raft.isInstallingSnapshot)
      return undefined;
    const tally = this.deps.store.quotaTallies.tallyOf(shardId, bucket.id);
    if (tally === undefined || !raft.isLeader) return undefined;
    let enforcer = this.enforcersByGroup.get(group)?.get(bucket.id);
    if (enforcer?.tally !== tally || enforcer.term !== raft.currentTerm) {
      enforcer?.stopTracking();
      enforcer = new ShardQuotaEnforcer(this.deps, group, tally, bucket);
      this.enforcersByGroup.getOrInsert(group, new Map()).set(bucket.id, enforcer);
    }
    enforcer.updateSettings(bucket, this.evictionMemoryBytes);
    return enforcer;
  }

  /** Returns why the client should retry the write later, if it should. */
  quotaDelayReason(group: RaftGroup, operation: Operation): string | undefined {
    // A delete never waits, and no history is dropped for its marker.
    if (this.quotaBuckets.size === 0 || operation.kind === OperationKind.Delete) return undefined;
    const additions = additionsOf(operation, this.quotaBuckets);
    if (additions.length === 0) return undefined;
    for (const [bucket, bytes] of bytesByBucket(additions)) {
      const enforcer = this.enforcerFor(group, bucket);
      const delayReason =
        enforcer === undefined
          ? 'the shard cannot check the quota of the bucket yet; retry shortly'
          : enforcer.quotaDelayReason(operation.key, bytes);
      if (delayReason !== undefined) return delayReason;
    }
    return undefined;
  }

  /**
   * Reserves quota for a write that is about to be proposed. Returns the buckets in which it does not fit, encoded for
   * its command.
   */
  reserveQuota(group: RaftGroup, operation: Operation): Buffer | undefined {
    if (this.quotaBuckets.size === 0) return undefined;
    const additions = additionsOf(operation, this.quotaBuckets);
    if (additions.length === 0) return undefined;
    const fullBucketIds: BucketId[] = [];
    for (const [bucket, bytes] of bytesByBucket(additions)) {
      const enforcer = this.enforcerFor(group, bucket);
      if (enforcer?.isFullFor(bytes) === true) fullBucketIds.push(bucket.id);
      else for (const addition of additions) if (addition.bucket === bucket) enforcer?.reserve(addition);
    }
    return fullBucketIds.length === 0 ? undefined : encodeFullBuckets(fullBucketIds);
  }

  /** Proposes evictions. Called before the accumulated writes are proposed. */
  proposeEvictions(group: RaftGroup): void {
    if (this.enforcersByGroup.size === 0 || !this.enforcersByGroup.has(group) || this.deps.groups.isShuttingDown)
      return;
    for (const bucket of this.quotaBuckets.values()) this.enforcerFor(group, bucket)?.proposeEvictions();
  }

  /** Called after the accumulated writes have been proposed. */
  onProposed(group: RaftGroup): void {
    if (this.enforcersByGroup.size === 0) return;
    for (const enforcer of this.enforcersByGroup.get(group)?.values() ?? []) enforcer.onProposed();
  }

  /** Records a local read for the eviction policy. */
  recordRead(group: RaftGroup, { kind, bucketId, key }: Operation, readValue: PointReadResult): void {
    if (this.enforcersByGroup.size === 0 || readValue === undefined || kind !== OperationKind.Get) return;
    const enforcer = this.enforcersByGroup.get(group)?.get(bucketId);
    enforcer?.recordRead({ key, revision: readValue.revision, bytes: key.length + readValue.value.length });
  }

  /** The usage of every bucket with a quota, over the shards led here. */
  get bucketUsage(): readonly BucketUse[] {
    return Array.from(this.quotaBuckets.keys(), (id) => {
      const usage = { id, bytes: 0, keys: 0, part: 0, fullest: 0 };
      for (const [{ raft }, buckets] of this.enforcersByGroup) {
        const enforcer = buckets.get(id);
        if (enforcer?.isUsageKnown !== true || !raft.isLeader) continue;
        usage.bytes += enforcer.tally.bytes;
        usage.keys += enforcer.tally.keys;
        usage.part += enforcer.quotaFraction;
        usage.fullest = Math.max(usage.fullest, enforcer.tally.bytes / Math.max(1, enforcer.shardQuotaBytes));
      }
      return usage;
    });
  }
}
