/**
 * Enforces one bucket's quota in one shard for one term of its leader: it decides whether a write fits, and which keys
 * to evict.
 *
 * Invariants:
 * 1. A write that may add data is accepted only once all entries from before this object existed are applied and the
 *    shard's usage is counted.
 * 2. The most that a write may add is reserved until it is applied. Without an eviction policy, the shard therefore
 *    stays within its share of the quota.
 * 3. With a policy, the shard holds at most its share, plus `overshootFraction` of it, plus one write. Evictions count once they
 *    are applied.
 * 4. Without a policy no key is evicted, but the history of deleted keys is dropped for a write that fits without it.
 *    No listing shows those keys, so a user could not purge them by name.
 * 5. Without a policy, no write is refused for the space of keys that had expired when it came.
 */

import { bytesToMapKey, highest, orderedPrefix } from '../../../base/index.js';
import { ringHash, ringSize } from '../../../protocol/ring/index.js';
import { CommandKind, internalCommand, type LogCommand, type MapBucket } from '../../../protocol/wire/index.js';
import {
  type AppliedEntry,
  type BucketTally,
  EvictionOrder,
  type SizedKey,
} from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import { encodeMarkerTtl } from '../map/version-retention.js';
import { type QuotaAddition, versionOverheadOf } from './additions.js';
import { ExpiredSpace } from './expired-space.js';

/** The fraction by which a shard may exceed its share while evictions catch up. */
const overshootFraction = 0.25;
/**
 * When the history of deleted keys is dropped for a write, this fraction of the share is freed too, so that the next
 * writes do not wait.
 */
const spareFraction = 1 / 32;
/** The limits on evictions in flight. Every replica reads the values of the evicted keys. */
const maxEvictingKeys = 4096;
const maxEvictingBytes = 8 * 1024 * 1024;
/** The maximum total size of the keys in one entry. */
const maxEntryKeyBytes = 64 * 1024;
/** The backoff after a search of the whole range failed or found nothing. */
const searchBackoffMs = 1000;

/** The expected effect of writes and evictions that are not applied yet. */
class PendingUsage {
  maxAddedBytes = 0;
  /** The added bytes minus those that the writes are known to replace. */
  likelyAddedBytes = 0;
  evictingBytes = 0;
  evictingKeys = 0;
  /** The index of the last entry that contains any of these commands. */
  index = 0;
  /** The keys that are written. */
  readonly keys: string[] = [];

  add(delta: Partial<PendingUsage>, sign = 1): void {
    this.maxAddedBytes += sign * (delta.maxAddedBytes ?? 0);
    this.likelyAddedBytes += sign * (delta.likelyAddedBytes ?? 0);
    this.evictingBytes += sign * (delta.evictingBytes ?? 0);
    this.evictingKeys += sign * (delta.evictingKeys ?? 0);
  }
}

export class ShardQuotaEnforcer {
  readonly term: number;
  private readonly firstIndex: number;
  private readonly expiredSpace: ExpiredSpace;
  private evictionOrder: EvictionOrder | undefined;
  /**
   * Without an eviction policy, the deleted keys that still have versions. Undefined until a write needs their space.
   */
  private deletedKeyOrder: EvictionOrder | undefined;
  /** The free space that dropping the versions of deleted keys should produce. */
  private requestedFreeBytes = 0;
  private unproposedUsage: PendingUsage | undefined;
  private readonly proposedUsage: PendingUsage[] = [];
  /** The bytes reserved by writes in flight, by key. Repeated writes to one key replace each other's reservation. */
  private readonly reservedBytes = new Map<string, number>();
  /** The sum of `unproposedUsage` and `proposedUsage`. */
  private readonly pendingUsage = new PendingUsage();
  private readonly evictionLogIndexes = new Set<number>();
  /** Keys chosen for eviction that a transaction has locked. They are set aside while other keys are chosen. */
  private readonly lockedVictims: SizedKey[] = [];
  private evictionMemoryBytes = 0;
  private searchFrom: Buffer | undefined;
  private isSearching = false;
  private searchDueMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: HostContext,
    private readonly group: RaftGroup,
    readonly tally: BucketTally,
    private bucket: MapBucket,
  ) {
    this.term = group.raft.currentTerm;
    this.firstIndex = group.raft.lastIndex;
    this.expiredSpace = new ExpiredSpace(deps, group, tally);
  }

  /** Updates the bucket's settings from the map, and the memory allowed for its eviction order. */
  updateSettings(bucket: MapBucket, evictionMemoryBytes: number): void {
    const { evict } = bucket;
    this.bucket = bucket;
    if (evict !== this.evictionOrder?.policyName) {
      this.stopTracking();
      this.evictionOrder = evict && new EvictionOrder(evict, evictionMemoryBytes, () => this.evictableKeyCount);
      this.tally.listener = this.evictionOrder;
    }
    this.evictionMemoryBytes = evictionMemoryBytes;
    if (this.victimOrder !== undefined) this.victimOrder.maxMemoryBytes = evictionMemoryBytes;
  }

  stopTracking(): void {
    if (this.victimOrder !== undefined) this.tally.listener = undefined;
    this.evictionOrder = undefined;
    this.deletedKeyOrder = undefined;
  }

  /** The keys that may be removed to free space. */
  private get victimOrder(): EvictionOrder | undefined {
    return this.evictionOrder ?? this.deletedKeyOrder;
  }

  get hasEvictionPolicy(): boolean {
    return this.evictionOrder !== undefined;
  }

  private get evictableKeyCount(): number {
    if (this.tally.state !== 'counted') return Number.POSITIVE_INFINITY;
    const keys = this.hasEvictionPolicy ? this.tally.keys : this.tally.removedKeys;
    return keys - this.pendingUsage.evictingKeys - this.lockedVictims.length;
  }

  /** The shard's fraction of the quota: its fraction of the ring, or all of it if it holds an ordered bucket. */
  get quotaFraction(): number {
    const { start, end: arcEnd } = this.tally.arc;
    const { ringTag } = this.bucket;
    if (ringTag === undefined) return (arcEnd - start) / ringSize;
    const position = ringHash(orderedPrefix(ringTag));
    return Number(position >= start && position < arcEnd);
  }

  get shardQuotaBytes(): number {
    return Math.floor((this.bucket.maxBytes ?? 0) * this.quotaFraction);
  }

  get isUsageKnown(): boolean {
    return this.tally.state === 'counted' && this.group.raft.appliedIndex >= this.firstIndex;
  }

  /** The bytes that the shard holds, plus what prepared transactions may write to their locked keys. */
  private usedBytes(): number {
    const table = this.deps.store.transactionsIn(this.group.shardId);
    let { bytes } = this.tally;
    if (!table.hasLocks) return bytes;
    for (const { bucketId, key, lock } of table.locks) {
      const plannedBytes = [lock.thenPlan, lock.elsePlan].map((plan) =>
        plan?.isRemoved === false ? key.length + plan.value.length + versionOverheadOf(this.bucket) : 0,
      );
      if (bucketId === this.bucket.id) bytes += highest(plannedBytes, 0);
    }
    return bytes;
  }

  /** Whether `bytes` more would not fit even after evictions. */
  isFullFor(bytes: number): boolean {
    const retainedBytes = this.evictionOrder?.leasedBytes ?? this.usedBytes() + this.pendingUsage.maxAddedBytes;
    return retainedBytes + bytes > this.shardQuotaBytes;
  }

  /** Returns why a write of `key` that may add `bytes` should be retried later, if it should. */
  quotaDelayReason(key: Buffer, bytes: number): string | undefined {
    const { name } = this.bucket;
    if (!this.isUsageKnown)
      return `the shard is still measuring the size of bucket ${name} for its quota; retry shortly`;
    if (!this.hasEvictionPolicy && this.isFullFor(bytes) && this.expiredSpace.tryReclaim(this.bucket, key))
      return `bucket ${name} is at its quota and is removing expired keys; retry shortly`;
    if (!this.hasEvictionPolicy)
      return this.tryDropDeletedHistory(bytes)
        ? `bucket ${name} is at its quota and is dropping the history of deleted keys; retry shortly`
        : undefined;
    if (this.isFullFor(bytes)) return undefined;
    const isBehind =
      this.usedBytes() + this.pendingUsage.maxAddedBytes > (1 + overshootFraction) * this.shardQuotaBytes;
    return isBehind
      ? `bucket ${name} receives writes faster than it can evict keys; retry later, or write more slowly`
      : undefined;
  }

  /**
   * Starts dropping the history of deleted keys if a write of `bytes` fits only without it. Returns whether that is the
   * case.
   */
  tryDropDeletedHistory(bytes: number): boolean {
    const { tally } = this;
    if (!this.isFullFor(bytes) || this.isFullFor(bytes - tally.removedBytes)) return false;
    this.requestedFreeBytes = Math.max(
      this.requestedFreeBytes,
      bytes + Math.floor(spareFraction * this.shardQuotaBytes),
    );
    if (this.deletedKeyOrder === undefined) {
      const deletedKeyOrder = new EvictionOrder('fifo', this.evictionMemoryBytes, () => this.evictableKeyCount);
      this.deletedKeyOrder = deletedKeyOrder;
      tally.listener = {
        recordWrite: (written, isRemoved) =>
          isRemoved ? deletedKeyOrder.recordWrite(written) : deletedKeyOrder.recordRemoval(written.key),
        recordRemoval: (key) => deletedKeyOrder.recordRemoval(key),
      };
    }
    this.deps.groups.markForTurn(this.group);
    return true;
  }

  /** Reserves space for a write that is about to be proposed. */
  reserve({ key, bytes, isReplacing }: QuotaAddition): void {
    const keyId = isReplacing && this.evictionOrder !== undefined ? bytesToMapKey(key) : undefined;
    const replacedBytes =
      keyId === undefined ? 0 : (this.reservedBytes.get(keyId) ?? this.evictionOrder?.bytesOf(key) ?? 0);
    const { keys } = this.addPendingUsage({
      maxAddedBytes: bytes,
      likelyAddedBytes: Math.max(0, bytes - replacedBytes),
    });
    if (keyId === undefined) return;
    keys.push(keyId);
    this.reservedBytes.set(keyId, bytes);
  }

  private addPendingUsage(delta: Partial<PendingUsage>): PendingUsage {
    this.unproposedUsage ??= new PendingUsage();
    this.unproposedUsage.add(delta);
    this.pendingUsage.add(delta);
    return this.unproposedUsage;
  }

  /** Called once all accumulated commands have been appended to the log or refused. */
  onProposed(): void {
    if (this.unproposedUsage === undefined) return;
    this.unproposedUsage.index = this.group.raft.lastIndex;
    this.proposedUsage.push(this.unproposedUsage);
    this.unproposedUsage = undefined;
    this.releaseApplied();
  }

  /** Returns the number of victims that these entries removed. */
  onApplied(appliedEntries: readonly AppliedEntry[]): number {
    this.releaseApplied();
    let evictedCount = 0;
    for (const { entry, outcomes } of appliedEntries) {
      if (this.evictionLogIndexes.delete(entry.index)) evictedCount += outcomes.filter(({ found }) => found).length;
    }
    return evictedCount;
  }

  /** Releases the reservations of applied entries, whose bytes the shard's usage now includes. */
  private releaseApplied(): void {
    const { appliedIndex } = this.group.raft;
    while ((this.proposedUsage[0]?.index ?? Number.POSITIVE_INFINITY) <= appliedIndex) {
      const appliedUsage = this.proposedUsage.shift() as PendingUsage;
      this.pendingUsage.add(appliedUsage, -1);
      for (const keyId of appliedUsage.keys) this.reservedBytes.delete(keyId);
    }
  }

  recordRead(read: SizedKey): void {
    this.evictionOrder?.recordRead(read);
  }

  /** Whether more space must be freed, and victims can be chosen now. */
  get needsSpace(): boolean {
    if (this.victimOrder === undefined || !this.isUsageKnown || this.isSearching) return false;
    const { likelyAddedBytes, evictingBytes, evictingKeys } = this.pendingUsage;
    if (evictingKeys >= maxEvictingKeys || evictingBytes >= maxEvictingBytes) return false;
    if (this.evictionOrder === undefined) return this.needsRequestedSpace;
    const isOverQuota = this.usedBytes() + likelyAddedBytes - evictingBytes > this.shardQuotaBytes;
    return isOverQuota && this.tally.bytes - evictingBytes > this.evictionOrder.leasedBytes;
  }

  private get needsRequestedSpace(): boolean {
    const { evictingBytes } = this.pendingUsage;
    if (this.requestedFreeBytes === 0 || this.tally.removedBytes <= evictingBytes) return false;
    return this.isFullFor(this.requestedFreeBytes - evictingBytes);
  }

  /** Proposes evictions, ahead of the accumulated writes. */
  proposeEvictions(): void {
    const { victimOrder: evictionOrder, group, deps } = this;
    if (evictionOrder === undefined) return;
    for (
      let victims = this.chooseVictims(evictionOrder);
      victims.length > 0;
      victims = this.chooseVictims(evictionOrder)
    ) {
      const position = proposeInternal(
        deps,
        group,
        victims.map((victim) => this.evictionCommandFor(victim)),
      );
      // If the proposal is refused, its keys are missing from the eviction order. A later search finds them again.
      if (position === undefined) break;
      this.evictionLogIndexes.add(position.index);
    }
    for (const key of this.lockedVictims.splice(0)) evictionOrder.recordWrite(key);
    if (!this.needsRequestedSpace) this.requestedFreeBytes = 0;
  }

  /**
   * Returns an `Evict` or, without an eviction policy, a `Reclaim` that drops a deleted key's versions. That `Reclaim`
   * leaves a live key alone, and does not report the removal to watchers a second time.
   */
  private evictionCommandFor({ key, revision }: SizedKey): LogCommand {
    const { id, ordered } = this.bucket;
    const immediateExpiry = ordered ? { versionsTtlMs: 1, value: encodeMarkerTtl(1) } : {};
    if (!this.hasEvictionPolicy) return internalCommand(CommandKind.Reclaim, id, key, immediateExpiry);
    return internalCommand(CommandKind.Evict, id, key, { expectedRevision: revision });
  }

  /** Chooses the victims for one entry. */
  private chooseVictims(evictionOrder: EvictionOrder): readonly SizedKey[] {
    const { store, clock } = this.deps;
    const { shardId } = this.group;
    const bucketId = this.bucket.id;
    const victims: SizedKey[] = [];
    for (let keyBytes = 0; keyBytes < maxEntryKeyBytes && this.needsSpace;) {
      if (evictionOrder.needsColdKeys && clock.nowMs() >= this.searchDueMs) {
        this.searchColdKeys(evictionOrder);
        break;
      }
      const victim = evictionOrder.takeVictim();
      if (victim === undefined) break;
      const { key, bytes } = victim;
      if (this.hasEvictionPolicy && store.leasesOf(shardId).attachmentOf(bucketId, key) !== undefined)
        evictionOrder.markLeased(victim);
      else if (store.transactionsIn(shardId).lockOf({ bucketId, key }) !== undefined) this.lockedVictims.push(victim);
      else {
        victims.push(victim);
        keyBytes += key.length;
        this.addPendingUsage({ evictingBytes: bytes, evictingKeys: 1 });
      }
    }
    return victims;
  }

  private searchColdKeys(evictionOrder: EvictionOrder): void {
    const { store, clock, groups } = this.deps;
    const from = this.searchFrom;
    const finishSearch = (wasFruitless: boolean): void => {
      this.isSearching = false;
      if (wasFruitless) this.searchDueMs = clock.nowMs() + searchBackoffMs;
      if (evictionOrder === this.victimOrder && !groups.hasNodeEnded) groups.markForTurn(this.group);
    };
    this.isSearching = true;
    store.quotaTallies
      .findColdKeys(this.group.shardId, this.bucket.id, evictionOrder, from, !this.hasEvictionPolicy)
      .then(
        ({ keys, nextKey }) =>
          groups.runGuarded(() => {
            evictionOrder.addColdKeys(keys);
            this.searchFrom = nextKey;
            finishSearch(keys.length === 0 && (from === undefined || from === nextKey));
          }),
        () => finishSearch(true),
      );
  }
}
