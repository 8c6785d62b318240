/**
 * A copy of a shard on this node: the rules of `ReplicaState` over the store and the log.
 *
 * Invariants:
 * 1. What is done to a copy is done in the order of the calls, each once all is known that its keys hold.
 * 2. The engine gets objects, clock and events of one moment in one batch, with the place in the log up to which they go. The log is
 *    applied from there on at the next start: twice is as once.
 * 3. What the log may not have kept is told to nobody: `afterDurable`.
 */
import { assert, type BucketId, type Clock, type IdRanges, type Random, type ShardId } from '../../../base/index.js';
import { copyEventsKey, copyKey, type DirectShard, type StateMachine } from '../../../storage/state-machine/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, encodeObject, noteStored, objectIn } from '../crdt/crdt-object.js';
import type { Entry } from '../crdt/entry.js';
import { beforeAnyExpiryMs, lastExpiryMs, nextExpiryMs } from '../crdt/expiry.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { newActor } from './actors.js';
import { type CopyRecord, decodeCopyRecord, encodeCopyRecord } from './copy-record.js';
import { type Caller, CopyTasks } from './copy-tasks.js';
import { DotKeyMap, EventChunk, type IsKnownToAll } from './dot-key-map.js';
import type { Hurry, Journal } from './journal.js';
import type { LookUps } from './look-ups.js';
import { nameOf, type ObjectKey } from './object-key.js';
import { ReplicaState } from './replica-state.js';
import type { SharedBuckets } from './shared.js';
import { SiteTombstones } from './site-tombstones.js';
import { encodeUpdateBatch, inPortions, readUpdateBatch, type UpdateBatch, updateBatchFormat } from './update-batch.js';

type Leaving = { readonly key: ObjectKey; readonly events: number[]; object: CrdtObject };

/** Chunks of events read back at a time. */
const trimmedTogether = 16;
const loggedParcelBytes = 1024 * 1024;
/** The log of a copy has parcels, as they travel, and entries of these kinds. */
const entryKinds = { clock: 2, stretch: 3, doubt: 4, mark: 5 } as const;

const scratch = new ByteWriter();

const longAgoMs = 1;

/** When readers see the last entry of the object no more; 0: never. */
function visibleUntilMs({ entries }: CrdtObject): number {
  const live = entries.some(({ isDeleted }) => isDeleted) ? entries.filter(({ isDeleted }) => !isDeleted) : entries;
  return live.length === 0 ? longAgoMs : lastExpiryMs(live);
}

export type StoredReplicaParts = {
  readonly store: StateMachine;
  readonly lookUps: LookUps;
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  readonly shared: () => SharedBuckets;
  readonly supportsHeads: () => boolean;
  /** A value cannot be read: the copy has to be filled anew. */
  readonly onDamage: (shardId: ShardId, error: Error) => void;
};

export class StoredReplica {
  readonly copy: ReplicaState;
  readonly events = new DotKeyMap();
  /** It has had all that the shard's other replicas had: that it has no such key counts. */
  isWhole = false;
  /** Some of it was lost. It is filled from another one, whatever events that remembers: what only this one has is found by it. */
  isDoubted = false;
  isGone = false;
  /** The log is being applied at a start. */
  private isReplaying = true;
  /** Something did not read meanwhile: clocks that the log has speak of what was there. */
  private isReplayDamaged = false;
  private readonly direct: DirectShard;
  private readonly tasks: CopyTasks;
  private isTrimming = false;
  private lastCommit = 0;
  readonly kept = new SiteTombstones();
  /** Keys with marks of what was deleted, by name. */
  readonly marked = new Map<string, ObjectKey>();
  /** When its actor began, by the monotonic clock. */
  sinceMs: number;
  /** Keys without a value that have a context still, by name. */
  private readonly loose = new Map<string, ObjectKey>();
  /** Objects on their way to others in this turn, by name: they leave as they are by then. */
  private leaving = new Map<string, Leaving>();

  constructor(
    readonly shardId: ShardId,
    private readonly parts: StoredReplicaParts,
    record: CopyRecord | undefined,
  ) {
    const { store, random, clock } = parts;
    this.sinceMs = clock.nowMs();
    this.direct = store.direct(shardId);
    this.tasks = new CopyTasks(parts, this);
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
    }
    this.direct.onWriting((batch) => {
      batch.put(copyKey(shardId), this.record());
      const { added, removed } = this.events.takeRecords();
      if (added !== undefined) batch.put(copyEventsKey(shardId, added.index), added.bytes);
      for (const index of removed) batch.delete(copyEventsKey(shardId, index));
    });
  }

  private record(): Buffer {
    const { isWhole, isDoubted, copy } = this;
    return encodeCopyRecord({ isWhole, isDoubted, clock: copy.clock, mentions: copy.mentions });
  }

  /** Where the engine has it. */
  get appliedIndex(): number {
    return this.direct.appliedIndex;
  }

  /** All that it holds is on the disk. */
  get isDurable(): boolean {
    return this.leaving.size === 0 && this.parts.journal.isDurable(this.lastCommit);
  }

  /** Nothing waits to be done to it, or to leave it. */
  get isIdle(): boolean {
    return this.tasks.isIdle && this.leaving.size === 0;
  }

  /** See `CopyTasks.do`. */
  do(keys: readonly ObjectKey[], run: () => void, caller?: Caller): void {
    this.tasks.do(keys, run, caller);
  }

  /** The encoded object. Within `do`, of one of its keys. */
  storedOf(key: ObjectKey): Buffer | undefined {
    return this.tasks.storedValueOf(key)?.value;
  }

  /** Within `do`, of one of its keys. */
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
    // Memory may have let go of it since `find`. To begin again by now would find half of the change done.
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    const before = typeof found === 'object' ? found.value : this.tasks.lookedUp.get(nameOf(key));
    if (before !== undefined || typeof found !== 'object') this.direct.remove(key, before?.expiresAtMs ?? 0);
  }

  /** What the key holds by now, for a reader: nothing is waited for that changes the copy. */
  look(key: ObjectKey, done: (object: CrdtObject) => void): void {
    this.peek(key, (stored) => done(objectIn(stored)));
  }

  /** The same, encoded. */
  peek(key: ObjectKey, done: (stored: Buffer | undefined) => void, caller?: Caller): void {
    const found = this.parts.store.getNow(key.bucketId, key.key, 0);
    if (typeof found === 'object') done(found.value?.value);
    // In its turn: what the clock says must be of the same moment.
    else this.do([key], () => done(this.storedOf(key)), caller);
  }

  /** See `CopyTasks.hold`. */
  hold(): Promise<void> {
    return this.tasks.hold();
  }

  release(): void {
    this.tasks.release();
  }

  /** An object that changed here is going to be sent. */
  noteLeaving(key: ObjectKey, object: CrdtObject, events: readonly number[]): void {
    const name = nameOf(key);
    const item = this.leaving.get(name);
    if (item === undefined) this.leaving.set(name, { key, object, events: [...events] });
    else {
      item.object = object;
      for (const number of events) item.events.push(number);
    }
  }

  /** All that is leaving, as it is now, in parcels of at most so many bytes, but for one that has a single key. */
  takeLeaving(maxBytes: number): readonly UpdateBatch[] {
    if (this.leaving.size === 0) return [];
    const parcels = this.leavingParcels(maxBytes);
    // Not cleared: V8 links what a cleared map held to what it holds next, and the collector of young objects would keep all of them.
    this.leaving = new Map();
    return parcels;
  }

  private leavingParcels(maxBytes: number): readonly UpdateBatch[] {
    const seen = this.copy.clock.base;
    return inPortions(this.leaving.values(), maxBytes).map((items) => ({ shardId: this.shardId, seen, items }));
  }

  /** In the log, and applied: the encoded parcel of what was written here. It is not copied. */
  log(parcel: Buffer, hurry?: Hurry): void {
    this.lastCommit = this.parts.journal.nextCommit;
    const index = this.parts.journal.append(this.shardId, parcel, hurry);
    // What comes before it in the log may not be applied yet.
    if (!this.isReplaying) this.direct.finish(index);
  }

  /** The writes of this turn are logged first: a replay skips a write that the clock covers already. */
  private logClock(): void {
    if (this.leaving.size > 0)
      for (const parcel of this.leavingParcels(loggedParcelBytes)) this.log(encodeUpdateBatch(parcel));
    this.append(entryKinds.clock, this.record());
  }

  private append(kind: number, bytes: Buffer): void {
    this.log(Buffer.concat([Buffer.from([kind]), bytes]));
  }

  /** What another node sent, as it came. `done`: once it is applied, and in the log as far as that is written by now. */
  receive(parcel: UpdateBatch, encoded: Buffer, done: () => void, hurry?: Hurry): void {
    this.do(
      parcel.items.map(({ key }) => key),
      () => {
        const differing = this.copy.receive(parcel);
        this.log(encoded, hurry);
        this.announce(differing);
        done();
      },
    );
  }

  /** See `ReplicaState.receiveStretch`: `own` are keys of the stretch that are here and not in the parcel. Only while it is held. */
  receiveStretch(parcel: UpdateBatch, own: readonly ObjectKey[]): Promise<void> {
    assert(this.tasks.isHeld, 'nobody writes to a stretch that is being replaced');
    return this.tasks.alone([...parcel.items.map(({ key }) => key), ...own], () => {
      const differing = this.copy.receiveStretch(parcel.seen, parcel.items, own);
      const encoded = encodeUpdateBatch(parcel);
      scratch.begin().piece(encoded);
      scratch.count(own.length);
      for (const { bucketId, key } of own) {
        scratch.count(bucketId);
        scratch.piece(key);
      }
      this.append(entryKinds.stretch, scratch.finish());
      this.announce(differing);
    });
  }

  private announce(keys: readonly ObjectKey[]): void {
    if (keys.length === 0) return;
    const items = this.copy.announce(keys);
    this.log(encodeUpdateBatch({ shardId: this.shardId, seen: this.copy.clock.base, items }));
  }

  /** It has had all that another copy had when it said so; or all that all others had. Gives whether that is so: see `ReplicaState.adopt`. */
  adopt(clock: NodeClock, isWhole: boolean): boolean {
    if (!this.copy.adopt(clock)) return false;
    this.isWhole = isWhole;
    this.isDoubted = false;
    this.logClock();
    return true;
  }

  /** Logs whether it has every write that it should have. Unlike after `doubt`, its clock stays true. */
  noteWhole(isWhole: boolean): void {
    this.isWhole = isWhole;
    this.logClock();
  }

  /** All of the log is applied. */
  finishReplay(index: number): void {
    this.isReplaying = false;
    this.direct.finish(index);
  }

  /** An entry of the log, at a start. Where others are missing, what a clock took over may be of objects that are lost. */
  async replay(data: Buffer, isLogWhole: boolean): Promise<void> {
    const bytes = data.subarray(1);
    switch (data[0]) {
      case updateBatchFormat:
        await this.replayParcel(readUpdateBatch(new ByteReader(data)), []);
        break;
      case entryKinds.stretch: {
        const reader = new ByteReader(bytes);
        const parcel = readUpdateBatch(new ByteReader(reader.piece()));
        const own: ObjectKey[] = [];
        for (let left = reader.countOf(2); left > 0; left--) {
          own.push({ bucketId: reader.count() as BucketId, key: reader.piece() });
        }
        await this.replayParcel(parcel, own);
        break;
      }
      case entryKinds.doubt:
        this.beginAnew();
        break;
      // Something that every start finds out by itself.
      case entryKinds.mark:
        break;
      default: {
        if (!isLogWhole || this.isReplayDamaged) return;
        const { clock, mentions, isWhole, isDoubted } = decodeCopyRecord(bytes);
        this.copy.floor = undefined;
        this.copy.adopt(clock);
        this.copy.mentions = mentions;
        this.isWhole = isWhole;
        this.isDoubted = isDoubted;
      }
    }
  }

  private replayParcel(parcel: UpdateBatch, own: readonly ObjectKey[]): Promise<void> {
    const keys = [...parcel.items.map(({ key }) => key), ...own];
    return new Promise((resolve) => {
      this.do(keys, () => {
        for (const key of keys) this.storedOf(key);
        if (own.length === 0) this.copy.receive(parcel);
        else this.copy.receiveStretch(parcel.seen, parcel.items, own);
        resolve();
      });
    });
  }

  /** A value here does not read: what the clock says is not certain any more. All others are kept, and the copy is filled anew. */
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
    this.events.restore(index, EventChunk.decode(bytes).size);
  }

  /** Buckets that were removed: their events count, their objects go. */
  drop(removed: IdRanges<BucketId>): void {
    const buckets = removed.without(this.direct.droppedBuckets);
    if (buckets.length === 0) return;
    for (const bucketId of buckets) this.direct.drop(bucketId);
    this.noteChange();
  }

  /** Of something that every start finds out by itself. */
  noteChange(): void {
    this.append(entryKinds.mark, Buffer.alloc(0));
  }

  /** Takes out what expired up to `upToMs`, and contexts of deleted keys that the clock covers. */
  tidy(key: ObjectKey, upToMs: number, done: (isChanged: boolean) => void, mayForget?: (mark: Entry) => boolean): void {
    this.do([key], () => {
      const isChanged = this.copy.tidy(key, upToMs, mayForget);
      if (isChanged) this.noteChange();
      done(isChanged);
    });
  }

  /** Deleted keys of which a context was left: a little at a time. */
  tidyLoose(maxKeys: number): void {
    const keys = [...this.loose.values()].slice(0, maxKeys);
    for (const key of keys) {
      this.loose.delete(nameOf(key));
      this.tidy(key, beforeAnyExpiryMs, () => {});
    }
  }

  /** What somebody may lack, from a place in the log of events on; undefined: nothing more. */
  async eventsFrom(index: number): Promise<{ readonly index: number; readonly chunk: EventChunk } | undefined> {
    const found = this.events.from(index);
    if (found === undefined || found.chunk !== undefined)
      return found as { index: number; chunk: EventChunk } | undefined;
    const [record] = await this.parts.store.copyRecords.events(this.shardId, found.index, 1);
    return record === undefined ? undefined : { index: record.index, chunk: EventChunk.decode(record.bytes) };
  }

  /** What leaves memory may be trimmed later: it is read again, a little at a time. */
  trimEvents(isKnownToAll: IsKnownToAll): void {
    this.events.trim(isKnownToAll);
    const index = this.events.oldestOnDisk;
    if (index === undefined || this.isTrimming) return;
    this.isTrimming = true;
    this.parts.store.copyRecords
      .events(this.shardId, index, trimmedTogether)
      .then((records) => {
        for (const record of records) this.events.bringBack(record.index, EventChunk.decode(record.bytes));
        this.events.trim(isKnownToAll);
        this.isTrimming = false;
      })
      .catch((error: Error) => this.parts.onDamage(this.shardId, error));
  }
}
