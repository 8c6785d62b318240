/**
 * Applies key changes to a shard. It writes the value to the value table, from which it reaches the engine, and updates
 * what derives from it: indexes, expiry hints, leases and the change ring. Hot path: a put allocates nothing but its
 * bytes. `OrderedWriter` decides what a change of a key in an ordered bucket writes.
 */

import { type BucketId, emptyBytes, isOrderedKey, supports, systemBucketId } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import { type Barrier, KeyChange, type LogCommand, Mark } from '../../../../protocol/wire/index.js';
import type { ChangeRing } from '../../changes/change-ring.js';
import { droppedHistoryKey, encodeRemoval, encodeRemovalsFrom, removalKey } from '../../changes/removals.js';
import { type IndexableValue, indexableValueOf } from '../../indexes/field-entries.js';
import type { ShardLease } from '../../leases/lease-records.js';
import type { RecentVersions } from '../../ordered/recent-versions.js';
import { dataKey, expiryKey, placeholderValue, SystemKind, systemKey } from '../../records/keys.js';
import type { VersionList } from '../../records/ordered-versions.js';
import { type StoredValue, storedBytesOf, valueIn, versionsIn } from '../../records/stored-values.js';
import { encodeVersionList, isRemoved, removedAtMs } from '../../records/versions.js';
import type { LocalBuckets } from '../../shards/local-buckets.js';
import { encodeDroppedBuckets } from '../../shards/shard-records.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { WritePipeline } from '../../shards/write-pipeline.js';
import type { ValueReader } from '../../values/value-reader.js';
import type { ValueTable } from '../../values/value-table.js';
import { encodeHistory, type HistorySettings, historyExpiryMs } from './key-history.js';
import { OrderedWriter } from './ordered-writer.js';

/** An existing key's old value as read from the engine. It is complete if the bucket keeps history. */
type KnownOldValue = Pick<StoredValue, 'expiresAtMs'> & Partial<StoredValue>;

/** The key of a command, and its history settings. */
type KeyTarget = Pick<LogCommand, 'bucketId' | 'key'> & HistorySettings;

const dataKeyOf = ({ bucketId, key }: KeyTarget): Buffer => dataKey(bucketId, ringHash(key), key);

export type KeyWriterDeps = {
  readonly pipeline: WritePipeline;
  readonly values: ValueTable;
  readonly reader: ValueReader;
  readonly buckets: LocalBuckets;
  readonly changeRing: ChangeRing;
  readonly recentVersions: RecentVersions;
  /** See `ExpiryHints`. */
  readonly expiryHints: { recordGrowth(hintCount: number): void };
  /** See `RemovalTrimmer`. */
  readonly removalKeeper: { trim(shard: ShardState): void };
  readonly onDropped: (shard: ShardState, bucketId: BucketId) => void;
};

export class KeyWriter {
  readonly orderedWriter: OrderedWriter;

  constructor(private readonly deps: KeyWriterDeps) {
    this.orderedWriter = new OrderedWriter(deps, this);
  }

  /**
   * Returns the new revision. `previous` is the old value if it was looked up, since memory may not know the key.
   * `revisionField`, if given, is stored in place of the revision.
   */
  put(
    shard: ShardState,
    target: KeyTarget,
    expiresAtMs: number,
    value: Buffer,
    previous?: KnownOldValue,
    revisionField?: number,
  ): number {
    const { values, pipeline, reader, buckets, changeRing } = this.deps;
    const { bucketId, key } = target;
    if (isOrderedKey(key))
      return this.orderedWriter.put(shard, target, expiresAtMs, value, previous as StoredValue | undefined);
    const valueRef = values.find(bucketId, key);
    const isInMemory = valueRef !== 0 && !values.isDeleted(valueRef);
    const oldExpiresAtMs = isInMemory ? values.expiresAtMs(valueRef) : (previous?.expiresAtMs ?? 0);
    const isAdded = !isInMemory && previous === undefined;
    const versions = encodeHistory(shard, target, KeyChange.Put, value.length, previous as StoredValue | undefined);
    const revision = ++shard.revision;
    const pending = pipeline.pendingWritesOf(shard);
    const { hasChecksums } = shard;
    const { values: pendingValues } = pending;
    const oldBytes = previous && storedBytesOf(previous);
    const storedRevision = revisionField ?? revision;
    values.put(
      pendingValues,
      valueRef,
      bucketId,
      key,
      storedRevision,
      expiresAtMs,
      value,
      isAdded,
      hasChecksums,
      versions,
      oldBytes,
    );
    buckets.onWritten(bucketId);
    if (isAdded) pipeline.recordAddedKey(bucketId, key);
    if (oldExpiresAtMs > removedAtMs && oldExpiresAtMs !== expiresAtMs)
      this.removeExpiryHint(shard, target, oldExpiresAtMs);
    if (expiresAtMs > 0) this.addExpiryHint(shard, target, expiresAtMs);
    reader.invalidateReads(bucketId, key);
    if (shard.leases.keyCount > 0) shard.leases.detach(pending, bucketId, key);
    changeRing.append(shard, KeyChange.Put, bucketId, key, value, expiresAtMs);
    if (shard.hasIndexOf(bucketId))
      this.updateIndexes(shard, target, previous as StoredValue | undefined, { value, expiresAtMs });
    return revision;
  }

  /** A put that attaches the key to a lease. */
  putLeased(
    shard: ShardState,
    command: LogCommand,
    lease: ShardLease,
    expiresAtMs: number,
    previous?: StoredValue,
  ): number {
    const revision = isOrderedKey(command.key)
      ? this.orderedWriter.put(shard, command, expiresAtMs, command.value, previous, true)
      : this.put(shard, command, expiresAtMs, command.value, previous);
    this.deps.changeRing.markLeased(shard);
    this.attachToLease(shard, lease, command, revision);
    return revision;
  }

  /**
   * Stores a key's record with these versions, and notifies no watcher. `expiresAtMs` is its expiry time, or `removedAtMs`.
   * `previous` may be unknown only for a key from a backup.
   */
  storeRecord(
    shard: ShardState,
    target: KeyTarget,
    previous: StoredValue | undefined,
    newVersions: VersionList,
    expiresAtMs: number,
  ): void {
    const { values, pipeline, reader, buckets } = this.deps;
    const { bucketId, key } = target;
    const [{ revision, value, writtenAtMs }] = newVersions;
    const valueRef = values.find(bucketId, key);
    const isAdded = previous === undefined && (valueRef === 0 || values.isDeleted(valueRef));
    const pending = pipeline.pendingWritesOf(shard);
    const { values: pendingValues } = pending;
    const [versions, oldBytes] = [encodeVersionList(newVersions), previous && storedBytesOf(previous)];
    values.put(
      pendingValues,
      valueRef,
      bucketId,
      key,
      revision,
      expiresAtMs,
      value,
      isAdded,
      shard.hasChecksums,
      versions,
      oldBytes,
    );
    buckets.onWritten(bucketId);
    if (isAdded) pipeline.recordAddedKey(bucketId, key);
    reader.invalidateReads(bucketId, key);
    // Only older versions were dropped.
    if (previous?.revision === revision) return;
    if (previous !== undefined && previous.expiresAtMs > shard.timeMs)
      this.removeExpiryHint(shard, target, previous.expiresAtMs);
    if (expiresAtMs > 0) this.addExpiryHint(shard, target, expiresAtMs === removedAtMs ? writtenAtMs : expiresAtMs);
    if (shard.leases.keyCount > 0) shard.leases.detach(pending, bucketId, key);
    if (!shard.hasIndexOf(bucketId)) return;
    this.updateIndexes(shard, target, previous, expiresAtMs === removedAtMs ? undefined : { value, expiresAtMs });
  }

  /** Deletes an existing key whose value is `previous`, and returns the revision of the deletion. */
  remove(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    if (isOrderedKey(target.key))
      return this.orderedWriter.writeMarker(shard, target, previous, KeyChange.Delete, Mark.Plain);
    const revision = this.recordRemoval(shard, target, KeyChange.Delete);
    this.removeValue(shard, target, revision, KeyChange.Delete, previous, previous);
    return revision;
  }

  /** Like `remove`, but also drops the key's history. */
  purge(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    if (isOrderedKey(target.key))
      return this.orderedWriter.writeMarker(shard, target, previous, KeyChange.Delete, Mark.Transient);
    const revision = this.recordRemoval(shard, target, KeyChange.Delete);
    this.removeValue(shard, target, revision, KeyChange.Delete, previous, undefined);
    return revision;
  }

  /** Updates the secondary indexes for a key that changes from `previous` to `after`. Undefined means no value. */
  private updateIndexes(
    shard: ShardState,
    { bucketId, key }: KeyTarget,
    previous: StoredValue | undefined,
    newValue: IndexableValue | undefined,
  ): void {
    const { indexChanges } = this.deps.pipeline.pendingWritesOf(shard);
    shard.indexes?.updateEntries(indexChanges, bucketId, key, indexableValueOf(previous), newValue);
  }

  /** Removes an expired key. Returns the revision of the expiry, or 0 if none is assigned, as at old feature levels. */
  expire(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    if (isOrderedKey(target.key)) return this.orderedWriter.expire(shard, target, previous);
    if (isRemoved(previous)) {
      this.expireVersions(shard, target, previous);
      return 0;
    }
    const revision = supports(shard.featureLevel, 'removalRecords')
      ? this.recordRemoval(shard, target, KeyChange.Expire)
      : 0;
    this.removeValue(shard, target, revision, KeyChange.Expire, previous, previous);
    return revision;
  }

  /**
   * Removes a key's value, and leaves only its history, if any. `historyValue` is the old value if it becomes part of the
   * history.
   */
  private removeValue(
    shard: ShardState,
    target: KeyTarget,
    revision: number,
    kind: KeyChange,
    previous: StoredValue,
    historyValue: StoredValue | undefined,
  ): void {
    this.releaseDerived(shard, target, previous);
    const versions = encodeHistory(shard, target, kind, 0, historyValue);
    if (versions.length === 0) {
      this.deleteRecord(shard, target);
      return;
    }
    const { values, pipeline, reader } = this.deps;
    const { bucketId, key } = target;
    const { values: pendingValues } = pipeline.pendingWritesOf(shard);
    const valueRef = values.find(bucketId, key);
    const { hasChecksums } = shard;
    values.put(
      pendingValues,
      valueRef,
      bucketId,
      key,
      revision,
      removedAtMs,
      emptyBytes,
      false,
      hasChecksums,
      versions,
    );
    reader.invalidateReads(bucketId, key);
    // The expiry hint for the remaining history is due at once. Only the leader knows how long history is kept, and it
    // supplies that TTL when it finds the hint.
    this.addExpiryHint(shard, target, shard.timeMs);
  }

  /** Removes what derives from a value that is going away. */
  private releaseDerived(shard: ShardState, target: KeyTarget, previous: StoredValue): void {
    if (shard.hasIndexOf(target.bucketId)) this.updateIndexes(shard, target, previous, undefined);
    if (shard.leases.keyCount > 0)
      shard.leases.detach(this.deps.pipeline.pendingWritesOf(shard), target.bucketId, target.key);
    // An expiry hint that is already due is removed by the leader's `Reclaim` command instead.
    if (previous.expiresAtMs > shard.timeMs) this.removeExpiryHint(shard, target, previous.expiresAtMs);
  }

  /** Deletes a key's record with all its versions, and notifies no watcher. */
  eraseRecord(shard: ShardState, target: KeyTarget, previous: StoredValue): void {
    this.releaseDerived(shard, target, previous);
    this.dropHistory(shard, target);
  }

  /** Expires the history of a key that was removed earlier. Watchers are not notified again. */
  private expireVersions(shard: ShardState, target: KeyTarget, removedValue: StoredValue): void {
    const expiresAtMs = historyExpiryMs(removedValue, target);
    if (expiresAtMs <= shard.timeMs) this.dropHistory(shard, target);
    else if (Number.isFinite(expiresAtMs)) this.addExpiryHint(shard, target, expiresAtMs);
  }

  /**
   * Watchers already know that the key is gone. But an earlier backup has its history, so an incremental backup needs a
   * record of the drop.
   */
  private dropHistory(shard: ShardState, target: KeyTarget): void {
    this.deleteRecord(shard, target);
    if (!supports(shard.featureLevel, 'incrementalBackups')) return;
    const record = encodeRemoval(KeyChange.Expire, shard.timeMs, target.bucketId, target.key);
    this.putRemoval(shard, droppedHistoryKey(shard.shardId, shard.revision, target.bucketId, target.key), record);
  }

  private putRemoval(shard: ShardState, key: Buffer, record: Buffer): void {
    this.deps.pipeline.pendingWritesOf(shard).put(key, record);
    if (shard.removals.add(key.length + record.length)) this.deps.removalKeeper.trim(shard);
  }

  private recordRemoval(shard: ShardState, target: KeyTarget, kind: KeyChange): number {
    const { bucketId, key } = target;
    const revision = this.publishRemoval(shard, target, kind);
    if (!supports(shard.featureLevel, 'removalRecords')) return revision;
    this.putRemoval(shard, removalKey(shard.shardId, revision), encodeRemoval(kind, shard.timeMs, bucketId, key));
    return revision;
  }

  /** Starts keeping a removal record for every removal. */
  beginRemovalRecords(shard: ShardState): void {
    shard.removalsFrom = shard.revision;
    this.deps.pipeline.pendingWritesOf(shard).put(removalKey(shard.shardId, 0), encodeRemovalsFrom(shard.revision));
  }

  /** Allocates a revision, records the removal for watchers, and returns the revision. */
  publishRemoval(shard: ShardState, { bucketId, key }: KeyTarget, kind: KeyChange): number {
    const revision = ++shard.revision;
    this.deps.changeRing.append(shard, kind, bucketId, key, undefined, 0);
    return revision;
  }

  /** Deletes the key's record without notifying watchers. */
  deleteRecord(shard: ShardState, { bucketId, key }: KeyTarget): void {
    const { values, pipeline, reader } = this.deps;
    values.delete(pipeline.pendingWritesOf(shard).values, values.find(bucketId, key), bucketId, key);
    reader.invalidateReads(bucketId, key);
  }

  addExpiryHint(shard: ShardState, target: KeyTarget, expiresAtMs: number): void {
    const pending = this.deps.pipeline.pendingWritesOf(shard);
    pending.put(expiryKey(expiresAtMs, dataKeyOf(target)), placeholderValue);
    if (isOrderedKey(target.key)) pending.firstOrderedHintMs = Math.min(pending.firstOrderedHintMs, expiresAtMs);
    this.deps.expiryHints.recordGrowth(1);
  }

  /** Deletes the hint that the key expires at this time. */
  removeExpiryHint(shard: ShardState, target: KeyTarget, expiresAtMs: number): void {
    if (expiresAtMs === 0) return;
    this.deps.pipeline.pendingWritesOf(shard).delete(expiryKey(expiresAtMs, dataKeyOf(target)));
    this.deps.expiryHints.recordGrowth(-1);
  }

  /**
   * Returns the revision of the grant, which identifies the lease. The revision belongs to no key, so watchers see no
   * event.
   */
  grantLease(shard: ShardState, bucketId: BucketId, name: Buffer, ttlMs: number): number {
    const revision = this.publishRemoval(shard, { bucketId: systemBucketId, key: emptyBytes }, KeyChange.Delete);
    const isLegacy = !supports(shard.featureLevel, 'leaseRecords');
    shard.leases.grant(this.deps.pipeline.pendingWritesOf(shard), { bucketId, name, revision, ttlMs, isLegacy });
    return revision;
  }

  endLease(shard: ShardState, lease: ShardLease): void {
    shard.leases.end(this.deps.pipeline.pendingWritesOf(shard), lease);
  }

  /** Attaches a key, which was just written with this revision, to the lease. */
  attachToLease(shard: ShardState, lease: ShardLease, { bucketId, key }: KeyTarget, revision: number): void {
    const isLegacy = !supports(shard.featureLevel, 'leaseRecords');
    shard.leases.attach(this.deps.pipeline.pendingWritesOf(shard), lease, { bucketId, key, revision, isLegacy });
  }

  /** Replaces the key's lease attachment, if any, with a record in the format of the shard's feature level. */
  reattach(shard: ShardState, lease: ShardLease, target: KeyTarget, revision: number): void {
    shard.leases.detach(this.deps.pipeline.pendingWritesOf(shard), target.bucketId, target.key);
    this.attachToLease(shard, lease, target, revision);
  }

  markLeaseMigrated(shard: ShardState, lease: ShardLease): void {
    shard.leases.markMigrated(this.deps.pipeline.pendingWritesOf(shard), lease);
  }

  /**
   * Clears a key's expiry time. The key keeps its revision, which is its position in a lock's queue, so watchers are
   * not notified.
   */
  removeExpiry(shard: ShardState, target: KeyTarget, storedValue: StoredValue): void {
    const { values, pipeline, reader } = this.deps;
    const { bucketId, key } = target;
    const [value, versions] = [Buffer.from(valueIn(storedValue)), Buffer.from(versionsIn(storedValue))];
    if (shard.hasIndexOf(bucketId)) this.updateIndexes(shard, target, storedValue, { value, expiresAtMs: 0 });
    const { values: pendingValues } = pipeline.pendingWritesOf(shard);
    const valueRef = values.find(bucketId, key);
    values.put(
      pendingValues,
      valueRef,
      bucketId,
      key,
      storedValue.revision,
      0,
      value,
      false,
      shard.hasChecksums,
      versions,
    );
    this.removeExpiryHint(shard, target, storedValue.expiresAtMs);
    reader.invalidateReads(bucketId, key);
  }

  /** Remembers that a backup has the shard's current state. */
  recordCut(shard: ShardState, { cut, over: obsoleteCuts }: Barrier): void {
    shard.cuts = shard.cuts.withCut({ name: cut, revision: shard.revision, timeMs: shard.timeMs }, obsoleteCuts);
    this.deps.pipeline.pendingWritesOf(shard).put(systemKey(shard.shardId, SystemKind.Cuts), shard.cuts.encode());
  }

  saveUniqueFields(shard: ShardState): void {
    const key = systemKey(shard.shardId, SystemKind.UniqueFields);
    this.deps.pipeline.pendingWritesOf(shard).put(key, shard.uniqueFields.encode());
  }

  /** Stores that the shard has just dropped the bucket, and drops or orphans its leases. */
  recordBucketDropped(shard: ShardState, bucketId: BucketId, keepsLeases = false): void {
    const key = systemKey(shard.shardId, SystemKind.DroppedBuckets);
    const pending = this.deps.pipeline.pendingWritesOf(shard);
    pending.put(key, encodeDroppedBuckets(shard.droppedBuckets, shard.featureLevel));
    if (keepsLeases) shard.leases.orphanBucket(pending, bucketId);
    else shard.leases.dropBucket(pending, bucketId);
    if (shard.uniqueFields.drop(bucketId)) this.saveUniqueFields(shard);
    this.deps.onDropped(shard, bucketId);
  }
}
