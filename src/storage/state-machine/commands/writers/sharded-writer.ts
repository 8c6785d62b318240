/**
 * Applies the changes of keys in sharded buckets, whose revisions are the shard's. Hot path: a put allocates nothing but
 * its bytes.
 */

import { assert, emptyBytes } from '../../../../base/index.js';
import { KeyChange, withoutTraits } from '../../../../protocol/wire/index.js';
import { followsRule } from '../../formats/entry-rules.js';
import type { VersionList } from '../../records/ordered-versions.js';
import { type StoredValue, storedBytesOf } from '../../records/stored-values.js';
import { isRemoved, removedKeyExpiryMs } from '../../records/versions.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { BucketWriter, KeyTarget } from './bucket-writer.js';
import { encodeHistory, historyExpiryMs } from './key-history.js';
import type { RecordWriter, RecordWriterDeps } from './record-writer.js';

/** An existing key's old value as read from the engine. It is complete if the bucket keeps history. */
type KnownOldValue = Pick<StoredValue, 'expiresAtMs'> & Partial<StoredValue>;

export class ShardedWriter implements BucketWriter {
  constructor(
    private readonly deps: RecordWriterDeps,
    private readonly records: RecordWriter,
  ) {}

  /** `revisionField`, if given, is stored in place of the revision. */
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
    assert(!shard.hasDropped(bucketId), 'a dropped bucket must get no new value');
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
      target.hasOwnTtl,
    );
    buckets.onWritten(bucketId);
    if (isAdded) pipeline.recordAddedKey(bucketId, key);
    if (oldExpiresAtMs > removedKeyExpiryMs && oldExpiresAtMs !== expiresAtMs)
      this.records.removeExpiryHint(shard, target, oldExpiresAtMs);
    if (expiresAtMs > 0) this.records.addExpiryHint(shard, target, expiresAtMs);
    reader.invalidateReads(bucketId, key);
    if (shard.leases.keyCount > 0) shard.leases.onRewritten(pending, target, revision);
    changeRing.append(shard, KeyChange.Put, bucketId, key, value, expiresAtMs);
    if (target.keepsLease === true) changeRing.markLeased(shard);
    if (shard.hasIndexOf(bucketId))
      this.records.updateIndexes(shard, target, previous as StoredValue | undefined, { value, expiresAtMs });
    return revision;
  }

  putLeased(shard: ShardState, target: KeyTarget, expiresAtMs: number, value: Buffer, previous?: StoredValue): number {
    return this.put(shard, target, expiresAtMs, value, previous);
  }

  remove(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    const revision = this.records.recordRemoval(shard, target, KeyChange.Delete);
    this.removeValue(shard, target, revision, KeyChange.Delete, previous, previous);
    return revision;
  }

  purge(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    const revision = this.records.recordRemoval(shard, target, KeyChange.Delete);
    this.removeValue(shard, target, revision, KeyChange.Delete, previous, undefined);
    return revision;
  }

  expire(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    if (isRemoved(previous)) {
      this.expireVersions(shard, target, previous);
      return 0;
    }
    const revision = followsRule(shard.featureLevel, 'removalRecords')
      ? this.records.recordRemoval(shard, target, KeyChange.Expire)
      : 0;
    this.removeValue(shard, target, revision, KeyChange.Expire, previous, previous);
    return revision;
  }

  reclaim(shard: ShardState, target: KeyTarget, previous: StoredValue): number {
    return this.expire(shard, target, previous);
  }

  jumpRevision(shard: ShardState, _target: KeyTarget, floorRevision: number): void {
    if (floorRevision > shard.revision) shard.revision = floorRevision;
  }

  restore(
    shard: ShardState,
    target: KeyTarget,
    _previous: StoredValue | undefined,
    [newestVersion, ...olderVersions]: VersionList,
    expiresAtMs: number,
  ): void {
    const versions: VersionList = [withoutTraits(newestVersion), ...olderVersions.map(withoutTraits)];
    this.records.storeRecord(shard, target, undefined, versions, expiresAtMs);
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
    this.records.removeDerivedRecords(shard, target, previous);
    const versions = encodeHistory(shard, target, kind, 0, historyValue);
    if (versions.length === 0) {
      this.records.deleteRecord(shard, target);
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
      removedKeyExpiryMs,
      emptyBytes,
      false,
      hasChecksums,
      versions,
    );
    reader.invalidateReads(bucketId, key);
    // The expiry hint for the remaining history is due at once. Only the leader knows how long history is kept, and it
    // supplies that TTL when it finds the hint.
    this.records.addExpiryHint(shard, target, shard.timeMs);
  }

  /** Expires the history of a key that was removed earlier. Watchers are not notified again. */
  private expireVersions(shard: ShardState, target: KeyTarget, removedValue: StoredValue): void {
    const expiresAtMs = historyExpiryMs(removedValue, target);
    if (expiresAtMs <= shard.timeMs) this.records.dropHistory(shard, target);
    else if (Number.isFinite(expiresAtMs)) this.records.addExpiryHint(shard, target, expiresAtMs);
  }
}
