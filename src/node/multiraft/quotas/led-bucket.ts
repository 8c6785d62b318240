/**
 * Enforces one bucket's quota in one shard for one term of its leader: it decides whether a write fits, and which keys
 * to evict.
 *
 * Invariants:
 * 1. A write that may add data is accepted only once all entries from before this object existed are applied and the
 *    shard's usage is counted.
 * 2. The most that a write may add is reserved until it is applied. Without an eviction policy, the shard therefore
 *    stays within its share of the quota.
 * 3. With a policy, the shard holds at most its share, plus `slack` of it, plus one write. Evictions count once they
 *    are applied.
 * 4. Without a policy no key is evicted, but the history of deleted keys is dropped for a write that fits without it.
 *    No listing shows those keys, so a user could not purge them by name.
 */

import { type Clock, highest, mapKey, orderedPrefix } from '../../../base/index.js';
import { ringHash, ringSize } from '../../../protocol/ring/index.js';
import { type Command, CommandKind, type MapBucket, ownCommand } from '../../../protocol/wire/index.js';
import {
  type AppliedEntry,
  type BucketTally,
  KeyOrder,
  type SizedKey,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import { encodeMarkerTtl } from '../map/kept-versions.js';
import type { LocalMap } from '../map/local-map.js';
import { type Addition, versionOverheadOf } from './additions.js';

/** The fraction by which a shard may exceed its share while evictions catch up. */
const slack = 0.25;
/**
 * When the history of deleted keys is dropped for a write, this fraction of the share is freed too, so that the next
 * writes do not wait.
 */
const spareFraction = 1 / 32;
/** The limits on evictions in flight. Every replica reads the values of the evicted keys. */
const maxLeavingKeys = 4096;
const maxLeavingBytes = 8 * 1024 * 1024;
/** The maximum total size of the keys in one entry. */
const maxEntryKeyBytes = 64 * 1024;
/** The backoff after a search of the whole range failed or found nothing. */
const searchBackoffMs = 1000;

export type LedBucketParts = {
  readonly clock: Clock;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly store: Pick<StateMachine, 'tallies' | 'transactionsIn' | 'leasesOf'>;
};

/** The expected effect of writes and evictions that are not applied yet. */
class Expected {
  maxAddedBytes = 0;
  /** The added bytes minus those that the writes are known to replace. */
  likelyAddedBytes = 0;
  leavingBytes = 0;
  leavingKeys = 0;
  /** The index of the last entry that contains any of these commands. */
  index = 0;
  /** The keys that are written. */
  readonly keys: string[] = [];

  add(other: Partial<Expected>, sign = 1): void {
    this.maxAddedBytes += sign * (other.maxAddedBytes ?? 0);
    this.likelyAddedBytes += sign * (other.likelyAddedBytes ?? 0);
    this.leavingBytes += sign * (other.leavingBytes ?? 0);
    this.leavingKeys += sign * (other.leavingKeys ?? 0);
  }
}

export class LedBucket {
  readonly term: number;
  private readonly firstIndex: number;
  private order: KeyOrder | undefined;
  /**
   * Without an eviction policy, the deleted keys that still have versions. Undefined until a write needs their space.
   */
  private removed: KeyOrder | undefined;
  /** The free space that dropping the versions of deleted keys should produce. */
  private wantedBytes = 0;
  private gathered: Expected | undefined;
  private readonly proposed: Expected[] = [];
  /** The bytes reserved by writes in flight, by key. Repeated writes to one key replace each other's reservation. */
  private readonly reservedBytes = new Map<string, number>();
  /** The sum of `gathered` and `proposed`. */
  private readonly expected = new Expected();
  private readonly evictingIndexes = new Set<number>();
  /** Keys chosen for eviction that a transaction has locked. They are set aside while other keys are chosen. */
  private readonly locked: SizedKey[] = [];
  private memoryBytes = 0;
  private searchFrom: Buffer | undefined;
  private isSearching = false;
  private searchDueMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly parts: LedBucketParts,
    private readonly group: Group,
    readonly tally: BucketTally,
    private bucket: MapBucket,
  ) {
    this.term = group.raft.currentTerm;
    this.firstIndex = group.raft.lastIndex;
  }

  /** Updates the bucket's settings from the map, and the memory allowed for its eviction order. */
  follow(bucket: MapBucket, memoryBytes: number): void {
    const { evict } = bucket;
    this.bucket = bucket;
    if (evict !== this.order?.policyName) {
      this.end();
      this.order = evict && new KeyOrder(evict, memoryBytes, () => this.keysThere);
      this.tally.follower = this.order;
    }
    this.memoryBytes = memoryBytes;
    if (this.victims !== undefined) this.victims.maxMemoryBytes = memoryBytes;
  }

  end(): void {
    if (this.victims !== undefined) this.tally.follower = undefined;
    this.order = undefined;
    this.removed = undefined;
  }

  /** The keys that may be removed to free space. */
  private get victims(): KeyOrder | undefined {
    return this.order ?? this.removed;
  }

  get hasPolicy(): boolean {
    return this.order !== undefined;
  }

  private get keysThere(): number {
    if (this.tally.state !== 'counted') return Number.POSITIVE_INFINITY;
    const keys = this.hasPolicy ? this.tally.keys : this.tally.removedKeys;
    return keys - this.expected.leavingKeys - this.locked.length;
  }

  /** The shard's fraction of the quota: its fraction of the ring, or all of it if it holds an ordered bucket. */
  get part(): number {
    const { start, end } = this.tally.arc;
    const { ringTag } = this.bucket;
    if (ringTag === undefined) return (end - start) / ringSize;
    const position = ringHash(orderedPrefix(ringTag));
    return Number(position >= start && position < end);
  }

  get shareBytes(): number {
    return Math.floor((this.bucket.maxBytes ?? 0) * this.part);
  }

  get isReady(): boolean {
    return this.tally.state === 'counted' && this.group.raft.appliedIndex >= this.firstIndex;
  }

  /** The bytes that the shard holds, plus what prepared transactions may write to their locked keys. */
  private heldBytes(): number {
    const table = this.parts.store.transactionsIn(this.group.shardId);
    let { bytes } = this.tally;
    if (!table.hasLocks) return bytes;
    for (const { bucketId, key, lock } of table.locks) {
      const plans = [lock.thenPlan, lock.elsePlan].map((plan) =>
        plan?.isRemoved === false ? key.length + plan.value.length + versionOverheadOf(this.bucket) : 0,
      );
      if (bucketId === this.bucket.id) bytes += highest(plans, 0);
    }
    return bytes;
  }

  /** Whether `bytes` more would not fit even after evictions. */
  isFullFor(bytes: number): boolean {
    const staying = this.order?.leasedBytes ?? this.heldBytes() + this.expected.maxAddedBytes;
    return staying + bytes > this.shareBytes;
  }

  /** Returns why a write that may add `bytes` should be retried later, if it should. */
  delayOf(bytes: number): string | undefined {
    const { name } = this.bucket;
    if (!this.isReady) return `the shard is still measuring the size of bucket ${name} for its quota; retry shortly`;
    if (!this.hasPolicy)
      return this.dropsVersionsFor(bytes)
        ? `bucket ${name} is at its quota and is dropping the history of deleted keys; retry shortly`
        : undefined;
    if (this.isFullFor(bytes)) return undefined;
    const isBehind = this.heldBytes() + this.expected.maxAddedBytes > (1 + slack) * this.shareBytes;
    return isBehind
      ? `bucket ${name} receives writes faster than it can evict keys; retry later, or write more slowly`
      : undefined;
  }

  /**
   * Starts dropping the history of deleted keys if a write of `bytes` fits only without it. Returns whether that is the
   * case.
   */
  dropsVersionsFor(bytes: number): boolean {
    const { tally } = this;
    if (!this.isFullFor(bytes) || this.isFullFor(bytes - tally.removedBytes)) return false;
    this.wantedBytes = Math.max(this.wantedBytes, bytes + Math.floor(spareFraction * this.shareBytes));
    if (this.removed === undefined) {
      const removed = new KeyOrder('fifo', this.memoryBytes, () => this.keysThere);
      this.removed = removed;
      tally.follower = {
        noteWritten: (written, isRemoved) => (isRemoved ? removed.noteWritten(written) : removed.noteGone(written.key)),
        noteGone: (key) => removed.noteGone(key),
      };
    }
    this.parts.groups.mark(this.group);
    return true;
  }

  /** Reserves space for a write that is about to be proposed. */
  reserve({ key, bytes, isReplacing }: Addition): void {
    const name = isReplacing && this.order !== undefined ? mapKey(key) : undefined;
    const replacedBytes = name === undefined ? 0 : (this.reservedBytes.get(name) ?? this.order?.bytesOf(key) ?? 0);
    const { keys } = this.expect({ maxAddedBytes: bytes, likelyAddedBytes: Math.max(0, bytes - replacedBytes) });
    if (name === undefined) return;
    keys.push(name);
    this.reservedBytes.set(name, bytes);
  }

  private expect(more: Partial<Expected>): Expected {
    this.gathered ??= new Expected();
    this.gathered.add(more);
    this.expected.add(more);
    return this.gathered;
  }

  /** Called once all accumulated commands have been appended to the log or refused. */
  onProposed(): void {
    if (this.gathered === undefined) return;
    this.gathered.index = this.group.raft.lastIndex;
    this.proposed.push(this.gathered);
    this.gathered = undefined;
    this.release();
  }

  /** Returns the number of victims that these entries removed. */
  onApplied(applied: readonly AppliedEntry[]): number {
    this.release();
    let evicted = 0;
    for (const { entry, outcomes } of applied) {
      if (this.evictingIndexes.delete(entry.index)) evicted += outcomes.filter(({ found }) => found).length;
    }
    return evicted;
  }

  /** Releases the reservations of applied entries, whose bytes the shard's usage now includes. */
  private release(): void {
    const { appliedIndex } = this.group.raft;
    while ((this.proposed[0]?.index ?? Number.POSITIVE_INFINITY) <= appliedIndex) {
      const applied = this.proposed.shift() as Expected;
      this.expected.add(applied, -1);
      for (const name of applied.keys) this.reservedBytes.delete(name);
    }
  }

  noteRead(read: SizedKey): void {
    this.order?.noteRead(read);
  }

  /** Whether more space must be freed, and victims can be chosen now. */
  get needsSpace(): boolean {
    if (this.victims === undefined || !this.isReady || this.isSearching) return false;
    const { likelyAddedBytes, leavingBytes, leavingKeys } = this.expected;
    if (leavingKeys >= maxLeavingKeys || leavingBytes >= maxLeavingBytes) return false;
    if (this.order === undefined) return this.lacksWantedBytes;
    const isOver = this.heldBytes() + likelyAddedBytes - leavingBytes > this.shareBytes;
    return isOver && this.tally.bytes - leavingBytes > this.order.leasedBytes;
  }

  private get lacksWantedBytes(): boolean {
    const { leavingBytes } = this.expected;
    if (this.wantedBytes === 0 || this.tally.removedBytes <= leavingBytes) return false;
    return this.isFullFor(this.wantedBytes - leavingBytes);
  }

  /** Proposes evictions, ahead of the accumulated writes. */
  makeSpace(): void {
    const { victims: order, group, parts } = this;
    if (order === undefined) return;
    for (let victims = this.choose(order); victims.length > 0; victims = this.choose(order)) {
      const proposed = proposeOwn(
        parts,
        group,
        victims.map((victim) => this.commandFor(victim)),
      );
      // If the proposal is refused, its keys are missing from the eviction order. A later search finds them again.
      if (proposed === undefined) break;
      this.evictingIndexes.add(proposed.index);
    }
    for (const key of this.locked.splice(0)) order.noteWritten(key);
    if (!this.lacksWantedBytes) this.wantedBytes = 0;
  }

  /**
   * Returns an `Evict` or, without an eviction policy, a `Reclaim` that drops a deleted key's versions. That `Reclaim`
   * leaves a live key alone, and does not report the removal to watchers a second time.
   */
  private commandFor({ key, revision }: SizedKey): Command {
    const { id, ordered } = this.bucket;
    const atOnce = ordered ? { versionsTtlMs: 1, value: encodeMarkerTtl(1) } : {};
    if (!this.hasPolicy) return ownCommand(CommandKind.Reclaim, id, key, atOnce);
    return ownCommand(CommandKind.Evict, id, key, { expectedRevision: revision });
  }

  /** Chooses the victims for one entry. */
  private choose(order: KeyOrder): readonly SizedKey[] {
    const { store, clock } = this.parts;
    const { shardId } = this.group;
    const bucketId = this.bucket.id;
    const victims: SizedKey[] = [];
    for (let keyBytes = 0; keyBytes < maxEntryKeyBytes && this.needsSpace; ) {
      if (order.lacksColdKeys && clock.nowMs() >= this.searchDueMs) {
        this.search(order);
        break;
      }
      const victim = order.takeVictim();
      if (victim === undefined) break;
      const { key, bytes } = victim;
      if (this.hasPolicy && store.leasesOf(shardId).holding(bucketId, key) !== undefined) order.noteLeased(victim);
      else if (store.transactionsIn(shardId).lockOf({ bucketId, key }) !== undefined) this.locked.push(victim);
      else {
        victims.push(victim);
        keyBytes += key.length;
        this.expect({ leavingBytes: bytes, leavingKeys: 1 });
      }
    }
    return victims;
  }

  private search(order: KeyOrder): void {
    const { store, clock, groups } = this.parts;
    const from = this.searchFrom;
    const end = (isInVain: boolean): void => {
      this.isSearching = false;
      if (isInVain) this.searchDueMs = clock.nowMs() + searchBackoffMs;
      if (order === this.victims && !groups.hasEnded) groups.mark(this.group);
    };
    this.isSearching = true;
    store.tallies.coldKeys(this.group.shardId, this.bucket.id, order, from, !this.hasPolicy).then(
      ({ keys, next }) =>
        groups.guard(() => {
          order.noteCold(keys);
          this.searchFrom = next;
          end(keys.length === 0 && (from === undefined || from === next));
        }),
      () => end(true),
    );
  }
}
