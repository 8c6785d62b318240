/**
 * A leaderless replica of one shard on this node: `ReplicaState` on top of the store and the write-ahead log.
 *
 * Invariants:
 * 1. Operations on a replica run in call order, each once the objects of its keys are in memory.
 * 2. One engine batch holds the objects, the clock and the dots of one moment, with the log index that they reflect. A
 *    restart replays the log from that index, and replay is idempotent.
 * 3. Dots are reported to peers only once they are durable in the log (`afterDurable`).
 * 4. The replica stores no object outside its arc, whatever a batch or a task from before a split names.
 */
import { assert, type BucketId, type Clock, type IdRanges, type Random, type ShardId } from '../../../base/index.js';
import { copyEventsKey, copyKey, type DirectShard, type StateMachine } from '../../../storage/state-machine/index.js';
import { ByteReader } from '../crdt/bytes.js';
import { type CrdtObject, encodeObject, noteStored, objectIn } from '../crdt/crdt-object.js';
import type { Entry } from '../crdt/entry.js';
import { beforeAnyExpiryMs, lastExpiryMs, nextExpiryMs } from '../crdt/expiry.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { newActor } from './actors.js';
import { DotChunk, DotKeyMap, type IsKnownToAll } from './dot-key-map.js';
import type { Journal, Urgency } from './journal.js';
import { moveKeys, nameOf, type ObjectKey } from './object-key.js';
import type { ReadBatcher } from './read-batcher.js';
import { decodeReplicaRecord, encodeReplicaRecord, type ReplicaRecord } from './replica-record.js';
import { ReplicaState } from './replica-state.js';
import { type Caller, ReplicaTasks } from './replica-tasks.js';
import type { SharedBuckets } from './shared.js';
import { SiteTombstones } from './site-tombstones.js';
import {
  decodeStretch,
  encodeStretch,
  encodeUpdateBatch,
  inPortions,
  readUpdateBatch,
  type UpdateBatch,
  updateBatchFormat,
  withinArc,
} from './update-batch.js';

type Leaving = { readonly key: ObjectKey; readonly events: number[]; object: CrdtObject };

/** The number of dot chunks that are read back from the engine at a time for trimming. */
const trimmedTogether = 16;
const loggedBatchBytes = 1024 * 1024;
/** A replica's log holds update batches in their wire format, and entries of these kinds. */
const entryKinds = { clock: 2, stretch: 3, doubt: 4, mark: 5 } as const;

const longAgoMs = 1;

/** When the object's last entry stops being visible to reads; 0 means never. */
function visibleUntilMs({ entries }: CrdtObject): number {
  const live = entries.some(({ isDeleted }) => isDeleted) ? entries.filter(({ isDeleted }) => !isDeleted) : entries;
  return live.length === 0 ? longAgoMs : lastExpiryMs(live);
}

export type StoredReplicaParts = {
  readonly store: StateMachine;
  readonly lookUps: ReadBatcher;
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  readonly shared: () => SharedBuckets;
  readonly supportsHeads: () => boolean;
  readonly owns: (key: ObjectKey) => boolean;
  /** See `ReplicaRecord`. */
  readonly arcEnd: () => number | undefined;
  /** Called when stored data is unreadable, so that the replica needs a full sync. */
  readonly onDamage: (shardId: ShardId, error: Error) => void;
};

export class StoredReplica {
  readonly copy: ReplicaState;
  readonly events = new DotKeyMap();
  /**
   * The replica is complete: it has caught up with all other replicas of the shard, so the absence of a key is
   * meaningful.
   */
  isWhole = false;
  /**
   * The replica is damaged. It needs a full sync even if the source still knows all dots, because only a full sync
   * finds the data that no other replica has.
   */
  isDoubted = false;
  isGone = false;
  /** The lowest `arcEnd` in the stored record and in the replayed log. */
  narrowestEnd = Number.POSITIVE_INFINITY;
  /** True while the log is replayed at startup. */
  private isReplaying = true;
  /** A value was unreadable during the replay, so the clocks in the log may describe lost data. */
  private isReplayDamaged = false;
  private readonly direct: DirectShard;
  private readonly tasks: ReplicaTasks;
  private isTrimming = false;
  private lastCommit = 0;
  readonly kept = new SiteTombstones();
  /** The keys that hold tombstones, by name. */
  readonly marked = new Map<string, ObjectKey>();
  /** When the current actor started, by the monotonic clock. */
  sinceMs: number;
  /** The deleted keys that still store a context, by name. */
  private readonly loose = new Map<string, ObjectKey>();
  /** The objects to replicate at the end of this event loop turn, by key name. Each is sent in its latest state. */
  private leaving = new Map<string, Leaving>();

  constructor(
    readonly shardId: ShardId,
    private readonly parts: StoredReplicaParts,
    record: ReplicaRecord | undefined,
  ) {
    const { store, random, clock } = parts;
    this.sinceMs = clock.nowMs();
    this.direct = store.direct(shardId);
    this.tasks = new ReplicaTasks(parts, this);
    const objects = {
      find: (key: ObjectKey) => this.objectOf(key),
      keep: (key: ObjectKey, object: CrdtObject): CrdtObject => this.keep(key, object),
      get shared() {
        return parts.shared();
      },
    };
    this.copy = new ReplicaState(objects, this.events, newActor(random));
    if (record !== undefined) {
      this.copy.clock = record.clock;
      this.copy.mentions = record.mentions;
      this.isWhole = record.isWhole;
      this.isDoubted = record.isDoubted;
      this.narrowestEnd = record.arcEnd ?? this.narrowestEnd;
    }
    this.direct.onWriting((batch) => {
      batch.put(copyKey(shardId), this.record());
      const { added, removed } = this.events.takeRecords();
      if (added !== undefined) batch.put(copyEventsKey(shardId, added.index), added.bytes);
      for (const index of removed) batch.delete(copyEventsKey(shardId, index));
    });
  }

  private record(arcEnd = this.parts.arcEnd()): Buffer {
    const { isWhole, isDoubted, copy } = this;
    return encodeReplicaRecord({ isWhole, isDoubted, clock: copy.clock, mentions: copy.mentions, arcEnd });
  }

  /**
   * The records with which a half of this replica begins. `hasLog`: the half has a log from before the engine was lost,
   * none of which is applied.
   */
  recordsOfHalf(arcEnd: number, hasLog: boolean): { readonly position: Buffer; readonly record: Buffer } {
    return { position: this.direct.positionOfHalf(hasLog ? 0 : 1), record: this.record(arcEnd) };
  }

  passTombstonesTo(half: StoredReplica): void {
    const { owns } = half.parts;
    moveKeys(this.marked, half.marked, owns);
    moveKeys(this.loose, half.loose, owns);
    this.kept.passTo(half.kept, owns);
  }

  /** Called when the replica has become the lowest half of a split. */
  continueAsHalf(): void {
    this.renewActor();
    this.logClock();
  }

  renewActor(): void {
    this.copy.beginActor(newActor(this.parts.random));
    this.sinceMs = this.parts.clock.nowMs();
  }

  /** The log index that the store has applied. */
  get appliedIndex(): number {
    return this.direct.appliedIndex;
  }

  /** Whether all changes to the replica are on disk. */
  get isDurable(): boolean {
    return this.leaving.size === 0 && this.parts.journal.isDurable(this.lastCommit);
  }

  /** Whether no task is queued and no object waits to be replicated. */
  get isIdle(): boolean {
    return this.tasks.isIdle && this.leaving.size === 0;
  }

  /** See `ReplicaTasks.do`. */
  do(keys: readonly ObjectKey[], run: () => void, caller?: Caller): void {
    this.tasks.do(keys, run, caller);
  }

  /** The key's encoded object. Only valid inside `do`, for one of the task's keys. */
  storedOf(key: ObjectKey): Buffer | undefined {
    return this.tasks.storedValueOf(key)?.value;
  }

  /** The key's object. Only valid inside `do`, for one of the task's keys. */
  objectOf(key: ObjectKey): CrdtObject {
    return objectIn(this.storedOf(key));
  }

  private keep(key: ObjectKey, asked: CrdtObject): CrdtObject {
    const object = asked.encoded === undefined ? { ...asked, encoded: encodeObject(asked) } : asked;
    if (this.leaving.size > 0) {
      const item = this.leaving.get(nameOf(key));
      if (item !== undefined) item.object = object;
    }
    this.store(key, object);
    return noteStored(object);
  }

  private store(key: ObjectKey, object: CrdtObject): void {
    assert(this.parts.owns(key), 'a replica stores only the keys of its ring range');
    const { droppedBuckets } = this.direct;
    if (droppedBuckets.size > 0 && droppedBuckets.has(key.bucketId)) return;
    const isShared = this.parts.shared().has(key.bucketId);
    if (isShared) this.kept.note(key, object, this.parts.clock.nowMs());
    else if (object.entries.length === 0 && object.context.size > 0) this.loose.set(nameOf(key), key);
    if (!isShared && object.entries.some(({ isDeleted }) => isDeleted)) this.marked.set(nameOf(key), key);
    else if (this.marked.size > 0) this.marked.delete(nameOf(key));
    if (object.entries.length > 0 || object.context.size > 0) {
      const before = this.tasks.lookedUp.size === 0 ? undefined : this.tasks.lookedUp.get(nameOf(key));
      const untilMs = this.parts.supportsHeads() ? visibleUntilMs(object) : undefined;
      this.direct.put(key, encodeObject(object), nextExpiryMs(object), before ?? null, untilMs);
      return;
    }
    // The cache may have evicted the key since `find`. The task must not restart now, because its change is half
    // applied.
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    const before = typeof found === 'object' ? found.value : this.tasks.lookedUp.get(nameOf(key));
    if (before !== undefined || typeof found !== 'object') this.direct.remove(key, before?.expiresAtMs ?? 0);
  }

  /** Reads the key's current object. A cached key does not wait for queued tasks. */
  look(key: ObjectKey, done: (object: CrdtObject) => void): void {
    this.peek(key, (stored) => done(objectIn(stored)));
  }

  /** Like `look`, but returns the encoded object. */
  peek(key: ObjectKey, done: (stored: Buffer | undefined) => void, caller?: Caller): void {
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    if (typeof found === 'object') done(found.value?.value);
    // The read runs as a task, so that the object and the clock are of the same moment.
    else this.do([key], () => done(this.storedOf(key)), caller);
  }

  /** See `ReplicaTasks.hold`. */
  hold(): Promise<void> {
    return this.tasks.hold();
  }

  release(): void {
    this.tasks.release();
  }

  /** Queues a locally changed object for replication. */
  noteLeaving(key: ObjectKey, object: CrdtObject, events: readonly number[]): void {
    const name = nameOf(key);
    const item = this.leaving.get(name);
    if (item === undefined) this.leaving.set(name, { key, object, events: [...events] });
    else {
      item.object = object;
      for (const number of events) item.events.push(number);
    }
  }

  /** Takes the queued objects as update batches of at most `maxBytes`. A batch with a single key may be larger. */
  takeLeaving(maxBytes: number): readonly UpdateBatch[] {
    if (this.leaving.size === 0) return [];
    const updateBatches = this.leavingBatches(maxBytes);
    // A new Map and not `clear()`: V8 links a cleared Map's old table to its next one, and the scavenger would retain
    // all of them.
    this.leaving = new Map();
    return updateBatches;
  }

  private leavingBatches(maxBytes: number): readonly UpdateBatch[] {
    const seen = this.copy.clock.base;
    return inPortions(this.leaving.values(), maxBytes).map((items) => ({ shardId: this.shardId, seen, items }));
  }

  /** Appends an entry that has already been applied to the log. The buffer is not copied. */
  log(updateBatch: Buffer, hurry?: Urgency): void {
    this.lastCommit = this.parts.journal.nextCommit;
    const index = this.parts.journal.append(this.shardId, updateBatch, hurry);
    // During a replay, earlier entries of the log may not be applied yet.
    if (!this.isReplaying) this.direct.finish(index);
  }

  /**
   * Logs the clock. This turn's writes are logged first, because a replay skips a write that the clock already covers.
   */
  private logClock(): void {
    if (this.leaving.size > 0)
      for (const updateBatch of this.leavingBatches(loggedBatchBytes)) this.log(encodeUpdateBatch(updateBatch));
    this.append(entryKinds.clock, this.record());
  }

  private append(kind: number, bytes: Buffer): void {
    this.log(Buffer.concat([Buffer.from([kind]), bytes]));
  }

  /**
   * Applies and logs an update batch from a peer. `done` is called once it is appended to the log, which may be before
   * it is durable.
   */
  receive(updateBatch: UpdateBatch, encoded: Buffer, done: () => void, hurry?: Urgency): void {
    this.do(
      updateBatch.items.map(({ key }) => key),
      () => {
        const differing = this.copy.receive(withinArc(updateBatch, this.parts.owns));
        this.log(encoded, hurry);
        // Dots without their objects may count only within this arc, so the log must name it.
        if (this.parts.arcEnd() !== undefined && updateBatch.items.some(({ object }) => !object)) this.logClock();
        this.announce(differing);
        done();
      },
    );
  }

  /**
   * See `ReplicaState.receiveStretch`. `own` lists the local keys in the range that are not in the batch. The caller
   * must `hold` the replica.
   */
  receiveStretch(updateBatch: UpdateBatch, own: readonly ObjectKey[]): Promise<void> {
    // A replica that has left this node cannot be held, and ignores the stretch.
    assert(this.tasks.isHeld || this.isGone, 'writes are paused while a key range is replaced');
    return this.tasks.alone([...updateBatch.items.map(({ key }) => key), ...own], () => {
      const differing = this.copy.receiveStretch(updateBatch.seen, updateBatch.items, own);
      this.append(entryKinds.stretch, encodeStretch(updateBatch, own));
      this.announce(differing);
    });
  }

  private announce(keys: readonly ObjectKey[]): void {
    if (keys.length === 0) return;
    const items = this.copy.announce(keys);
    this.log(encodeUpdateBatch({ shardId: this.shardId, seen: this.copy.clock.base, items }));
  }

  /**
   * Adopts a peer's clock after a full sync, sets whether the replica is complete, and logs both. Returns false if the
   * clock cannot be adopted yet: see `ReplicaState.adopt`.
   */
  adopt(clock: NodeClock, isWhole: boolean): boolean {
    if (!this.copy.adopt(clock)) return false;
    this.isWhole = isWhole;
    this.isDoubted = false;
    this.logClock();
    return true;
  }

  /** Sets and logs whether the replica is complete. Unlike `doubt`, this keeps the clock. */
  noteWhole(isWhole: boolean): void {
    this.isWhole = isWhole;
    this.logClock();
  }

  /** Called once the whole log has been replayed. */
  finishReplay(index: number): void {
    this.isReplaying = false;
    this.direct.finish(index);
  }

  /**
   * Replays one log entry at startup. If the log has gaps, logged clocks are skipped, because they may cover objects
   * that were lost.
   */
  async replay(data: Buffer, isLogWhole: boolean): Promise<void> {
    const bytes = data.subarray(1);
    switch (data[0]) {
      case updateBatchFormat:
        await this.replayBatch(readUpdateBatch(new ByteReader(data)), []);
        break;
      case entryKinds.stretch: {
        const { updateBatch, own } = decodeStretch(bytes);
        await this.replayBatch(updateBatch, own);
        break;
      }
      case entryKinds.doubt:
        this.beginAnew();
        break;
      // A maintenance change needs no replay, because the node repeats it after a restart.
      case entryKinds.mark:
        break;
      default: {
        const { clock, mentions, isWhole, isDoubted, arcEnd } = decodeReplicaRecord(bytes);
        this.narrowestEnd = Math.min(this.narrowestEnd, arcEnd ?? this.narrowestEnd);
        if (!isLogWhole || this.isReplayDamaged) return;
        this.copy.floor = undefined;
        this.copy.adopt(clock);
        this.copy.mentions = mentions;
        this.isWhole = isWhole;
        this.isDoubted = isDoubted;
      }
    }
  }

  private replayBatch(updateBatch: UpdateBatch, own: readonly ObjectKey[]): Promise<void> {
    const keys = [...updateBatch.items.map(({ key }) => key), ...own];
    return new Promise((resolve) => {
      this.do(keys, () => {
        for (const key of keys) this.storedOf(key);
        const { owns } = this.parts;
        const { seen, items } = updateBatch;
        if (own.length === 0) this.copy.receive(withinArc(updateBatch, owns));
        else
          this.copy.receiveStretch(
            seen,
            items.filter(({ key }) => owns(key)),
            own.filter(owns),
          );
        resolve();
      });
    });
  }

  /**
   * Marks the replica as damaged: a value is unreadable or wrong, so the clock cannot be trusted. The other objects are
   * kept, and a full sync follows.
   */
  doubt(): void {
    if (this.isReplaying) this.isReplayDamaged = true;
    this.beginAnew();
    this.append(entryKinds.doubt, Buffer.alloc(0));
  }

  private beginAnew(): void {
    this.isWhole = false;
    this.isDoubted = true;
    this.sinceMs = this.parts.clock.nowMs();
    this.copy.doubt(newActor(this.parts.random));
  }

  restoreEvents(index: number, bytes: Buffer): void {
    this.events.restore(index, DotChunk.decode(bytes).size);
  }

  /** Drops the objects of removed buckets. Their dots stay in the clock. */
  drop(removed: IdRanges<BucketId>): void {
    const buckets = removed.without(this.direct.droppedBuckets);
    if (buckets.length === 0) return;
    for (const bucketId of buckets) this.direct.drop(bucketId);
    this.noteChange();
  }

  /** Logs an empty entry for a maintenance change, which the node would repeat after a restart. */
  noteChange(): void {
    this.append(entryKinds.mark, Buffer.alloc(0));
  }

  /**
   * Removes the entries that expired by `upToMs`, the tombstones that `mayForget` selects, and the context that the
   * clock covers.
   */
  tidy(key: ObjectKey, upToMs: number, done: (isChanged: boolean) => void, mayForget?: (mark: Entry) => boolean): void {
    this.do([key], () => {
      if (!this.parts.owns(key)) return;
      const isChanged = this.copy.tidy(key, upToMs, mayForget);
      if (isChanged) this.noteChange();
      done(isChanged);
    });
  }

  /** Cleans up at most `maxKeys` of the deleted keys that still store a context. */
  tidyLoose(maxKeys: number): void {
    const keys = [...this.loose.values()].slice(0, maxKeys);
    for (const key of keys) {
      this.loose.delete(nameOf(key));
      this.tidy(key, beforeAnyExpiryMs, () => {});
    }
  }

  /**
   * The first chunk of the dot-key map at or after `index`, read from the engine if necessary; undefined if there is
   * none.
   */
  async eventsFrom(index: number): Promise<{ readonly index: number; readonly chunk: DotChunk } | undefined> {
    const found = this.events.from(index);
    if (found === undefined || found.chunk !== undefined)
      return found as { index: number; chunk: DotChunk } | undefined;
    const [record] = await this.parts.store.copyRecords.events(this.shardId, found.index, 1);
    return record === undefined ? undefined : { index: record.index, chunk: DotChunk.decode(record.bytes) };
  }

  /**
   * Drops the dots that every replica has. Chunks that were evicted from memory are read back for this, a few at a
   * time.
   */
  trimEvents(isKnownToAll: IsKnownToAll): void {
    this.events.trim(isKnownToAll);
    const index = this.events.oldestOnDisk;
    if (index === undefined || this.isTrimming) return;
    this.isTrimming = true;
    this.parts.store.copyRecords
      .events(this.shardId, index, trimmedTogether)
      .then((records) => {
        for (const record of records) this.events.bringBack(record.index, DotChunk.decode(record.bytes));
        this.events.trim(isKnownToAll);
        this.isTrimming = false;
      })
      .catch((error: Error) => this.parts.onDamage(this.shardId, error));
  }
}
