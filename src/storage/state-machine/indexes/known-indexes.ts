/**
 * The secondary indexes that have or may get entries in this node's engine. An arriving shard must add its entries to
 * them, and a leaving shard must remove its entries.
 */
import type { BucketId } from '../../../base/index.js';
import { bucketOfDataKey, isDataKey, userKeyOfDataKey } from '../records/keys.js';
import { decodeValue } from '../records/stored-values.js';
import { fieldEntries, indexableValueOf } from './field-entries.js';
import type { FieldIndex } from './field-keys.js';

export class KnownIndexes {
  private readonly indexesByBucket: Map<BucketId, readonly FieldIndex[]>;

  constructor(indexesByBucket: Iterable<readonly [BucketId, readonly FieldIndex[]]> = []) {
    this.indexesByBucket = new Map(indexesByBucket);
  }

  forBucket(bucketId: BucketId): readonly FieldIndex[] {
    return this.indexesByBucket.get(bucketId) ?? [];
  }

  *all(): Generator<FieldIndex> {
    for (const indexes of this.indexesByBucket.values()) yield* indexes;
  }

  has({ bucketId, id }: Pick<FieldIndex, 'bucketId' | 'id'>): boolean {
    return this.forBucket(bucketId).some((index) => index.id === id);
  }

  add(index: FieldIndex): void {
    this.indexesByBucket.set(index.bucketId, [...this.forBucket(index.bucketId), index]);
  }

  remove({ bucketId, id }: FieldIndex): void {
    const remainingIndexes = this.forBucket(bucketId).filter((index) => index.id !== id);
    if (remainingIndexes.length === 0) this.indexesByBucket.delete(bucketId);
    else this.indexesByBucket.set(bucketId, remainingIndexes);
  }

  /** A copy of the current set. */
  clone(): KnownIndexes {
    return new KnownIndexes(this.indexesByBucket);
  }

  /** The index entries of an engine pair, each with its engine key as a string. */
  *entriesOf(key: Buffer, encoded: Buffer): Generator<readonly [string, Buffer]> {
    if (!isDataKey(key)) return;
    const indexes = this.forBucket(bucketOfDataKey(key));
    if (indexes.length === 0) return;
    for (const entries of fieldEntries(indexes, userKeyOfDataKey(key), indexableValueOf(decodeValue(encoded))))
      yield* entries;
  }
}
