/**
 * The write-behind pipeline from applied entries to the engine. A shard's changes accumulate in memory, where repeated
 * writes of a key coalesce, and are flushed as a whole. A batch holds a few shards, the longest waiting first, and one
 * batch is in flight at a time. Apply never waits for the engine, because applied entries are already durable in the
 * log.
 *
 * The cost: a restart reapplies what had not reached the engine, at most 3 s of the log. That much log stays on disk,
 * and expired keys are found that much later. A larger buffer saves more writes, but leaves less memory for the read
 * cache.
 *
 * Invariants:
 * 1. The engine holds each shard as of exactly one log entry. The applied position and the session changes are in the
 *    batch that has all changes up to that entry, and none after it.
 * 2. A mutation stays in memory (`ValueTable`, `UnindexedKeys`) until it is visible in the engine.
 * 3. `whenWritten` and `betweenWrites` actions run while no write is in flight, so the engine holds exactly
 *    `writtenPosition`.
 * 4. Pending changes are bounded in bytes, in keys that are missing from the ordered index, and in age.
 */
import {
  assert,
  type BucketId,
  bytesToMapKey,
  type Clock,
  isRingraftError,
  messageOf,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { Engine, EngineBatch } from '../../engine/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { UnindexedKeys } from '../values/added-keys.js';
import type { DirtyValueSet, ValueTable } from '../values/value-table.js';
import { PendingWrites } from './pending-writes.js';
import type { ShardPosition, ShardState } from './shard-state.js';

/** Limits on pending changes. Exceeding one flushes that shard, or the shards that have waited longest. */
export type PendingLimits = {
  /** The limit for one shard, which is also about the size of a batch. */
  readonly maxShardBytes: number;
  readonly bytes: number;
  /**
   * The limit on keys that are missing from the ordered index. Every scan must merge them, and they are rarely
   * overwritten.
   */
  readonly maxAddedKeys: number;
  readonly ageMs: number;
  /** The number of records that are put into a batch before yielding to the event loop, while the limits above hold. */
  readonly recordsPerTurn: number;
};

const maxShardBytes = 1024 * 1024;
const maxBytes = 32 * 1024 * 1024;
/** The share of the cache that pending changes may take. */
const pendingCacheShare = 0.25;
/** The multiple of `recordsPerTurn` that a turn copies once the waiting changes reach twice their limit. */
const maxCatchUpFactor = 16;
/** The multiple of `maxShardBytes` up to which a batch then takes further shards. */
const maxBatchSizeFactor = 4;

/** The limits for a cache of this size. Pending changes take their memory from the cache. */
export const pendingLimits = (cacheBytes: number): PendingLimits => ({
  maxShardBytes,
  bytes: Math.min(maxBytes, Math.max(maxShardBytes, cacheBytes * pendingCacheShare)),
  maxAddedKeys: 8192,
  ageMs: 3000,
  // Copying this many records takes a fraction of a millisecond.
  recordsPerTurn: 256,
});

const syncMarkerKey = systemKey(0 as ShardId, SystemKind.Marker);

export type PipelineStatistics = { batches: number; mutations: number };

type SyncRequest = {
  /** The changes that must be written before the sync. */
  readonly awaitedWrites: Set<PendingWrites>;
  readonly done: (error: Error | undefined) => void;
};

/** A shard's part of a batch. It is closed: changes that the shard applies later are not added to it. */
type ShardWrite = { readonly shard: ShardState; readonly position: ShardPosition; readonly pending: PendingWrites };

/** A shard's part that has a batch to itself. */
type ExclusiveBatch = { readonly batch: EngineBatch; readonly shardWrite: ShardWrite };

export class WritePipeline {
  /** The shards with pending changes, longest waiting first. */
  private readonly waitingShards = new Set<ShardState>();
  /** The waiting shards that a caller waits for, or that have a full batch. */
  private readonly urgentShards = new Set<ShardState>();
  private waitingBytes = 0;
  private waitingAddedKeys = 0;
  /** The size of the parts that are closed but not in the engine yet. */
  private writingBytes = 0;
  /** Closed single-shard batches, oldest first. They are written before anything else. */
  private readonly exclusiveBatches: ExclusiveBatch[] = [];
  /** Keys to delete that belong to no shard on this node. */
  private strayKeysToDelete: Buffer[] = [];
  /**
   * Keys that the ordered index may lack, in two generations. `olderAddedKeys` is dropped once all changes that were pending at
   * the last rotation are written.
   */
  private newerAddedKeys = new UnindexedKeys();
  private olderAddedKeys = new UnindexedKeys();
  private writesPendingAtRotation = new Set<PendingWrites>();
  private batchNumber = 1;
  private readonly writtenPositions = new Map<ShardId, ShardPosition>();
  private isWriting = false;
  /**
   * The `excessFactor` when the batch in flight began. One turn can apply thousands of records, and a batch takes several turns.
   * Unless batches then grow and are filled faster, pending changes and the log grow for as long as such a load lasts.
   */
  private catchUpFactor = 1;
  private timer: Timer | undefined;
  private syncRequests: SyncRequest[] = [];
  private betweenWriteActions: (() => void)[] = [];
  private failure: Error | undefined;
  /** The total of the pending bytes whose write has ended. */
  writtenBytes = 0;
  readonly statistics: PipelineStatistics = { batches: 0, mutations: 0 };

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    private readonly clock: Clock,
    private readonly limits: PendingLimits,
    private readonly onFailure: (error: Error) => void,
  ) {}

  /** The bytes that are applied but not in the engine yet. */
  get pendingBytes(): number {
    return this.waitingBytes + this.writingBytes;
  }

  /** Whether the pending bytes exceed the limit by several batches. */
  get isBehind(): boolean {
    return this.pendingBytes > this.limits.bytes + 4 * maxShardBytes;
  }

  /** Whether the shard has at least a full batch of changes that are not in the engine yet. */
  hasFullBatch({ pendingWrites, inFlightWrites }: ShardState): boolean {
    return (
      inFlightWrites.reduce((sum, { countedBytes }) => sum + countedBytes, pendingWrites?.countedBytes ?? 0) >=
      maxShardBytes
    );
  }

  /** The keys that the ordered index may lack. */
  get addedKeys(): readonly UnindexedKeys[] {
    return [this.newerAddedKeys, this.olderAddedKeys];
  }

  /** The buffer for the shard's current changes. The caller must call `markDirty` after adding to it. */
  pendingWritesOf(shard: ShardState): PendingWrites {
    if (shard.pendingWrites === undefined) {
      shard.pendingWrites = new PendingWrites(this.values.newDirtySet(), this.clock.nowMs());
      this.waitingShards.add(shard);
    }
    return shard.pendingWrites;
  }

  /** Notes a put of a user key that the ordered index may lack. */
  recordAddedKey(bucketId: BucketId, key: Buffer): void {
    this.newerAddedKeys.add(bucketId, bytesToMapKey(key));
  }

  /** Schedules the deletion of a key that belongs to no shard on this node. */
  deleteStray(key: Buffer): void {
    this.strayKeysToDelete.push(key);
    this.scheduleWrite();
  }

  /** Cancels the deletions of `deleteStray` that are in no batch yet: a snapshot may bring those keys again. */
  cancelStrayDeletions(): void {
    this.strayKeysToDelete = [];
  }

  /** Accounts for the shard's new changes, and schedules a write, which includes its applied position. */
  markDirty(shard: ShardState): void {
    if (this.updateTotals(this.pendingWritesOf(shard)) >= this.limits.maxShardBytes) this.urgentShards.add(shard);
    this.scheduleWrite();
  }

  /** Updates the totals, and returns the size of `pending`. */
  private updateTotals(pending: PendingWrites): number {
    const { bytes, addedKeyCount } = pending;
    this.waitingBytes += bytes - pending.countedBytes;
    this.waitingAddedKeys += addedKeyCount - pending.countedAddedKeys;
    pending.countedBytes = bytes;
    pending.countedAddedKeys = addedKeyCount;
    return bytes;
  }

  /** How far the waiting changes exceed their limits: 1 if they do not, and `maxCatchUpFactor` from twice the limits on. */
  private get excessFactor(): number {
    const excess =
      Math.max(this.waitingBytes / this.limits.bytes, this.waitingAddedKeys / this.limits.maxAddedKeys) - 1;
    return Math.min(maxCatchUpFactor, 1 + Math.floor(maxCatchUpFactor * Math.max(0, excess)));
  }

  private get isWriteDue(): boolean {
    const { limits } = this;
    const isOverLimit = this.waitingBytes >= limits.bytes || this.waitingAddedKeys >= limits.maxAddedKeys;
    return (
      isOverLimit || this.exclusiveBatches.length > 0 || this.urgentShards.size > 0 || this.syncRequests.length > 0
    );
  }

  /** When the oldest pending change must be written. Undefined if there is none. */
  private nextDueMs(): number | undefined {
    for (const { pendingWrites } of this.waitingShards)
      return (pendingWrites as PendingWrites).createdAtMs + this.limits.ageMs;
    return this.strayKeysToDelete.length > 0 ? this.clock.nowMs() + this.limits.ageMs : undefined;
  }

  /** Starts a write if one is due, and otherwise sets a timer for it. */
  private scheduleWrite(): void {
    // The write in flight calls `scheduleWrite` again when it completes.
    if (this.isWriting) return;
    if (this.isWriteDue) {
      this.writeNext();
      return;
    }
    if (this.timer !== undefined) return;
    const dueMs = this.nextDueMs();
    if (dueMs === undefined) return;
    this.timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), () => {
      this.timer = undefined;
      this.writeNext();
    });
  }

  /** The shard's position in the engine. It is written, but not necessarily synced. */
  writtenPosition(shardId: ShardId): ShardPosition | undefined {
    return this.writtenPositions.get(shardId);
  }

  setWrittenPosition(position: ShardPosition): void {
    this.writtenPositions.set(position.shardId, position);
  }

  forgetShard(shardId: ShardId): void {
    this.writtenPositions.delete(shardId);
  }

  /**
   * Makes durable what is written or, with `applied`, everything applied so far. Then calls back with each shard's
   * position in the engine.
   */
  sync(
    stage: 'applied' | 'written',
    done: (error: Error | undefined, positions: readonly ShardPosition[]) => void,
  ): void {
    const awaitedWrites = new Set<PendingWrites>();
    if (stage === 'applied') {
      for (const shard of this.waitingShards) {
        awaitedWrites.add(shard.pendingWrites as PendingWrites);
        this.urgentShards.add(shard);
      }
    }
    this.syncRequests.push({ awaitedWrites, done: (error) => done(error, [...this.writtenPositions.values()]) });
    this.writeNext();
  }

  /** Runs the action when no write is in flight, so that the engine holds exactly `writtenPosition`. */
  betweenWrites(action: () => void): void {
    this.betweenWriteActions.push(action);
    if (!this.isWriting) this.runBetweenActions();
  }

  /** Runs the action once everything that the shard has applied so far is written, and no write is in flight. */
  whenWritten(shard: ShardState, action: () => void): void {
    const latestWrites = shard.pendingWrites ?? shard.inFlightWrites.at(-1);
    if (latestWrites === undefined) {
      this.betweenWrites(action);
      return;
    }
    latestWrites.writtenCallbacks.push(action);
    if (latestWrites === shard.pendingWrites) this.urgentShards.add(shard);
    this.writeNext();
  }

  /**
   * Runs the action when the engine holds exactly the shard's current state, without later changes, and no write is in
   * flight. For that, the shard's pending changes get a batch of their own, ahead of all other waiting shards. The
   * shard continues to apply meanwhile.
   */
  whenWrittenExactly(shard: ShardState, action: () => void): void {
    const pending = this.pendingWritesOf(shard);
    pending.writtenCallbacks.push(action);
    this.updateTotals(pending);
    const batch = this.newBatch();
    this.dequeueShard(shard);
    this.exclusiveBatches.push({ batch, shardWrite: this.sealPending(shard, batch) });
    this.writeNext();
  }

  /** Starts no further write, because the engine is about to close. What is applied afterwards is replayed from the log. */
  close(): void {
    this.failure ??= new RingraftError('CLOSED', 'the store is closed');
  }

  private runBetweenActions(): void {
    for (const action of this.betweenWriteActions.splice(0)) action();
  }

  private writeNext(): void {
    if (this.isWriting) return;
    if (this.failure !== undefined) {
      const { failure } = this;
      for (const { done } of this.syncRequests.splice(0)) done(failure);
      return;
    }
    this.catchUpFactor = this.excessFactor;
    const exclusiveBatch = this.exclusiveBatches.shift();
    if (exclusiveBatch !== undefined) this.startBatch(exclusiveBatch.batch, [exclusiveBatch.shardWrite], []);
    else if (this.waitingShards.size > 0 || this.strayKeysToDelete.length > 0 || this.syncRequests.length > 0)
      this.writeSharedBatch();
  }

  /** Picks the shards for the next batch: hurried ones first, then the longest waiting, until the batch is full. */
  private pickShards(): ShardState[] {
    const pickedShards: ShardState[] = [];
    const maxBatchBytes = this.limits.maxShardBytes * Math.min(this.catchUpFactor, maxBatchSizeFactor);
    let bytes = 0;
    for (const shards of [this.urgentShards, this.waitingShards]) {
      for (const shard of shards) {
        if (bytes >= maxBatchBytes) break;
        bytes += this.dequeueShard(shard);
        pickedShards.push(shard);
      }
    }
    return pickedShards.sort((a, b) => a.arc.start - b.arc.start);
  }

  /** Removes the shard from the waiting sets, and returns the size of its pending changes. */
  private dequeueShard(shard: ShardState): number {
    assert(!shard.isEntryPartlyApplied, 'a batch must not hold a part of a log entry');
    const { countedBytes, countedAddedKeys } = shard.pendingWrites as PendingWrites;
    this.waitingBytes -= countedBytes;
    this.waitingAddedKeys -= countedAddedKeys;
    this.writingBytes += countedBytes;
    this.urgentShards.delete(shard);
    this.waitingShards.delete(shard);
    assert(
      this.waitingShards.size > 0 || (this.waitingBytes === 0 && this.waitingAddedKeys === 0),
      'the totals must count only the waiting shards',
    );
    return countedBytes;
  }

  /** Assigns the shard's pending changes to the batch. Later changes go into a new buffer. */
  private sealPending(shard: ShardState, batch: EngineBatch): ShardWrite {
    const pending = shard.pendingWrites as PendingWrites;
    shard.pendingWrites = undefined;
    shard.inFlightWrites.push(pending);
    pending.writeTo(batch);
    this.values.beginWriting(pending.values, batch, shard.featureLevel);
    shard.writeShardRecordsTo(batch);
    for (const { awaitedWrites } of this.syncRequests) awaitedWrites.delete(pending);
    return { shard, position: shard.position, pending };
  }

  /** Stray keys are deleted first, because a shard's later changes may put the same key again. */
  private newBatch(): EngineBatch {
    const batch = this.engine.batch();
    for (const key of this.strayKeysToDelete.splice(0)) batch.delete(key);
    return batch;
  }

  private writeSharedBatch(): void {
    const batch = this.newBatch();
    const shardWrites = this.pickShards().map((shard) => this.sealPending(shard, batch));
    const syncRequests = this.syncRequests.filter(({ awaitedWrites }) => awaitedWrites.size === 0);
    this.syncRequests = this.syncRequests.filter(({ awaitedWrites }) => awaitedWrites.size > 0);
    const isSynced = syncRequests.length > 0;
    if (isSynced) batch.put(syncMarkerKey, Buffer.from(String(this.batchNumber)));
    this.batchNumber++;
    this.startBatch(batch, shardWrites, syncRequests);
  }

  private startBatch(
    batch: EngineBatch,
    shardWrites: readonly ShardWrite[],
    syncRequests: readonly SyncRequest[],
  ): void {
    assert(!this.isWriting, 'only one batch may be in flight');
    assert(this.failure === undefined, 'nothing may be written after a failed write');
    this.timer?.cancel();
    this.timer = undefined;
    this.isWriting = true;
    this.fillBatch(shardWrites, 0, () => this.submit(batch, shardWrites, syncRequests));
  }

  /**
   * Copies the changes of the parts from `next` on into their batch, a few records per turn, so as not to block the
   * event loop.
   */
  private fillBatch(shardWrites: readonly ShardWrite[], startIndex: number, done: () => void): void {
    let remainingRecords = this.limits.recordsPerTurn * this.catchUpFactor;
    let i = startIndex;
    while (i < shardWrites.length && remainingRecords > 0) {
      const { values: valueTable, indexUpdates } = (shardWrites[i] as ShardWrite).pending;
      remainingRecords = this.values.write(valueTable, remainingRecords);
      if (remainingRecords > 0 && indexUpdates !== undefined) remainingRecords = indexUpdates.write(remainingRecords);
      if (remainingRecords > 0) i++;
    }
    if (i === shardWrites.length) done();
    else this.clock.defer(() => this.fillBatch(shardWrites, i, done));
  }

  private submit(batch: EngineBatch, shardWrites: readonly ShardWrite[], syncRequests: readonly SyncRequest[]): void {
    const isSynced = syncRequests.length > 0;
    for (const { pending } of shardWrites)
      assert(pending.values.isCopied, 'a batch must hold all changes of its shards');
    this.statistics.batches++;
    this.statistics.mutations += batch.size;
    batch.write(isSynced, (cause) => {
      this.isWriting = false;
      for (const { pending } of shardWrites) {
        this.writingBytes -= pending.countedBytes;
        this.writtenBytes += pending.countedBytes;
      }
      if (cause !== undefined) this.fail(cause, syncRequests);
      else this.onWritten(shardWrites, syncRequests);
    });
  }

  private onWritten(shardWrites: readonly ShardWrite[], syncRequests: readonly SyncRequest[]): void {
    for (const { shard, position, pending } of shardWrites) {
      const oldestWrites = shard.inFlightWrites.shift();
      assert(oldestWrites === pending, 'the changes of a shard must reach the engine in order');
      this.writtenPositions.set(position.shardId, position);
    }
    const writtenValues: DirtyValueSet[] = [];
    for (const { pending } of shardWrites) writtenValues.push(pending.values);
    this.values.onWritten(writtenValues);
    this.rotateAddedKeys(shardWrites);
    for (const { pending } of shardWrites) for (const action of pending.writtenCallbacks) action();
    for (const { done } of syncRequests) done(undefined);
    this.runBetweenActions();
    this.scheduleWrite();
  }

  /**
   * Rotates the generations of added keys. The ordered index has the keys of `olderAddedKeys` once all changes that were pending
   * at the last rotation are written.
   */
  private rotateAddedKeys(shardWrites: readonly ShardWrite[]): void {
    for (const { pending } of shardWrites) this.writesPendingAtRotation.delete(pending);
    if (this.writesPendingAtRotation.size > 0) return;
    this.olderAddedKeys =
      this.waitingShards.size + this.exclusiveBatches.length > 0 ? this.newerAddedKeys : new UnindexedKeys();
    this.newerAddedKeys = new UnindexedKeys();
    this.writesPendingAtRotation = new Set(this.olderAddedKeys.isEmpty ? [] : this.unwrittenChanges());
  }

  private *unwrittenChanges(): Generator<PendingWrites> {
    for (const { shardWrite } of this.exclusiveBatches) yield shardWrite.pending;
    for (const { pendingWrites } of this.waitingShards) yield pendingWrites as PendingWrites;
  }

  private fail(cause: Error, syncRequests: readonly SyncRequest[]): void {
    const code = isRingraftError(cause) ? cause.code : 'CORRUPT';
    const error = new RingraftError(code, `the storage engine failed to write: ${messageOf(cause)}`, {
      cause,
      fields: { isWriteFailure: true },
    });
    this.failure = error;
    for (const { done } of [...syncRequests, ...this.syncRequests.splice(0)]) done(error);
    this.onFailure(error);
  }
}
