/**
 * The secondary indexes that have or may get entries in this node's engine. An arriving shard must add its entries to
 * them, and a leaving shard must remove its entries.
 */
import type { BucketId } from '../../../base/index.js';
import { bucketOfDataKey, isDataKey, userKeyOfDataKey } from '../records/keys.js';
import { decodeValue } from '../records/stored-values.js';
import { fieldEntries, heldIn } from './field-entries.js';
import type { FieldIndex } from './field-keys.js';

export class KnownIndexes {
  private readonly buckets: Map<BucketId, readonly FieldIndex[]>;

  constructor(buckets: Iterable<readonly [BucketId, readonly FieldIndex[]]> = []) {
    this.buckets = new Map(buckets);
  }

  of(bucketId: BucketId): readonly FieldIndex[] {
    return this.buckets.get(bucketId) ?? [];
  }

  *all(): Generator<FieldIndex> {
    for (const indexes of this.buckets.values()) yield* indexes;
  }

  has({ bucketId, id }: Pick<FieldIndex, 'bucketId' | 'id'>): boolean {
    return this.of(bucketId).some((index) => index.id === id);
  }

  add(index: FieldIndex): void {
    this.buckets.set(index.bucketId, [...this.of(index.bucketId), index]);
  }

  remove({ bucketId, id }: FieldIndex): void {
    const left = this.of(bucketId).filter((index) => index.id !== id);
    if (left.length === 0) this.buckets.delete(bucketId);
    else this.buckets.set(bucketId, left);
  }

  /** A copy of the current set. */
  now(): KnownIndexes {
    return new KnownIndexes(this.buckets);
  }

  /** The index entries of an engine pair, each with its engine key as a string. */
  *entriesOf(key: Buffer, encoded: Buffer): Generator<readonly [string, Buffer]> {
    if (!isDataKey(key)) return;
    const indexes = this.of(bucketOfDataKey(key));
    if (indexes.length === 0) return;
    for (const entries of fieldEntries(indexes, userKeyOfDataKey(key), heldIn(decodeValue(encoded)))) yield* entries;
  }
}
