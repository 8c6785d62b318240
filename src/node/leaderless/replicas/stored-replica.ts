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
import { assert, type BucketId, type IdRanges, type Runtime, type ShardId } from '../../../base/index.js';
import {
  type DirectShard,
  type LeaderlessStore,
  replicaEventsKey,
  replicaStateKey,
} from '../../../storage/state-machine/index.js';
import { type CrdtObject, cacheIfLarge, decodeStored, encodeObject } from '../crdt/crdt-object.js';
import type { CrdtEntry } from '../crdt/entry.js';
import { beforeAnyExpiryMs, lastExpiryMs, nextExpiryMs } from '../crdt/expiry.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { newActor } from '../crdt/version-vector.js';
import { DotChunk, DotKeyMap, type IsKnownToAll } from './dot-key-map.js';
import type { Journal, Urgency } from './journal.js';
import { keyNameOf, moveKeys, type ObjectKey } from './object-key.js';
import type { ReadBatcher } from './read-batcher.js';
import { decodeReplicaRecord, encodeReplicaRecord, type ReplicaRecord } from './replica-record.js';
import { ReplicaState } from './replica-state.js';
import { ReplicaTasks, type TaskCaller } from './replica-tasks.js';
import type { SharedBuckets } from './shared-buckets.js';
import { SiteTombstones } from './site-tombstones.js';
import {
  decodeSyncRange,
  encodeSyncRange,
  encodeUpdateBatch,
  readUpdateBatch,
  splitIntoBatches,
  type UpdateBatch,
  updateBatchFormat,
  withinArc,
} from './update-batch.js';

type OutgoingObject = { readonly key: ObjectKey; readonly dots: number[]; object: CrdtObject };

/** The number of dot chunks that are read back from the engine at a time for trimming. */
const chunksPerTrimRead = 16;
const loggedBatchBytes = 1024 * 1024;
/** A replica's log holds update batches in their wire format, and entries of these kinds. */
const logEntryKinds = { clock: 2, fullSyncRange: 3, markDamaged: 4, mark: 5 } as const;

const longAgoMs = 1;

/** When the object's last entry stops being visible to reads; 0 means never. */
function visibleUntilMs({ entries }: CrdtObject): number {
  const liveEntries = entries.some(({ isDeleted }) => isDeleted)
    ? entries.filter(({ isDeleted }) => !isDeleted)
    : entries;
  return liveEntries.length === 0 ? longAgoMs : lastExpiryMs(liveEntries);
}

export type StoredReplicaDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly store: LeaderlessStore;
  readonly readBatcher: ReadBatcher;
  readonly journal: Journal;
  readonly shared: () => SharedBuckets;
  readonly owns: (key: ObjectKey) => boolean;
  /** See `ReplicaRecord`. */
  readonly arcEnd: () => number | undefined;
  /** Called when stored data is unreadable, so that the replica needs a full sync. */
  readonly onDamage: (shardId: ShardId, error: Error) => void;
};

export class StoredReplica {
  readonly state: ReplicaState;
  readonly dotKeyMap = new DotKeyMap();
  /**
   * The replica is complete: it has caught up with all other replicas of the shard, so the absence of a key is
   * meaningful.
   */
  isComplete = false;
  /**
   * The replica is damaged. It needs a full sync even if the source still knows all dots, because only a full sync
   * finds the data that no other replica has.
   */
  isDamaged = false;
  isRemoved = false;
  /** The lowest `arcEnd` in the stored record and in the replayed log. */
  minArcEnd = Number.POSITIVE_INFINITY;
  /** True while the log is replayed at startup. */
  private isReplaying = true;
  /** A value was unreadable during the replay, so the clocks in the log may describe lost data. */
  private isReplayDamaged = false;
  private readonly directShard: DirectShard;
  private readonly tasks: ReplicaTasks;
  private isTrimming = false;
  private lastCommit = 0;
  readonly siteTombstones = new SiteTombstones();
  /** The keys that hold tombstones, by name. */
  readonly tombstoneKeys = new Map<string, ObjectKey>();
  /** When the current actor started, by the monotonic clock. */
  actorStartedMs: number;
  /** The deleted keys that still store a context, by name. */
  private readonly contextOnlyKeys = new Map<string, ObjectKey>();
  /** The objects to replicate at the end of this event loop turn, by key name. Each is sent in its latest state. */
  private outgoing = new Map<string, OutgoingObject>();

  constructor(
    readonly shardId: ShardId,
    private readonly deps: StoredReplicaDeps,
    record: ReplicaRecord | undefined,
  ) {
    const { store, random, clock } = deps;
    this.actorStartedMs = clock.nowMs();
    this.directShard = store.directShard(shardId);
    this.tasks = new ReplicaTasks(deps, this);
    const objects = {
      find: (key: ObjectKey) => this.objectOf(key),
      put: (key: ObjectKey, object: CrdtObject): CrdtObject => this.put(key, object),
      get shared() {
        return deps.shared();
      },
    };
    this.state = new ReplicaState(objects, this.dotKeyMap, newActor(random));
    if (record !== undefined) {
      this.state.clock = record.clock;
      this.state.dotReferences = record.dotReferences;
      this.isComplete = record.isComplete;
      this.isDamaged = record.isDamaged;
      this.minArcEnd = record.arcEnd ?? this.minArcEnd;
    }
    this.directShard.onWriting((batch) => {
      batch.put(replicaStateKey(shardId), this.encodeRecord());
      const { added, removedIndexes } = this.dotKeyMap.closeChunkAndTakeWrites();
      if (added !== undefined) batch.put(replicaEventsKey(shardId, added.index), added.bytes);
      for (const index of removedIndexes) batch.delete(replicaEventsKey(shardId, index));
    });
  }

  private encodeRecord(arcEnd = this.deps.arcEnd()): Buffer {
    const { isComplete, isDamaged, state } = this;
    return encodeReplicaRecord({
      isComplete,
      isDamaged,
      clock: state.clock,
      dotReferences: state.dotReferences,
      arcEnd,
    });
  }

  /**
   * The records with which a half of this replica begins. `hasLog`: the half has a log from before the engine was lost,
   * none of which is applied.
   */
  recordsOfChild(arcEnd: number, hasLog: boolean): { readonly position: Buffer; readonly record: Buffer } {
    return { position: this.directShard.childShardPosition(hasLog ? 0 : 1), record: this.encodeRecord(arcEnd) };
  }

  transferTombstonesTo(childReplica: StoredReplica): void {
    const { owns } = childReplica.deps;
    moveKeys(this.tombstoneKeys, childReplica.tombstoneKeys, owns);
    moveKeys(this.contextOnlyKeys, childReplica.contextOnlyKeys, owns);
    this.siteTombstones.transferTo(childReplica.siteTombstones, owns);
  }

  /** Called when the replica has become the lowest half of a split. */
  continueAfterSplit(): void {
    this.renewActor();
    this.appendClockToLog();
  }

  renewActor(): void {
    this.state.beginActor(newActor(this.deps.random));
    this.actorStartedMs = this.deps.clock.nowMs();
  }

  /** The log index that the store has applied. */
  get appliedIndex(): number {
    return this.directShard.appliedIndex;
  }

  /** Whether all changes to the replica are on disk. */
  get isDurable(): boolean {
    return this.outgoing.size === 0 && this.deps.journal.isDurable(this.lastCommit);
  }

  /** Whether no task is queued and no object waits to be replicated. */
  get isIdle(): boolean {
    return this.tasks.isIdle && this.outgoing.size === 0;
  }

  /** See `ReplicaTasks.schedule`. */
  schedule(keys: readonly ObjectKey[], run: () => void, caller?: TaskCaller): void {
    this.tasks.schedule(keys, run, caller);
  }

  /** The key's encoded object. Only valid inside `schedule`, for one of the task's keys. */
  encodedObjectOf(key: ObjectKey): Buffer | undefined {
    return this.tasks.storedValueOf(key)?.value;
  }

  /** The key's object. Only valid inside `schedule`, for one of the task's keys. */
  objectOf(key: ObjectKey): CrdtObject {
    return decodeStored(this.encodedObjectOf(key));
  }

  private put(key: ObjectKey, newObject: CrdtObject): CrdtObject {
    const object = newObject.encoded === undefined ? { ...newObject, encoded: encodeObject(newObject) } : newObject;
    if (this.outgoing.size > 0) {
      const item = this.outgoing.get(keyNameOf(key));
      if (item !== undefined) item.object = object;
    }
    this.writeToStore(key, object);
    return cacheIfLarge(object);
  }

  private writeToStore(key: ObjectKey, object: CrdtObject): void {
    assert(this.deps.owns(key), 'a replica stores only the keys of its ring range');
    const { droppedBuckets } = this.directShard;
    if (droppedBuckets.size > 0 && droppedBuckets.has(key.bucketId)) return;
    const isShared = this.deps.shared().has(key.bucketId);
    if (isShared) this.siteTombstones.record(key, object, this.deps.clock.nowMs());
    else if (object.entries.length === 0 && object.context.size > 0) this.contextOnlyKeys.set(keyNameOf(key), key);
    if (!isShared && object.entries.some(({ isDeleted }) => isDeleted)) this.tombstoneKeys.set(keyNameOf(key), key);
    else if (this.tombstoneKeys.size > 0) this.tombstoneKeys.delete(keyNameOf(key));
    if (object.entries.length > 0 || object.context.size > 0) {
      const previousValue =
        this.tasks.loadedValues.size === 0 ? undefined : this.tasks.loadedValues.get(keyNameOf(key));
      const untilMs = visibleUntilMs(object);
      this.directShard.put(key, encodeObject(object), nextExpiryMs(object), previousValue ?? null, untilMs);
      return;
    }
    // The cache may have evicted the key since `find`. The task must not restart now, because its change is half
    // applied.
    const cached = this.deps.store.getCached(key.bucketId, key.key, 0);
    const previousValue = typeof cached === 'object' ? cached.value : this.tasks.loadedValues.get(keyNameOf(key));
    if (previousValue !== undefined || typeof cached !== 'object')
      this.directShard.remove(key, previousValue?.expiresAtMs ?? 0);
  }

  /** Reads the key's current object. A cached key does not wait for queued tasks. */
  readObject(key: ObjectKey, done: (object: CrdtObject) => void): void {
    this.readEncoded(key, (stored) => done(decodeStored(stored)));
  }

  /** Like `readObject`, but returns the encoded object. */
  readEncoded(key: ObjectKey, done: (stored: Buffer | undefined) => void, caller?: TaskCaller): void {
    const cached = this.deps.store.getCached(key.bucketId, key.key, 0);
    if (typeof cached === 'object') done(cached.value?.value);
    // The read runs as a task, so that the object and the clock are of the same moment.
    else this.schedule([key], () => done(this.encodedObjectOf(key)), caller);
  }

  /** See `ReplicaTasks.lock`. */
  lock(): Promise<void> {
    return this.tasks.lock();
  }

  unlock(): void {
    this.tasks.unlock();
  }

  /** Queues a locally changed object for replication. */
  queueOutgoing(key: ObjectKey, object: CrdtObject, dots: readonly number[]): void {
    const name = keyNameOf(key);
    const item = this.outgoing.get(name);
    if (item === undefined) this.outgoing.set(name, { key, object, dots: [...dots] });
    else {
      item.object = object;
      for (const counter of dots) item.dots.push(counter);
    }
  }

  /** Takes the queued objects as update batches of at most `maxBytes`. A batch with a single key may be larger. */
  takeOutgoing(maxBytes: number): readonly UpdateBatch[] {
    if (this.outgoing.size === 0) return [];
    const updateBatches = this.outgoingBatches(maxBytes);
    // A new Map and not `clear()`: V8 links a cleared Map's old table to its next one, and the scavenger would retain
    // all of them.
    this.outgoing = new Map();
    return updateBatches;
  }

  private outgoingBatches(maxBytes: number): readonly UpdateBatch[] {
    const seenDots = this.state.clock.base;
    return splitIntoBatches(this.outgoing.values(), maxBytes).map((items) => ({
      shardId: this.shardId,
      seenDots,
      items,
    }));
  }

  /** Appends an entry that has already been applied to the log. The buffer is not copied. */
  log(updateBatch: Buffer, urgency?: Urgency): void {
    this.lastCommit = this.deps.journal.nextCommit;
    const index = this.deps.journal.append(this.shardId, updateBatch, urgency);
    // During a replay, earlier entries of the log may not be applied yet.
    if (!this.isReplaying) this.directShard.markApplied(index);
  }

  /**
   * Logs the clock. This turn's writes are logged first, because a replay skips a write that the clock already covers.
   */
  private appendClockToLog(): void {
    if (this.outgoing.size > 0)
      for (const updateBatch of this.outgoingBatches(loggedBatchBytes)) this.log(encodeUpdateBatch(updateBatch));
    this.appendTypedEntry(logEntryKinds.clock, this.encodeRecord());
  }

  private appendTypedEntry(kind: number, bytes: Buffer): void {
    this.log(Buffer.concat([Buffer.from([kind]), bytes]));
  }

  /**
   * Applies and logs an update batch from a peer. `done` is called once it is appended to the log, which may be before
   * it is durable.
   */
  applyUpdateBatch(updateBatch: UpdateBatch, encoded: Buffer, done: () => void, urgency?: Urgency): void {
    this.schedule(
      updateBatch.items.map(({ key }) => key),
      () => {
        const differingKeys = this.state.mergeUpdateBatch(withinArc(updateBatch, this.deps.owns));
        this.log(encoded, urgency);
        // Dots without their objects may count only within this arc, so the log must name it.
        if (this.deps.arcEnd() !== undefined && updateBatch.items.some(({ object }) => !object))
          this.appendClockToLog();
        this.reissueAndAppend(differingKeys);
        done();
      },
    );
  }

  /**
   * See `ReplicaState.mergeSyncRange`. `localOnlyKeys` lists the local keys in the range that are not in the batch. The caller
   * must `lock` the replica.
   */
  applySyncRange(updateBatch: UpdateBatch, localOnlyKeys: readonly ObjectKey[]): Promise<void> {
    // A replica that has left this node cannot be held, and ignores the stretch.
    assert(this.tasks.isLocked || this.isRemoved, 'writes are paused while a key range is replaced');
    return this.tasks.runExclusive([...updateBatch.items.map(({ key }) => key), ...localOnlyKeys], () => {
      const differingKeys = this.state.mergeSyncRange(updateBatch.seenDots, updateBatch.items, localOnlyKeys);
      this.appendTypedEntry(logEntryKinds.fullSyncRange, encodeSyncRange(updateBatch, localOnlyKeys));
      this.reissueAndAppend(differingKeys);
    });
  }

  private reissueAndAppend(keys: readonly ObjectKey[]): void {
    if (keys.length === 0) return;
    const items = this.state.reissueWithNewDots(keys);
    this.log(encodeUpdateBatch({ shardId: this.shardId, seenDots: this.state.clock.base, items }));
  }

  /**
   * Adopts a peer's clock after a full sync, sets whether the replica is complete, and logs both. Returns false if the
   * clock cannot be adopted yet: see `ReplicaState.adoptClock`.
   */
  adoptClock(clock: NodeClock, isComplete: boolean): boolean {
    if (!this.state.adoptClock(clock)) return false;
    this.isComplete = isComplete;
    this.isDamaged = false;
    this.appendClockToLog();
    return true;
  }

  /** Sets and logs whether the replica is complete. Unlike `markDamaged`, this keeps the clock. */
  setComplete(isComplete: boolean): void {
    this.isComplete = isComplete;
    this.appendClockToLog();
  }

  /** Called once the whole log has been replayed. */
  finishReplay(index: number): void {
    this.isReplaying = false;
    this.directShard.markApplied(index);
  }

  /**
   * Replays one log entry at startup. If the log has gaps, logged clocks are skipped, because they may cover objects
   * that were lost.
   */
  async replay(data: Buffer, isLogComplete: boolean): Promise<void> {
    const bytes = data.subarray(1);
    switch (data[0]) {
      case updateBatchFormat:
        await this.replayBatch(readUpdateBatch(recordReaderOf(data)), []);
        break;
      case logEntryKinds.fullSyncRange: {
        const { updateBatch, localOnlyKeys } = decodeSyncRange(bytes);
        await this.replayBatch(updateBatch, localOnlyKeys);
        break;
      }
      case logEntryKinds.markDamaged:
        this.resetAsDamaged();
        break;
      // A maintenance change needs no replay, because the node repeats it after a restart.
      case logEntryKinds.mark:
        break;
      default: {
        const { clock, dotReferences, isComplete, isDamaged, arcEnd } = decodeReplicaRecord(bytes);
        this.minArcEnd = Math.min(this.minArcEnd, arcEnd ?? this.minArcEnd);
        if (!isLogComplete || this.isReplayDamaged) return;
        this.state.fullSync = undefined;
        this.state.adoptClock(clock);
        this.state.dotReferences = dotReferences;
        this.isComplete = isComplete;
        this.isDamaged = isDamaged;
      }
    }
  }

  private replayBatch(updateBatch: UpdateBatch, localOnlyKeys: readonly ObjectKey[]): Promise<void> {
    const keys = [...updateBatch.items.map(({ key }) => key), ...localOnlyKeys];
    return new Promise((resolve) => {
      this.schedule(keys, () => {
        for (const key of keys) this.encodedObjectOf(key);
        const { owns } = this.deps;
        const { seenDots, items } = updateBatch;
        if (localOnlyKeys.length === 0) this.state.mergeUpdateBatch(withinArc(updateBatch, owns));
        else
          this.state.mergeSyncRange(
            seenDots,
            items.filter(({ key }) => owns(key)),
            localOnlyKeys.filter(owns),
          );
        resolve();
      });
    });
  }

  /**
   * Marks the replica as damaged: a value is unreadable or wrong, so the clock cannot be trusted. The other objects are
   * kept, and a full sync follows.
   */
  markDamaged(): void {
    if (this.isReplaying) this.isReplayDamaged = true;
    this.resetAsDamaged();
    this.appendTypedEntry(logEntryKinds.markDamaged, Buffer.alloc(0));
  }

  private resetAsDamaged(): void {
    this.isComplete = false;
    this.isDamaged = true;
    this.actorStartedMs = this.deps.clock.nowMs();
    this.state.markDamaged(newActor(this.deps.random));
  }

  restoreDotChunk(index: number, bytes: Buffer): void {
    this.dotKeyMap.registerStoredChunk(index, DotChunk.decode(bytes).size);
  }

  /** Drops the objects of removed buckets. Their dots stay in the clock. */
  dropBuckets(removed: IdRanges<BucketId>): void {
    const buckets = removed.without(this.directShard.droppedBuckets);
    if (buckets.length === 0) return;
    for (const bucketId of buckets) this.directShard.dropBucket(bucketId);
    this.appendMaintenanceEntry();
  }

  /** Logs an empty entry for a maintenance change, which the node would repeat after a restart. */
  appendMaintenanceEntry(): void {
    this.appendTypedEntry(logEntryKinds.mark, Buffer.alloc(0));
  }

  /**
   * Removes the entries that expired by `upToMs`, the tombstones that `isCollectable` selects, and the context that the
   * clock covers.
   */
  compact(
    key: ObjectKey,
    upToMs: number,
    done: (isChanged: boolean) => void,
    isCollectable?: (tombstone: CrdtEntry) => boolean,
  ): void {
    this.schedule([key], () => {
      if (!this.deps.owns(key)) return;
      const isChanged = this.state.compact(key, upToMs, isCollectable);
      if (isChanged) this.appendMaintenanceEntry();
      done(isChanged);
    });
  }

  /** Cleans up at most `maxKeys` of the deleted keys that still store a context. */
  compactContextOnlyKeys(maxKeys: number): void {
    const keys = [...this.contextOnlyKeys.values()].slice(0, maxKeys);
    for (const key of keys) {
      this.contextOnlyKeys.delete(keyNameOf(key));
      this.compact(key, beforeAnyExpiryMs, () => {});
    }
  }

  /**
   * The first chunk of the dot-key map at or after `index`, read from the engine if necessary; undefined if there is
   * none.
   */
  async dotChunkFrom(index: number): Promise<{ readonly index: number; readonly chunk: DotChunk } | undefined> {
    const closedChunk = this.dotKeyMap.firstChunkFrom(index);
    if (closedChunk === undefined || closedChunk.chunk !== undefined)
      return closedChunk as { index: number; chunk: DotChunk } | undefined;
    const [record] = await this.deps.store.replicaRecords.readEvents(this.shardId, closedChunk.index, 1);
    return record === undefined ? undefined : { index: record.index, chunk: DotChunk.decode(record.bytes) };
  }

  /**
   * Drops the dots that every replica has. Chunks that were evicted from memory are read back for this, a few at a
   * time.
   */
  trimDots(isKnownToAll: IsKnownToAll): void {
    this.dotKeyMap.trim(isKnownToAll);
    const index = this.dotKeyMap.oldestEvictedChunkIndex;
    if (index === undefined || this.isTrimming) return;
    this.isTrimming = true;
    this.deps.store.replicaRecords
      .readEvents(this.shardId, index, chunksPerTrimRead)
      .then((records) => {
        for (const record of records) this.dotKeyMap.reloadChunk(record.index, DotChunk.decode(record.bytes));
        this.dotKeyMap.trim(isKnownToAll);
        this.isTrimming = false;
      })
      .catch((error: Error) => this.deps.onDamage(this.shardId, error));
  }
}
