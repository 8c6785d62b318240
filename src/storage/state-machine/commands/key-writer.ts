/**
 * Applies key changes to a shard. It writes the value to the value table, from which it reaches the engine, and updates
 * what derives from it: indexes, expiry hints, leases and the change ring. Hot path: a put allocates nothing but its
 * bytes. `OrderedWriter` decides what a change of a key in an ordered bucket writes.
 */

import { type BucketId, emptyBytes, isOrderedKey, supports, systemBucketId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Barrier, type Command, KeyChange, Mark } from '../../../protocol/wire/index.js';
import type { ChangeRing } from '../changes/change-ring.js';
import { encodeRemoval, encodeRemovalsFrom, forgottenKey, removalKey } from '../changes/removals.js';
import { type Held, heldIn } from '../indexes/field-entries.js';
import type { Lease } from '../leases/lease-records.js';
import type { RecentVersions } from '../ordered/recent-versions.js';
import { dataKey, expiryKey, indexValue, SystemKind, systemKey } from '../records/keys.js';
import type { VersionList } from '../records/ordered-versions.js';
import { type StoredValue, storedBytesOf, valueIn, versionsIn } from '../records/stored-values.js';
import { isRemoved, removedAtMs, versionsBehind } from '../records/versions.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import { encodeDroppedBuckets } from '../shards/shard-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import type { ValueTable } from '../values/value-table.js';
import { type HistorySettings, versionsEndMs, versionsWith } from './kept-versions.js';
import { OrderedWriter } from './ordered-writer.js';

/** An existing key's old value as read from the engine. It is complete if the bucket keeps history. */
type Known = Pick<StoredValue, 'expiresAtMs'> & Partial<StoredValue>;

/** The key of a command, and its history settings. */
type KeyOf = Pick<Command, 'bucketId' | 'key'> & HistorySettings;

const dataKeyOf = ({ bucketId, key }: KeyOf): Buffer => dataKey(bucketId, ringHash(key), key);

export type KeyWriterParts = {
  readonly pipeline: WritePipeline;
  readonly values: ValueTable;
  readonly reader: Reader;
  readonly buckets: HeldBuckets;
  readonly changes: ChangeRing;
  readonly recent: RecentVersions;
  /** See `ExpiryHints`. */
  readonly hints: { noteGrowth(hints: number): void };
  /** See `RemovalKeeper`. */
  readonly removals: { trim(shard: ShardState): void };
  readonly onDropped: (shard: ShardState, bucketId: BucketId) => void;
};

export class KeyWriter {
  readonly ordered: OrderedWriter;

  constructor(private readonly parts: KeyWriterParts) {
    this.ordered = new OrderedWriter(parts, this);
  }

  /**
   * Returns the new revision. `before` is the old value if it was looked up, since memory may not know the key.
   * `field`, if given, is stored in place of the revision.
   */
  put(shard: ShardState, of: KeyOf, expiresAtMs: number, value: Buffer, before?: Known, field?: number): number {
    const { values, pipeline, reader, buckets, changes } = this.parts;
    const { bucketId, key } = of;
    if (isOrderedKey(key)) return this.ordered.put(shard, of, expiresAtMs, value, before as StoredValue | undefined);
    const reference = values.find(bucketId, key);
    const isKnown = reference !== 0 && !values.isDeleted(reference);
    const expiredAtMs = isKnown ? values.expiresAtMs(reference) : (before?.expiresAtMs ?? 0);
    const isAdded = !isKnown && before === undefined;
    const versions = versionsWith(shard, of, KeyChange.Put, value.length, before as StoredValue | undefined);
    const revision = ++shard.revision;
    const pending = pipeline.pendingOf(shard);
    const { hasChecksums } = shard;
    const { values: into } = pending;
    const oldBytes = before && storedBytesOf(before);
    const stored = field ?? revision;
    values.put(into, reference, bucketId, key, stored, expiresAtMs, value, isAdded, hasChecksums, versions, oldBytes);
    buckets.noteWritten(bucketId);
    if (isAdded) pipeline.noteAdded(bucketId, key);
    if (expiredAtMs > removedAtMs && expiredAtMs !== expiresAtMs) this.removeHint(shard, of, expiredAtMs);
    if (expiresAtMs > 0) this.addHint(shard, of, expiresAtMs);
    reader.noteMutation(bucketId, key);
    if (shard.leases.keyCount > 0) shard.leases.detach(pending, bucketId, key);
    changes.note(shard, KeyChange.Put, bucketId, key, value, expiresAtMs);
    if (shard.hasIndexOf(bucketId)) this.index(shard, of, before as StoredValue | undefined, { value, expiresAtMs });
    return revision;
  }

  /** A put that attaches the key to a lease. */
  putLeased(shard: ShardState, command: Command, lease: Lease, expiresAtMs: number, before?: StoredValue): number {
    const revision = isOrderedKey(command.key)
      ? this.ordered.put(shard, command, expiresAtMs, command.value, before, true)
      : this.put(shard, command, expiresAtMs, command.value, before);
    this.parts.changes.noteLeased(shard);
    this.hang(shard, lease, command, revision);
    return revision;
  }

  /**
   * Stores a key's record with these versions, and notifies no watcher. `endMs` is its expiry time, or `removedAtMs`.
   * `before` may be unknown only for a key from a backup.
   */
  store(shard: ShardState, of: KeyOf, before: StoredValue | undefined, after: VersionList, endMs: number): void {
    const { values, pipeline, reader, buckets } = this.parts;
    const { bucketId, key } = of;
    const [{ revision, value, writtenAtMs }] = after;
    const reference = values.find(bucketId, key);
    const isAdded = before === undefined && (reference === 0 || values.isDeleted(reference));
    const pending = pipeline.pendingOf(shard);
    const { values: into } = pending;
    const [versions, oldBytes] = [versionsBehind(after), before && storedBytesOf(before)];
    values.put(into, reference, bucketId, key, revision, endMs, value, isAdded, shard.hasChecksums, versions, oldBytes);
    buckets.noteWritten(bucketId);
    if (isAdded) pipeline.noteAdded(bucketId, key);
    reader.noteMutation(bucketId, key);
    // Only older versions were dropped.
    if (before?.revision === revision) return;
    if (before !== undefined && before.expiresAtMs > shard.timeMs) this.removeHint(shard, of, before.expiresAtMs);
    if (endMs > 0) this.addHint(shard, of, endMs === removedAtMs ? writtenAtMs : endMs);
    if (shard.leases.keyCount > 0) shard.leases.detach(pending, bucketId, key);
    if (!shard.hasIndexOf(bucketId)) return;
    this.index(shard, of, before, endMs === removedAtMs ? undefined : { value, expiresAtMs: endMs });
  }

  /** Deletes an existing key whose value is `before`, and returns the revision of the deletion. */
  remove(shard: ShardState, of: KeyOf, before: StoredValue): number {
    if (isOrderedKey(of.key)) return this.ordered.mark(shard, of, before, KeyChange.Delete, Mark.Plain);
    const revision = this.noteRemoval(shard, of, KeyChange.Delete);
    this.end(shard, of, revision, KeyChange.Delete, before, before);
    return revision;
  }

  /** Like `remove`, but also drops the key's history. */
  purge(shard: ShardState, of: KeyOf, before: StoredValue): number {
    if (isOrderedKey(of.key)) return this.ordered.mark(shard, of, before, KeyChange.Delete, Mark.Transient);
    const revision = this.noteRemoval(shard, of, KeyChange.Delete);
    this.end(shard, of, revision, KeyChange.Delete, before, undefined);
    return revision;
  }

  /** Updates the secondary indexes for a key that changes from `before` to `after`. Undefined means no value. */
  private index(
    shard: ShardState,
    { bucketId, key }: KeyOf,
    before: StoredValue | undefined,
    after: Held | undefined,
  ): void {
    const { indexChanges } = this.parts.pipeline.pendingOf(shard);
    shard.indexes?.note(indexChanges, bucketId, key, heldIn(before), after);
  }

  /** Removes an expired key. Returns the revision of the expiry, or 0 if none is assigned, as at old feature levels. */
  expire(shard: ShardState, of: KeyOf, before: StoredValue): number {
    if (isOrderedKey(of.key)) return this.ordered.expire(shard, of, before);
    if (isRemoved(before)) {
      this.expireVersions(shard, of, before);
      return 0;
    }
    const revision = supports(shard.featureLevel, 'removalRecords') ? this.noteRemoval(shard, of, KeyChange.Expire) : 0;
    this.end(shard, of, revision, KeyChange.Expire, before, before);
    return revision;
  }

  /**
   * Removes a key's value, and leaves only its history, if any. `kept` is the old value if it becomes part of the
   * history.
   */
  private end(
    shard: ShardState,
    of: KeyOf,
    revision: number,
    kind: KeyChange,
    before: StoredValue,
    kept: StoredValue | undefined,
  ): void {
    this.release(shard, of, before);
    const versions = versionsWith(shard, of, kind, 0, kept);
    if (versions.length === 0) {
      this.forget(shard, of);
      return;
    }
    const { values, pipeline, reader } = this.parts;
    const { bucketId, key } = of;
    const { values: gathered } = pipeline.pendingOf(shard);
    const reference = values.find(bucketId, key);
    const { hasChecksums } = shard;
    values.put(gathered, reference, bucketId, key, revision, removedAtMs, emptyBytes, false, hasChecksums, versions);
    reader.noteMutation(bucketId, key);
    // The expiry hint for the remaining history is due at once. Only the leader knows how long history is kept, and it
    // supplies that TTL when it finds the hint.
    this.addHint(shard, of, shard.timeMs);
  }

  /** Removes what derives from a value that is going away. */
  private release(shard: ShardState, of: KeyOf, before: StoredValue): void {
    if (shard.hasIndexOf(of.bucketId)) this.index(shard, of, before, undefined);
    if (shard.leases.keyCount > 0) shard.leases.detach(this.parts.pipeline.pendingOf(shard), of.bucketId, of.key);
    // An expiry hint that is already due is removed by the leader's `Reclaim` command instead.
    if (before.expiresAtMs > shard.timeMs) this.removeHint(shard, of, before.expiresAtMs);
  }

  /** Deletes a key's record with all its versions, and notifies no watcher. */
  erase(shard: ShardState, of: KeyOf, before: StoredValue): void {
    this.release(shard, of, before);
    this.forgetVersions(shard, of);
  }

  /** Expires the history of a key that was removed earlier. Watchers are not notified again. */
  private expireVersions(shard: ShardState, of: KeyOf, left: StoredValue): void {
    const endMs = versionsEndMs(left, of);
    if (endMs <= shard.timeMs) this.forgetVersions(shard, of);
    else if (Number.isFinite(endMs)) this.addHint(shard, of, endMs);
  }

  /**
   * Watchers already know that the key is gone. But an earlier backup has its history, so an incremental backup needs a
   * record of the drop.
   */
  private forgetVersions(shard: ShardState, of: KeyOf): void {
    this.forget(shard, of);
    if (!supports(shard.featureLevel, 'incrementalBackups')) return;
    const record = encodeRemoval(KeyChange.Expire, shard.timeMs, of.bucketId, of.key);
    this.putRemoval(shard, forgottenKey(shard.shardId, shard.revision, of.bucketId, of.key), record);
  }

  private putRemoval(shard: ShardState, key: Buffer, record: Buffer): void {
    this.parts.pipeline.pendingOf(shard).put(key, record);
    if (shard.removals.add(key.length + record.length)) this.parts.removals.trim(shard);
  }

  private noteRemoval(shard: ShardState, of: KeyOf, kind: KeyChange): number {
    const { bucketId, key } = of;
    const revision = this.noteGone(shard, of, kind);
    if (!supports(shard.featureLevel, 'removalRecords')) return revision;
    this.putRemoval(shard, removalKey(shard.shardId, revision), encodeRemoval(kind, shard.timeMs, bucketId, key));
    return revision;
  }

  /** Starts keeping a removal record for every removal. */
  beginRemovals(shard: ShardState): void {
    shard.removalsFrom = shard.revision;
    this.parts.pipeline.pendingOf(shard).put(removalKey(shard.shardId, 0), encodeRemovalsFrom(shard.revision));
  }

  /** Allocates a revision, records the removal for watchers, and returns the revision. */
  noteGone(shard: ShardState, { bucketId, key }: KeyOf, kind: KeyChange): number {
    const revision = ++shard.revision;
    this.parts.changes.note(shard, kind, bucketId, key, undefined, 0);
    return revision;
  }

  /** Deletes the key's record without notifying watchers. */
  forget(shard: ShardState, { bucketId, key }: KeyOf): void {
    const { values, pipeline, reader } = this.parts;
    values.delete(pipeline.pendingOf(shard).values, values.find(bucketId, key), bucketId, key);
    reader.noteMutation(bucketId, key);
  }

  addHint(shard: ShardState, of: KeyOf, expiresAtMs: number): void {
    const pending = this.parts.pipeline.pendingOf(shard);
    pending.put(expiryKey(expiresAtMs, dataKeyOf(of)), indexValue);
    if (isOrderedKey(of.key)) pending.firstOrderedHintMs = Math.min(pending.firstOrderedHintMs, expiresAtMs);
    this.parts.hints.noteGrowth(1);
  }

  /** Deletes the hint that the key expires at this time. */
  removeHint(shard: ShardState, of: KeyOf, expiresAtMs: number): void {
    if (expiresAtMs === 0) return;
    this.parts.pipeline.pendingOf(shard).delete(expiryKey(expiresAtMs, dataKeyOf(of)));
    this.parts.hints.noteGrowth(-1);
  }

  /**
   * Returns the revision of the grant, which identifies the lease. The revision belongs to no key, so watchers see no
   * event.
   */
  grantLease(shard: ShardState, bucketId: BucketId, name: Buffer, ttlMs: number): number {
    const revision = this.noteGone(shard, { bucketId: systemBucketId, key: emptyBytes }, KeyChange.Delete);
    const isLegacy = !supports(shard.featureLevel, 'leaseRecords');
    shard.leases.grant(this.parts.pipeline.pendingOf(shard), { bucketId, name, revision, ttlMs, isLegacy });
    return revision;
  }

  endLease(shard: ShardState, lease: Lease): void {
    shard.leases.end(this.parts.pipeline.pendingOf(shard), lease);
  }

  /** Attaches a key, which was just written with this revision, to the lease. */
  hang(shard: ShardState, lease: Lease, { bucketId, key }: KeyOf, revision: number): void {
    const isLegacy = !supports(shard.featureLevel, 'leaseRecords');
    shard.leases.hang(this.parts.pipeline.pendingOf(shard), lease, { bucketId, key, revision, isLegacy });
  }

  /** Replaces the key's lease attachment, if any, with a record in the format of the shard's feature level. */
  reattach(shard: ShardState, lease: Lease, of: KeyOf, revision: number): void {
    shard.leases.detach(this.parts.pipeline.pendingOf(shard), of.bucketId, of.key);
    this.hang(shard, lease, of, revision);
  }

  noteMigrated(shard: ShardState, lease: Lease): void {
    shard.leases.noteMigrated(this.parts.pipeline.pendingOf(shard), lease);
  }

  /**
   * Clears a key's expiry time. The key keeps its revision, which is its position in a lock's queue, so watchers are
   * not notified.
   */
  removeExpiry(shard: ShardState, of: KeyOf, held: StoredValue): void {
    const { values, pipeline, reader } = this.parts;
    const { bucketId, key } = of;
    const [value, versions] = [Buffer.from(valueIn(held)), Buffer.from(versionsIn(held))];
    if (shard.hasIndexOf(bucketId)) this.index(shard, of, held, { value, expiresAtMs: 0 });
    const { values: gathered } = pipeline.pendingOf(shard);
    const reference = values.find(bucketId, key);
    values.put(gathered, reference, bucketId, key, held.revision, 0, value, false, shard.hasChecksums, versions);
    this.removeHint(shard, of, held.expiresAtMs);
    reader.noteMutation(bucketId, key);
  }

  /** Remembers that a backup has the shard's current state. */
  noteCut(shard: ShardState, { cut, over }: Barrier): void {
    shard.cuts = shard.cuts.with({ name: cut, revision: shard.revision, timeMs: shard.timeMs }, over);
    this.parts.pipeline.pendingOf(shard).put(systemKey(shard.shardId, SystemKind.Cuts), shard.cuts.encode());
  }

  noteUniqueFields(shard: ShardState): void {
    const key = systemKey(shard.shardId, SystemKind.UniqueFields);
    this.parts.pipeline.pendingOf(shard).put(key, shard.uniqueFields.encode());
  }

  /** Stores that the shard has just dropped the bucket, and drops or orphans its leases. */
  noteDropped(shard: ShardState, bucketId: BucketId, keepsLeases = false): void {
    const key = systemKey(shard.shardId, SystemKind.DroppedBuckets);
    const pending = this.parts.pipeline.pendingOf(shard);
    pending.put(key, encodeDroppedBuckets(shard.droppedBuckets, shard.featureLevel));
    if (keepsLeases) shard.leases.orphanBucket(pending, bucketId);
    else shard.leases.dropBucket(pending, bucketId);
    if (shard.uniqueFields.drop(bucketId)) this.noteUniqueFields(shard);
    this.parts.onDropped(shard, bucketId);
  }
}
