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
 * 2. A mutation stays in memory (`ValueTable`, `AddedKeys`) until it is visible in the engine.
 * 3. `whenWritten` and `betweenWrites` actions run while no write is in flight, so the engine holds exactly
 *    `writtenPosition`.
 * 4. Pending changes are bounded in bytes, in keys that are missing from the ordered index, and in age.
 */
import {
  type BucketId,
  type Clock,
  isRingraftError,
  mapKey,
  messageOf,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { Engine, EngineBatch } from '../../engine/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { AddedKeys } from '../values/added-keys.js';
import type { GatheredValues } from '../values/gathered-values.js';
import type { ValueTable } from '../values/value-table.js';
import { PendingWrites } from './pending-writes.js';
import type { ShardPosition, ShardState } from './shard-state.js';

/** Limits on pending changes. Exceeding one flushes that shard, or the shards that have waited longest. */
export type PendingLimits = {
  /** The limit for one shard, which is also about the size of a batch. */
  readonly bytesOfShard: number;
  readonly bytes: number;
  /**
   * The limit on keys that are missing from the ordered index. Every scan must merge them, and they are rarely
   * overwritten.
   */
  readonly added: number;
  readonly ageMs: number;
  /** The number of records that are put into a batch before yielding to the event loop, while the limits above hold. */
  readonly recordsATurn: number;
};

const bytesOfShard = 1024 * 1024;
const maxBytes = 32 * 1024 * 1024;
/** The share of the cache that pending changes may take. */
const pendingShare = 0.25;
/** The multiple of `recordsATurn` that a turn copies once the waiting changes reach twice their limit. */
const maxCatchUpFactor = 16;
/** The multiple of `bytesOfShard` up to which a batch then takes further shards. */
const maxBatchFactor = 4;

/** The limits for a cache of this size. Pending changes take their memory from the cache. */
export const pendingLimits = (cacheBytes: number): PendingLimits => ({
  bytesOfShard,
  bytes: Math.min(maxBytes, Math.max(bytesOfShard, cacheBytes * pendingShare)),
  added: 8192,
  ageMs: 3000,
  // Copying this many records takes a fraction of a millisecond.
  recordsATurn: 256,
});

const markerKey = systemKey(0 as ShardId, SystemKind.Marker);

export type PipelineStatistics = { batches: number; mutations: number };

type Sync = {
  /** The changes that must be written before the sync. */
  readonly waitsFor: Set<PendingWrites>;
  readonly done: (error: Error | undefined) => void;
};

/** A shard's part of a batch. It is closed: changes that the shard applies later are not added to it. */
type Writing = { readonly shard: ShardState; readonly position: ShardPosition; readonly pending: PendingWrites };

/** A shard's part that has a batch to itself. */
type ExclusivePart = { readonly batch: EngineBatch; readonly part: Writing };

export class WritePipeline {
  /** The shards with pending changes, longest waiting first. */
  private readonly waiting = new Set<ShardState>();
  /** The waiting shards that a caller waits for, or that have a full batch. */
  private readonly hurried = new Set<ShardState>();
  private waitingBytes = 0;
  private waitingAdded = 0;
  /** The size of the parts that are closed but not in the engine yet. */
  private writingBytes = 0;
  /** Closed single-shard batches, oldest first. They are written before anything else. */
  private readonly alone: ExclusivePart[] = [];
  /** Keys to delete that belong to no shard on this node. */
  private strays: Buffer[] = [];
  /**
   * Keys that the ordered index may lack, in two generations. `older` is dropped once all changes that were pending at
   * the last rotation are written.
   */
  private newer = new AddedKeys();
  private older = new AddedKeys();
  private olderWrites = new Set<PendingWrites>();
  private batchNumber = 1;
  private readonly written = new Map<ShardId, ShardPosition>();
  private writing = false;
  /**
   * The `excessFactor` when the batch in flight began. One turn can apply thousands of records, and a batch takes several turns.
   * Unless batches then grow and are filled faster, pending changes and the log grow for as long as such a load lasts.
   */
  private catchUpFactor = 1;
  private timer: Timer | undefined;
  private syncs: Sync[] = [];
  private betweenActions: (() => void)[] = [];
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
    return this.pendingBytes > this.limits.bytes + 4 * bytesOfShard;
  }

  /** Whether the shard has at least a full batch of changes that are not in the engine yet. */
  hasFullBatch({ pending, writing }: ShardState): boolean {
    return writing.reduce((sum, { countedBytes }) => sum + countedBytes, pending?.countedBytes ?? 0) >= bytesOfShard;
  }

  /** The keys that the ordered index may lack. */
  get addedKeys(): readonly AddedKeys[] {
    return [this.newer, this.older];
  }

  /** The buffer for the shard's current changes. The caller must call `touch` after adding to it. */
  pendingOf(shard: ShardState): PendingWrites {
    if (shard.pending === undefined) {
      shard.pending = new PendingWrites(this.values.gathering(), this.clock.nowMs());
      this.waiting.add(shard);
    }
    return shard.pending;
  }

  /** Notes a put of a user key that the ordered index may lack. */
  noteAdded(bucketId: BucketId, key: Buffer): void {
    this.newer.add(bucketId, mapKey(key));
  }

  /** Schedules the deletion of a key that belongs to no shard on this node. */
  deleteStray(key: Buffer): void {
    this.strays.push(key);
    this.schedule();
  }

  /** Cancels the deletions of `deleteStray` that are in no batch yet: a snapshot may bring those keys again. */
  keepStrays(): void {
    this.strays = [];
  }

  /** Accounts for the shard's new changes, and schedules a write, which includes its applied position. */
  touch(shard: ShardState): void {
    if (this.count(this.pendingOf(shard)) >= this.limits.bytesOfShard) this.hurried.add(shard);
    this.schedule();
  }

  /** Updates the totals, and returns the size of `pending`. */
  private count(pending: PendingWrites): number {
    const { bytes, added } = pending;
    this.waitingBytes += bytes - pending.countedBytes;
    this.waitingAdded += added - pending.countedAdded;
    pending.countedBytes = bytes;
    pending.countedAdded = added;
    return bytes;
  }

  /** How far the waiting changes exceed their limits: 1 if they do not, and `maxCatchUpFactor` from twice the limits on. */
  private get excessFactor(): number {
    const excess = Math.max(this.waitingBytes / this.limits.bytes, this.waitingAdded / this.limits.added) - 1;
    return Math.min(maxCatchUpFactor, 1 + Math.floor(maxCatchUpFactor * Math.max(0, excess)));
  }

  private get isDue(): boolean {
    const { limits } = this;
    const isTooMuch = this.waitingBytes >= limits.bytes || this.waitingAdded >= limits.added;
    return isTooMuch || this.alone.length > 0 || this.hurried.size > 0 || this.syncs.length > 0;
  }

  /** When the oldest pending change must be written. Undefined if there is none. */
  private nextDueMs(): number | undefined {
    for (const { pending } of this.waiting) return (pending as PendingWrites).beganMs + this.limits.ageMs;
    return this.strays.length > 0 ? this.clock.nowMs() + this.limits.ageMs : undefined;
  }

  /** Starts a write if one is due, and otherwise sets a timer for it. */
  private schedule(): void {
    // The write in flight calls `schedule` again when it completes.
    if (this.writing) return;
    if (this.isDue) {
      this.pump();
      return;
    }
    if (this.timer !== undefined) return;
    const dueMs = this.nextDueMs();
    if (dueMs === undefined) return;
    this.timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), () => {
      this.timer = undefined;
      this.pump();
    });
  }

  /** The shard's position in the engine. It is written, but not necessarily synced. */
  writtenPosition(shardId: ShardId): ShardPosition | undefined {
    return this.written.get(shardId);
  }

  noteWritten(position: ShardPosition): void {
    this.written.set(position.shardId, position);
  }

  forget(shardId: ShardId): void {
    this.written.delete(shardId);
  }

  /**
   * Makes durable what is written or, with `applied`, everything applied so far. Then calls back with each shard's
   * position in the engine.
   */
  sync(
    what: 'applied' | 'written',
    done: (error: Error | undefined, positions: readonly ShardPosition[]) => void,
  ): void {
    const waitsFor = new Set<PendingWrites>();
    if (what === 'applied') {
      for (const shard of this.waiting) {
        waitsFor.add(shard.pending as PendingWrites);
        this.hurried.add(shard);
      }
    }
    this.syncs.push({ waitsFor, done: (error) => done(error, [...this.written.values()]) });
    this.pump();
  }

  /** Runs the action when no write is in flight, so that the engine holds exactly `writtenPosition`. */
  betweenWrites(action: () => void): void {
    this.betweenActions.push(action);
    if (!this.writing) this.runBetween();
  }

  /** Runs the action once everything that the shard has applied so far is written, and no write is in flight. */
  whenWritten(shard: ShardState, action: () => void): void {
    const last = shard.pending ?? shard.writing.at(-1);
    if (last === undefined) {
      this.betweenWrites(action);
      return;
    }
    last.actions.push(action);
    if (last === shard.pending) this.hurried.add(shard);
    this.pump();
  }

  /**
   * Runs the action when the engine holds exactly the shard's current state, without later changes, and no write is in
   * flight. For that, the shard's pending changes get a batch of their own, ahead of all other waiting shards. The
   * shard continues to apply meanwhile.
   */
  whenWrittenAlone(shard: ShardState, action: () => void): void {
    const pending = this.pendingOf(shard);
    pending.actions.push(action);
    this.count(pending);
    const batch = this.newBatch();
    this.takeOut(shard);
    this.alone.push({ batch, part: this.close(shard, batch) });
    this.pump();
  }

  private runBetween(): void {
    for (const action of this.betweenActions.splice(0)) action();
  }

  private pump(): void {
    if (this.writing) return;
    if (this.failure !== undefined) {
      const { failure } = this;
      for (const { done } of this.syncs.splice(0)) done(failure);
      return;
    }
    this.catchUpFactor = this.excessFactor;
    const next = this.alone.shift();
    if (next !== undefined) this.begin(next.batch, [next.part], []);
    else if (this.waiting.size > 0 || this.strays.length > 0 || this.syncs.length > 0) this.write();
  }

  /** Picks the shards for the next batch: hurried ones first, then the longest waiting, until the batch is full. */
  private takeShards(): ShardState[] {
    const taken: ShardState[] = [];
    const fullBytes = this.limits.bytesOfShard * Math.min(this.catchUpFactor, maxBatchFactor);
    let bytes = 0;
    for (const shards of [this.hurried, this.waiting]) {
      for (const shard of shards) {
        if (bytes >= fullBytes) break;
        bytes += this.takeOut(shard);
        taken.push(shard);
      }
    }
    return taken.sort((one, other) => one.arc.start - other.arc.start);
  }

  /** Removes the shard from the waiting sets, and returns the size of its pending changes. */
  private takeOut(shard: ShardState): number {
    const { countedBytes, countedAdded } = shard.pending as PendingWrites;
    this.waitingBytes -= countedBytes;
    this.waitingAdded -= countedAdded;
    this.writingBytes += countedBytes;
    this.hurried.delete(shard);
    this.waiting.delete(shard);
    return countedBytes;
  }

  /** Assigns the shard's pending changes to the batch. Later changes go into a new buffer. */
  private close(shard: ShardState, batch: EngineBatch): Writing {
    const pending = shard.pending as PendingWrites;
    shard.pending = undefined;
    shard.writing.push(pending);
    pending.writeTo(batch);
    this.values.beginWriting(pending.values, batch, shard.featureLevel);
    shard.writeTo(batch);
    for (const { waitsFor } of this.syncs) waitsFor.delete(pending);
    return { shard, position: shard.position, pending };
  }

  /** Stray keys are deleted first, because a shard's later changes may put the same key again. */
  private newBatch(): EngineBatch {
    const batch = this.engine.batch();
    for (const key of this.strays.splice(0)) batch.delete(key);
    return batch;
  }

  private write(): void {
    const batch = this.newBatch();
    const parts = this.takeShards().map((shard) => this.close(shard, batch));
    const syncs = this.syncs.filter(({ waitsFor }) => waitsFor.size === 0);
    this.syncs = this.syncs.filter(({ waitsFor }) => waitsFor.size > 0);
    const isSynced = syncs.length > 0;
    if (isSynced) batch.put(markerKey, Buffer.from(String(this.batchNumber)));
    this.batchNumber++;
    this.begin(batch, parts, syncs);
  }

  private begin(batch: EngineBatch, parts: readonly Writing[], syncs: readonly Sync[]): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.writing = true;
    this.fill(parts, 0, () => this.submit(batch, parts, syncs));
  }

  /**
   * Copies the changes of the parts from `next` on into their batch, a few records per turn, so as not to block the
   * event loop.
   */
  private fill(parts: readonly Writing[], next: number, done: () => void): void {
    let left = this.limits.recordsATurn * this.catchUpFactor;
    let at = next;
    while (at < parts.length && left > 0) {
      const { values, indexed } = (parts[at] as Writing).pending;
      left = this.values.write(values, left);
      if (left > 0 && indexed !== undefined) left = indexed.write(left);
      if (left > 0) at++;
    }
    if (at === parts.length) done();
    else this.clock.defer(() => this.fill(parts, at, done));
  }

  private submit(batch: EngineBatch, parts: readonly Writing[], syncs: readonly Sync[]): void {
    const isSynced = syncs.length > 0;
    this.statistics.batches++;
    this.statistics.mutations += batch.size;
    batch.write(isSynced, (cause) => {
      this.writing = false;
      for (const { pending } of parts) {
        this.writingBytes -= pending.countedBytes;
        this.writtenBytes += pending.countedBytes;
      }
      if (cause !== undefined) this.fail(cause, syncs);
      else this.onWritten(parts, syncs);
    });
  }

  private onWritten(parts: readonly Writing[], syncs: readonly Sync[]): void {
    for (const { shard, position } of parts) {
      shard.writing.shift();
      this.written.set(position.shardId, position);
    }
    const gathered: GatheredValues[] = [];
    for (const { pending } of parts) gathered.push(pending.values);
    this.values.onWritten(gathered);
    this.forgetAdded(parts);
    for (const { pending } of parts) for (const action of pending.actions) action();
    for (const { done } of syncs) done(undefined);
    this.runBetween();
    this.schedule();
  }

  /**
   * Rotates the generations of added keys. The ordered index has the keys of `older` once all changes that were pending
   * at the last rotation are written.
   */
  private forgetAdded(parts: readonly Writing[]): void {
    for (const { pending } of parts) this.olderWrites.delete(pending);
    if (this.olderWrites.size > 0) return;
    this.older = this.waiting.size + this.alone.length > 0 ? this.newer : new AddedKeys();
    this.newer = new AddedKeys();
    this.olderWrites = new Set(this.older.isEmpty ? [] : this.unwritten());
  }

  private *unwritten(): Generator<PendingWrites> {
    for (const { part } of this.alone) yield part.pending;
    for (const { pending } of this.waiting) yield pending as PendingWrites;
  }

  private fail(cause: Error, syncs: readonly Sync[]): void {
    const code = isRingraftError(cause) ? cause.code : 'CORRUPT';
    const error = new RingraftError(code, `the storage engine failed to write: ${messageOf(cause)}`, {
      cause,
      fields: { isWriteFailure: true },
    });
    this.failure = error;
    for (const { done } of [...syncs, ...this.syncs.splice(0)]) done(error);
    this.onFailure(error);
  }
}
