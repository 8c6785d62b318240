/**
 * The secondary indexes that have or may get entries in this node's engine. An arriving shard must add its entries to
 * them, and a leaving shard must remove its entries.
 */
import type { BucketId } from '../../../base/index.js';
import { parseIndexSource } from '../../../protocol/indexes/index.js';
import type { Engine } from '../../engine/index.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { bucketOfDataKey, isDataKey, userKeyOfDataKey } from '../records/keys.js';
import { firstKey } from '../records/ranges.js';
import { decodeValue } from '../records/stored-values.js';
import { indexableValueOf, secondaryIndexEntries } from './field-entries.js';
import {
  allSecondaryIndexKeys,
  type FieldIndex,
  indexOfSecondaryKey,
  secondaryIndexKey,
  secondaryIndexRange,
} from './field-keys.js';

/** The definition record of an index is `activeDefinitionPrefix` followed by the indexed expression, or `droppedMarker`. */
export const activeDefinitionPrefix = '+';
export const droppedMarker = Buffer.from('-');

export class KnownIndexes {
  private readonly indexesByBucket: Map<BucketId, readonly FieldIndex[]>;
  /** Dropped indexes that still have entries in the engine, by id. */
  readonly droppedIndexes = new Map<number, Pick<FieldIndex, 'bucketId' | 'id'>>();

  constructor(indexesByBucket: Iterable<readonly [BucketId, readonly FieldIndex[]]> = []) {
    this.indexesByBucket = new Map(indexesByBucket);
  }

  /** Adds the indexes that are in the engine. */
  async discover(engine: Engine): Promise<void> {
    for (let gte: Buffer = allSecondaryIndexKeys.gte; ;) {
      const firstFieldKey = await firstKey(engine, { gte, lt: allSecondaryIndexKeys.lt, keysOnly: true });
      if (firstFieldKey === undefined) return;
      const index = indexOfSecondaryKey(firstFieldKey);
      const [record] = await readAllOrThrow(engine, [secondaryIndexKey(index)]);
      const text = record?.toString() ?? '';
      if (text.startsWith(activeDefinitionPrefix))
        this.add({ ...index, on: text.slice(1), source: parseIndexSource(text.slice(1)) });
      else this.droppedIndexes.set(index.id, index);
      gte = secondaryIndexRange(index).lt;
    }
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

  /** A copy of the indexes that are not dropped. */
  clone(): KnownIndexes {
    return new KnownIndexes(this.indexesByBucket);
  }

  /** The index entries of an engine pair, each with its engine key as a string. */
  *entriesOf(key: Buffer, encoded: Buffer, hasWholeLists = true): Generator<readonly [string, Buffer]> {
    if (!isDataKey(key)) return;
    const indexes = this.forBucket(bucketOfDataKey(key));
    if (indexes.length === 0) return;
    const indexable = indexableValueOf(decodeValue(encoded));
    for (const entries of secondaryIndexEntries(indexes, userKeyOfDataKey(key), indexable, hasWholeLists))
      yield* entries;
  }
}
