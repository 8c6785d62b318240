/**
 * Mutations on their way into the engine. What a shard applies gathers in memory, where a key that is written again takes no more
 * room and is written once, and goes to the engine as a whole: a few shards a batch, the one that has waited longest first. One batch
 * is under way at a time. Nobody waits for the engine but who asks: what is applied is durable in the log already.
 *
 * What it costs: a start applies again what had not reached the engine, 3 s of the log at most. That much log stays on the disk, and
 * expired keys are found as much later. More room for what waits saves more writes, and leaves less for values that are read.
 *
 * Invariants:
 * 1. In the engine each shard is as it was after one entry of the log: its applied position, and what that did to its sessions, are in
 *    the batch that has all it applied up to there, and nothing of what came later.
 * 2. A mutation is in memory (`ValueTable`, `AddedKeys`) until the engine shows it.
 * 3. `whenWritten` and `betweenWrites` actions run when the engine holds exactly what `writtenPosition` says, nothing under way.
 * 4. What waits is bounded, in bytes, in keys that the ordered index does not show, and in time.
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
import type { GatheredValues, ValueTable } from '../values/value-table.js';
import { PendingWrites } from './pending-writes.js';
import type { ShardPosition, ShardState } from './shard-state.js';

/** What may wait for the engine. Beyond it something goes: that of the shard, or what has waited longest. */
export type PendingLimits = {
  /** Of one shard; and about as much is in a batch. */
  readonly bytesOfShard: number;
  readonly bytes: number;
  /** Keys that the ordered index does not show: they are in the way of every scan, and not written over as a rule. */
  readonly added: number;
  readonly ageMs: number;
  /** Records that are put into a batch before the event loop gets a turn. */
  readonly recordsATurn: number;
};

const bytesOfShard = 1024 * 1024;
const maxBytes = 32 * 1024 * 1024;
/** Of the memory for keys and values. */
const pendingShare = 0.25;

/** What may wait where memory keeps so much of keys and values; it takes its room there. */
export const pendingLimits = (cacheBytes: number): PendingLimits => ({
  bytesOfShard,
  bytes: Math.min(maxBytes, Math.max(bytesOfShard, cacheBytes * pendingShare)),
  added: 8192,
  ageMs: 3000,
  // A fraction of a millisecond.
  recordsATurn: 256,
});

const markerKey = systemKey(0 as ShardId, SystemKind.Marker);

export type PipelineStatistics = { batches: number; mutations: number };

type Sync = {
  /** What is to be written before. */
  readonly waitsFor: Set<PendingWrites>;
  readonly done: (error: Error | undefined) => void;
};

/** A shard's part of a batch: closed, so that nothing that it applies later gets there. */
type Writing = { readonly shard: ShardState; readonly position: ShardPosition; readonly pending: PendingWrites };

/** One part with a batch of its own. */
type Alone = { readonly batch: EngineBatch; readonly part: Writing };

export class WritePipeline {
  /** That have applied something since they were last written, the oldest first. */
  private readonly waiting = new Set<ShardState>();
  /** Of these, those somebody waits for, or that have enough for a batch. */
  private readonly hurried = new Set<ShardState>();
  private waitingBytes = 0;
  private waitingAdded = 0;
  /** Closed, and not in the engine yet. */
  private writingBytes = 0;
  /** Closed, and next in turn, the oldest first. */
  private readonly alone: Alone[] = [];
  /** Keys to delete that are of no shard here. */
  private strays: Buffer[] = [];
  /** What the ordered index may not show: `older` until all is written that had gathered when it was closed. */
  private newer = new AddedKeys();
  private older = new AddedKeys();
  private olderWrites = new Set<PendingWrites>();
  private batchNumber = 1;
  private readonly written = new Map<ShardId, ShardPosition>();
  private writing = false;
  private timer: Timer | undefined;
  private syncs: Sync[] = [];
  private betweenActions: (() => void)[] = [];
  private failure: Error | undefined;
  readonly statistics: PipelineStatistics = { batches: 0, mutations: 0 };

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    private readonly clock: Clock,
    private readonly limits: PendingLimits,
    private readonly onFailure: (error: Error) => void,
  ) {}

  /** Applied and not yet in the engine. */
  get pendingBytes(): number {
    return this.waitingBytes + this.writingBytes;
  }

  /** Whether several batches more wait than the limits intend. */
  get isBehind(): boolean {
    return this.pendingBytes > this.limits.bytes + 4 * bytesOfShard;
  }

  /** Whether the shard has enough for a batch that is not in the engine yet. */
  hasFullBatch({ pending, writing }: ShardState): boolean {
    return writing.reduce((sum, { countedBytes }) => sum + countedBytes, pending?.countedBytes ?? 0) >= bytesOfShard;
  }

  /** What the ordered index may not show yet. */
  get addedKeys(): readonly AddedKeys[] {
    return [this.newer, this.older];
  }

  /** Where what the shard applies now is gathered; it ends with the `touch` after it. */
  pendingOf(shard: ShardState): PendingWrites {
    if (shard.pending === undefined) {
      shard.pending = new PendingWrites(this.values.gathering(), this.clock.nowMs());
      this.waiting.add(shard);
    }
    return shard.pending;
  }

  /** The key of user data is put where the ordered index may not show it. */
  noteAdded(bucketId: BucketId, key: Buffer): void {
    this.newer.add(bucketId, mapKey(key));
  }

  /** A key that is of no shard here goes. */
  deleteStray(key: Buffer): void {
    this.strays.push(key);
    this.schedule();
  }

  /** Cancels the deletions of `deleteStray` that are in no batch yet: a snapshot may bring those keys again. */
  keepStrays(): void {
    this.strays = [];
  }

  /** The shard applied something: its position goes with it. */
  touch(shard: ShardState): void {
    if (this.count(this.pendingOf(shard)) >= this.limits.bytesOfShard) this.hurried.add(shard);
    this.schedule();
  }

  /** Gives the bytes of it. */
  private count(pending: PendingWrites): number {
    const { bytes, added } = pending;
    this.waitingBytes += bytes - pending.countedBytes;
    this.waitingAdded += added - pending.countedAdded;
    pending.countedBytes = bytes;
    pending.countedAdded = added;
    return bytes;
  }

  private get isDue(): boolean {
    const { limits } = this;
    const isTooMuch = this.waitingBytes >= limits.bytes || this.waitingAdded >= limits.added;
    return isTooMuch || this.alone.length > 0 || this.hurried.size > 0 || this.syncs.length > 0;
  }

  /** When what has waited longest is to be written; undefined: nothing waits. */
  private nextDueMs(): number | undefined {
    for (const { pending } of this.waiting) return (pending as PendingWrites).beganMs + this.limits.ageMs;
    return this.strays.length > 0 ? this.clock.nowMs() + this.limits.ageMs : undefined;
  }

  /** Makes sure that what waits is written in time. */
  private schedule(): void {
    // The end of a write looks again.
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

  /** Where the shard stands in the engine, as written (not necessarily synced). */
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
   * Makes durable what is written, with `applied` all that is applied so far; then calls back with where each shard stands in the
   * engine.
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

  /** Runs the action when nothing is under way: the engine holds exactly what `writtenPosition` says. */
  betweenWrites(action: () => void): void {
    this.betweenActions.push(action);
    if (!this.writing) this.runBetween();
  }

  /** Runs the action once all is written that the shard has applied by now, and nothing is under way. */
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
   * Runs the action when the engine holds the shard exactly as it is now: nothing is under way, and what the shard applies from now on is
   * not there yet. So what has gathered of it goes by itself, before everything that waits. Nobody has to wait for that.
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
    const next = this.alone.shift();
    if (next !== undefined) this.begin(next.batch, [next.part], []);
    else if (this.waiting.size > 0 || this.strays.length > 0 || this.syncs.length > 0) this.write();
  }

  /** Those whose turn it is: the hurried, then the oldest, until it is enough for a batch. */
  private takeShards(): ShardState[] {
    const taken: ShardState[] = [];
    let bytes = 0;
    for (const shards of [this.hurried, this.waiting]) {
      for (const shard of shards) {
        if (bytes >= this.limits.bytesOfShard) break;
        bytes += this.takeOut(shard);
        taken.push(shard);
      }
    }
    return taken.sort((one, other) => one.arc.start - other.arc.start);
  }

  /** The shard's turn has come. Gives the bytes that have gathered. */
  private takeOut(shard: ShardState): number {
    const { countedBytes, countedAdded } = shard.pending as PendingWrites;
    this.waitingBytes -= countedBytes;
    this.waitingAdded -= countedAdded;
    this.writingBytes += countedBytes;
    this.hurried.delete(shard);
    this.waiting.delete(shard);
    return countedBytes;
  }

  /** What has gathered of the shard belongs to the batch, as it is now; what it applies from now on gathers anew. */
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

  /** Strays go first: what a shard has applied since may put the same key again. */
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

  /** Brings what has gathered in the parts from `next` on into their batch, some records a turn: others wait for this thread. */
  private fill(parts: readonly Writing[], next: number, done: () => void): void {
    let left = this.limits.recordsATurn;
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
      for (const { pending } of parts) this.writingBytes -= pending.countedBytes;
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

  /** The ordered index shows what `older` has once all is written that had gathered when it was closed. */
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
    const error = new RingraftError(code, `the engine failed to write: ${messageOf(cause)}`, { cause });
    this.failure = error;
    for (const { done } of [...syncs, ...this.syncs.splice(0)]) done(error);
    this.onFailure(error);
  }
}
