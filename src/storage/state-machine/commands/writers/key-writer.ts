/**
 * What the effects of commands write through. It chooses the writer for a key's bucket, and itself writes the shard's
 * leases, backup cuts, unique indexes and dropped buckets.
 */

import { type BucketId, emptyBytes, isOrderedKey, systemBucketId } from '../../../../base/index.js';
import { type Barrier, KeyChange } from '../../../../protocol/wire/index.js';
import { followsRule } from '../../formats/entry-rules.js';
import type { ShardLease } from '../../leases/lease-records.js';
import { SystemKind, systemKey } from '../../records/keys.js';
import type { StoredValue } from '../../records/stored-values.js';
import { encodeDroppedBuckets } from '../../shards/shard-records.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { BucketWriter, KeyTarget } from './bucket-writer.js';
import { OrderedWriter, type OrderedWriterDeps } from './ordered-writer.js';
import { RecordWriter, type RecordWriterDeps } from './record-writer.js';
import { ShardedWriter } from './sharded-writer.js';

type KeyWriterDeps = RecordWriterDeps &
  OrderedWriterDeps & { readonly onDropped: (shard: ShardState, bucketId: BucketId) => void };

export class KeyWriter {
  readonly records: RecordWriter;
  readonly shardedWriter: ShardedWriter;
  readonly orderedWriter: OrderedWriter;

  constructor(private readonly deps: KeyWriterDeps) {
    this.records = new RecordWriter(deps);
    this.shardedWriter = new ShardedWriter(deps, this.records);
    this.orderedWriter = new OrderedWriter(deps, this.records);
  }

  /** Hot path. `layoutOf` makes the same choice for everything but writes. */
  writerOf(key: Buffer): BucketWriter {
    return isOrderedKey(key) ? this.orderedWriter : this.shardedWriter;
  }

  /** A put that attaches the key to a lease. */
  putLeased(
    shard: ShardState,
    target: KeyTarget,
    lease: ShardLease,
    expiresAtMs: number,
    value: Buffer,
    previous?: StoredValue,
  ): number {
    const revision = this.writerOf(target.key).putLeased(shard, target, expiresAtMs, value, previous);
    this.deps.changeRing.markLeased(shard);
    this.attachToLease(shard, lease, target, revision);
    return revision;
  }

  /**
   * Returns the revision of the grant, which identifies the lease. The revision belongs to no key, so watchers see no
   * event.
   */
  grantLease(shard: ShardState, bucketId: BucketId, name: Buffer, ttlMs: number): number {
    const revision = this.records.publishRemoval(
      shard,
      { bucketId: systemBucketId, key: emptyBytes },
      KeyChange.Delete,
    );
    const isUnmigrated = !followsRule(shard.featureLevel, 'leaseRecords');
    shard.leases.grant(this.deps.pipeline.pendingWritesOf(shard), { bucketId, name, revision, ttlMs, isUnmigrated });
    return revision;
  }

  endLease(shard: ShardState, lease: ShardLease): void {
    shard.leases.end(this.deps.pipeline.pendingWritesOf(shard), lease);
  }

  /** Attaches a key, which was just written with this revision, to the lease. */
  private attachToLease(shard: ShardState, lease: ShardLease, { bucketId, key }: KeyTarget, revision: number): void {
    const isUnmigrated = !followsRule(shard.featureLevel, 'leaseRecords');
    shard.leases.attach(this.deps.pipeline.pendingWritesOf(shard), lease, { bucketId, key, revision, isUnmigrated });
  }

  /** Replaces the key's lease attachment, if any, with a record in the format of the shard's feature level. */
  reattach(shard: ShardState, lease: ShardLease, target: KeyTarget, revision: number): void {
    shard.leases.detach(this.deps.pipeline.pendingWritesOf(shard), target.bucketId, target.key);
    this.attachToLease(shard, lease, target, revision);
  }

  markLeaseMigrated(shard: ShardState, lease: ShardLease): void {
    shard.leases.markMigrated(this.deps.pipeline.pendingWritesOf(shard), lease);
  }

  /** Remembers that a backup has the shard's current state. */
  recordBackupCut(shard: ShardState, { cut, over: obsoleteCuts }: Barrier): void {
    shard.backupCuts = shard.backupCuts.withCut(
      { name: cut, revision: shard.revision, timeMs: shard.timeMs },
      obsoleteCuts,
    );
    this.deps.pipeline.pendingWritesOf(shard).put(systemKey(shard.shardId, SystemKind.Cuts), shard.backupCuts.encode());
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
