/**
 * The secondary indexes of one shard's buckets on this replica. Each replica derives the entries from its own data;
 * they are in neither the log nor snapshots.
 *
 * Invariants:
 * 1. An index has exactly the entries of the keys up to `builtUpTo` in ring order, as of the last applied log entry, and
 *    none of later keys.
 * 2. The build progress is written in the same batch as the entries that it covers.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { dataKey, dataKeyString, ringPositionOffset } from '../records/keys.js';
import { type IndexableValue, type SecondaryIndexEntries, secondaryIndexEntries } from './field-entries.js';
import type { FieldIndex } from './field-keys.js';
import type { IndexChanges } from './index-changes.js';

export type ShardIndex = {
  readonly index: FieldIndex;
  /** The build progress. Undefined if the index is complete, and empty if the build has not started. */
  builtUpTo: Buffer | undefined;
  /**
   * While the builder reads the next keys: the entries of keys that were written meanwhile, by data key as a string.
   */
  concurrentWrites: Map<string, SecondaryIndexEntries> | undefined;
};

/** The bucket, the index id, and the build progress in base64, or null if the index is complete. */
type StoredIndexProgress = readonly [BucketId, number, string | null];

export const encodeShardIndexes = (shardIndexes: Iterable<Pick<ShardIndex, 'index' | 'builtUpTo'>>): Buffer =>
  Buffer.from(
    JSON.stringify(
      Array.from(
        shardIndexes,
        ({ index, builtUpTo }): StoredIndexProgress => [
          index.bucketId,
          index.id,
          builtUpTo?.toString('base64') ?? null,
        ],
      ),
    ),
  );

export class ShardIndexes {
  private readonly indexesByBucket = new Map<BucketId, ShardIndex[]>();
  /** Whether the record of the build progress must be rewritten. */
  isDirty = false;

  /** `knownIndexesOf` returns the node's indexes. A recorded index that is not among them was dropped. */
  static decode(record: Buffer, knownIndexesOf: (bucketId: BucketId) => readonly FieldIndex[]): ShardIndexes {
    const indexes = new ShardIndexes();
    let hasDropped = false;
    for (const [bucketId, id, builtUpTo] of JSON.parse(record.toString()) as readonly StoredIndexProgress[]) {
      const index = knownIndexesOf(bucketId).find((candidate) => candidate.id === id);
      if (index === undefined) hasDropped = true;
      else indexes.add(index, builtUpTo === null ? undefined : Buffer.from(builtUpTo, 'base64'));
    }
    indexes.isDirty = hasDropped;
    return indexes;
  }

  *all(): Generator<ShardIndex> {
    for (const indexes of this.indexesByBucket.values()) yield* indexes;
  }

  /** Whether the bucket has an index, so that a write needs the key's old value. */
  has(bucketId: BucketId): boolean {
    return this.indexesByBucket.has(bucketId);
  }

  find({ bucketId, id }: Pick<FieldIndex, 'bucketId' | 'id'>): ShardIndex | undefined {
    return this.indexesByBucket.get(bucketId)?.find(({ index }) => index.id === id);
  }

  add(index: FieldIndex, builtUpTo: Buffer | undefined): void {
    const shardIndex = { index, builtUpTo, concurrentWrites: undefined };
    this.indexesByBucket.set(index.bucketId, [...(this.indexesByBucket.get(index.bucketId) ?? []), shardIndex]);
    this.isDirty = true;
  }

  remove({ bucketId, id }: FieldIndex): void {
    const remainingIndexes = this.indexesByBucket.get(bucketId)?.filter(({ index }) => index.id !== id) ?? [];
    if (remainingIndexes.length === 0) this.indexesByBucket.delete(bucketId);
    else this.indexesByBucket.set(bucketId, remainingIndexes);
    this.isDirty = true;
  }

  /**
   * For a split that moves the keys from `position` on to another shard: returns the build progress of that shard's
   * indexes. Build steps in flight are invalidated.
   */
  splitOff(position: number): readonly Pick<ShardIndex, 'index' | 'builtUpTo'>[] {
    const allIndexes = [...this.all()];
    const isBuiltPastSplit = (builtUpTo: Buffer | undefined): boolean =>
      builtUpTo === undefined || (builtUpTo.length > 0 && builtUpTo.readUInt32BE(0) >= position);
    this.indexesByBucket.clear();
    for (const { index, builtUpTo } of allIndexes) this.add(index, isBuiltPastSplit(builtUpTo) ? undefined : builtUpTo);
    return allIndexes.map(({ index, builtUpTo }) => ({
      index,
      builtUpTo: isBuiltPastSplit(builtUpTo) ? builtUpTo : buildNotStarted,
    }));
  }

  removeBucket(bucketId: BucketId): void {
    if (this.indexesByBucket.delete(bucketId)) this.isDirty = true;
  }

  /** Updates the entries of a key in an indexed bucket that is written or removed. */
  updateEntries(
    changes: IndexChanges,
    bucketId: BucketId,
    key: Buffer,
    oldValue: IndexableValue | undefined,
    newValue: IndexableValue | undefined,
  ): void {
    const indexes = this.indexesByBucket.get(bucketId) as readonly ShardIndex[];
    const definitions = indexes.map(({ index }) => index);
    const [oldEntries, newEntries] = [
      secondaryIndexEntries(definitions, key, oldValue),
      secondaryIndexEntries(definitions, key, newValue),
    ];
    for (const [i, shardIndex] of indexes.entries()) {
      const entries = newEntries[i] as SecondaryIndexEntries;
      if (isBuiltForKey(shardIndex, key)) replaceEntries(changes, oldEntries[i] as SecondaryIndexEntries, entries);
      else shardIndex.concurrentWrites?.set(dataKeyString(bucketId, ringHash(key), key), entries);
    }
  }
}

const isBuiltForKey = ({ builtUpTo }: ShardIndex, key: Buffer): boolean =>
  builtUpTo === undefined ||
  Buffer.compare(dataKey(0 as BucketId, ringHash(key), key).subarray(ringPositionOffset), builtUpTo) <= 0;

function replaceEntries(
  changes: IndexChanges,
  oldEntries: SecondaryIndexEntries,
  newEntries: SecondaryIndexEntries,
): void {
  for (const name of oldEntries.keys()) if (!newEntries.has(name)) changes.set(name, null);
  for (const [name, record] of newEntries) if (oldEntries.get(name)?.equals(record) !== true) changes.set(name, record);
}

/** The value of `builtUpTo` before the build starts. */
export const buildNotStarted = emptyBytes;
