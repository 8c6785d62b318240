/**
 * Writes a key's record to the value table, from which it reaches the engine, and updates what derives from it: indexes,
 * expiry hints, lease attachments, removal records and the change ring. A `BucketWriter` decides what the record holds.
 */

import { supports } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import { KeyChange, type Version } from '../../../../protocol/wire/index.js';
import type { ChangeRing } from '../../changes/change-ring.js';
import { droppedHistoryKey, encodeRemoval, encodeRemovalsFrom, removalKey } from '../../changes/removals.js';
import { followsRule } from '../../formats/entry-rules.js';
import { type IndexableValue, indexableValueOf } from '../../indexes/field-entries.js';
import { layoutOf } from '../../records/bucket-layouts.js';
import { dataKey, expiryHintKey, placeholderValue } from '../../records/keys.js';
import { type VersionList, withoutGap } from '../../records/ordered-versions.js';
import { encodedHistoryIn, hasOwnTtl, type StoredValue, storedBytesOf, valueIn } from '../../records/stored-values.js';
import { encodeVersionList, removedKeyExpiryMs } from '../../records/versions.js';
import type { LocalBuckets } from '../../shards/local-buckets.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { WritePipeline } from '../../shards/write-pipeline.js';
import type { ValueReader } from '../../values/value-reader.js';
import type { ValueTable } from '../../values/value-table.js';
import type { KeyTarget } from './bucket-writer.js';

const dataKeyOf = ({ bucketId, key }: KeyTarget): Buffer => dataKey(bucketId, ringHash(key), key);

export type RecordWriterDeps = {
  readonly pipeline: WritePipeline;
  readonly values: ValueTable;
  readonly reader: ValueReader;
  readonly buckets: LocalBuckets;
  readonly changeRing: ChangeRing;
  /** See `ExpiryHints`. */
  readonly expiryHints: { recordGrowth(hintCount: number): void };
  /** See `RemovalTrimmer`. */
  readonly removalTrimmer: { scheduleTrim(shard: ShardState): void };
};

export class RecordWriter {
  constructor(private readonly deps: RecordWriterDeps) {}

  /**
   * Stores a key's record with these versions, and notifies no watcher. `expiresAtMs` is its expiry time, or `removedKeyExpiryMs`.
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
    const storableVersions = supports(shard.featureLevel, 'historyGaps')
      ? newVersions
      : (newVersions.map(withoutGap) as [Version, ...Version[]]);
    const [versions, oldBytes] = [encodeVersionList(storableVersions), previous && storedBytesOf(previous)];
    // Only older versions were dropped.
    const isSameValue = previous?.revision === revision;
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
      isSameValue ? hasOwnTtl(previous) : target.hasOwnTtl,
    );
    buckets.onWritten(bucketId);
    if (isAdded) pipeline.recordAddedKey(bucketId, key);
    reader.invalidateReads(bucketId, key);
    if (isSameValue) return;
    if (previous !== undefined && previous.expiresAtMs > shard.timeMs)
      this.removeExpiryHint(shard, target, previous.expiresAtMs);
    if (expiresAtMs > 0)
      this.addExpiryHint(shard, target, expiresAtMs === removedKeyExpiryMs ? writtenAtMs : expiresAtMs);
    if (shard.leases.keyCount > 0) shard.leases.onRewritten(pending, target, revision);
    if (!shard.hasIndexOf(bucketId)) return;
    this.updateIndexes(
      shard,
      target,
      previous,
      expiresAtMs === removedKeyExpiryMs ? undefined : { value, expiresAtMs },
    );
  }

  /** Updates the secondary indexes for a key that changes from `previous` to `newValue`. Undefined means no value. */
  updateIndexes(
    shard: ShardState,
    { bucketId, key }: KeyTarget,
    previous: StoredValue | undefined,
    newValue: IndexableValue | undefined,
  ): void {
    const { indexChanges } = this.deps.pipeline.pendingWritesOf(shard);
    shard.indexes?.updateEntries(indexChanges, bucketId, key, indexableValueOf(previous), newValue);
  }

  /** Removes what derives from a value that is going away. */
  removeDerivedRecords(shard: ShardState, target: KeyTarget, previous: StoredValue): void {
    if (shard.hasIndexOf(target.bucketId)) this.updateIndexes(shard, target, previous, undefined);
    if (shard.leases.keyCount > 0)
      shard.leases.detach(this.deps.pipeline.pendingWritesOf(shard), target.bucketId, target.key);
    // An expiry hint that is already due is removed by the leader's `Reclaim` command instead.
    if (previous.expiresAtMs > shard.timeMs) this.removeExpiryHint(shard, target, previous.expiresAtMs);
  }

  /** Deletes a key's record with all its versions, and notifies no watcher. */
  eraseRecord(shard: ShardState, target: KeyTarget, previous: StoredValue): void {
    this.removeDerivedRecords(shard, target, previous);
    this.dropHistory(shard, target);
  }

  /**
   * Watchers already know that the key is gone. But an earlier backup has its history, so an incremental backup needs a
   * record of the drop.
   */
  dropHistory(shard: ShardState, target: KeyTarget): void {
    this.deleteRecord(shard, target);
    if (!followsRule(shard.featureLevel, 'incrementalBackups')) return;
    const record = encodeRemoval(KeyChange.Expire, shard.timeMs, target.bucketId, target.key);
    this.putRemovalRecord(shard, droppedHistoryKey(shard.shardId, shard.revision, target.bucketId, target.key), record);
  }

  private putRemovalRecord(shard: ShardState, key: Buffer, record: Buffer): void {
    this.deps.pipeline.pendingWritesOf(shard).put(key, record);
    if (shard.removals.add(key.length + record.length)) this.deps.removalTrimmer.scheduleTrim(shard);
  }

  /** Like `publishRemoval`, and also leaves a removal record. */
  recordRemoval(shard: ShardState, target: KeyTarget, kind: KeyChange): number {
    const { bucketId, key } = target;
    const revision = this.publishRemoval(shard, target, kind);
    if (!followsRule(shard.featureLevel, 'removalRecords')) return revision;
    this.putRemovalRecord(shard, removalKey(shard.shardId, revision), encodeRemoval(kind, shard.timeMs, bucketId, key));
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
    pending.put(expiryHintKey(expiresAtMs, dataKeyOf(target)), placeholderValue);
    if (layoutOf(target.key).hasMarkers)
      pending.earliestOrderedExpiryMs = Math.min(pending.earliestOrderedExpiryMs, expiresAtMs);
    this.deps.expiryHints.recordGrowth(1);
  }

  /** Deletes the hint that the key expires at this time. */
  removeExpiryHint(shard: ShardState, target: KeyTarget, expiresAtMs: number): void {
    if (expiresAtMs === 0) return;
    this.deps.pipeline.pendingWritesOf(shard).delete(expiryHintKey(expiresAtMs, dataKeyOf(target)));
    this.deps.expiryHints.recordGrowth(-1);
  }

  /**
   * Clears a key's expiry time. The key keeps its revision, which is its position in a lock's queue, so watchers are
   * not notified.
   */
  removeExpiry(shard: ShardState, target: KeyTarget, storedValue: StoredValue): void {
    const { values, pipeline, reader } = this.deps;
    const { bucketId, key } = target;
    const [value, versions] = [Buffer.from(valueIn(storedValue)), Buffer.from(encodedHistoryIn(storedValue))];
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
}
