/**
 * The secondary indexes of one shard's buckets on this replica. Each replica derives the entries from its own data;
 * they are in neither the log nor snapshots.
 *
 * Invariants:
 * 1. An index has exactly the entries of the keys up to `builtUpTo` in ring order, as of the last applied log entry, and
 *    none of later keys. While it is `extending`, later keys have at least the entries of their first elements.
 * 2. The build progress is written in the same batch as the entries that it covers.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { maxIndexedElements } from '../../../protocol/indexes/index.js';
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
   * Before the feature `wholeLists`, only the first `maxIndexedElements` elements of a list have entries. An index that was
   * complete by that rule is `extending` while a second build adds the rest, and serves queries meanwhile.
   */
  lists: 'truncated' | 'extending' | 'whole';
  /**
   * While the builder reads the next keys: the entries of keys that were written meanwhile, by data key as a string.
   */
  concurrentWrites: Map<string, SecondaryIndexEntries> | undefined;
};

type IndexProgress = Pick<ShardIndex, 'index' | 'builtUpTo' | 'lists'>;

/** The bucket, the index id, the build progress in base64 or null if the index is complete, and `lists` unless truncated. */
type StoredIndexProgress = readonly [BucketId, number, string | null, ShardIndex['lists']?];

function toStoredProgress({ index, builtUpTo, lists }: IndexProgress): StoredIndexProgress {
  const progress = [index.bucketId, index.id, builtUpTo?.toString('base64') ?? null] as const;
  return lists === 'truncated' ? progress : [...progress, lists];
}

export const encodeShardIndexes = (shardIndexes: Iterable<IndexProgress>): Buffer =>
  Buffer.from(JSON.stringify(Array.from(shardIndexes, toStoredProgress)));

export class ShardIndexes {
  private readonly indexesByBucket = new Map<BucketId, ShardIndex[]>();
  /** Whether the record of the build progress must be rewritten. */
  isDirty = false;

  /** `knownIndexesOf` returns the node's indexes. A recorded index that is not among them was dropped. */
  static decode(record: Buffer, knownIndexesOf: (bucketId: BucketId) => readonly FieldIndex[]): ShardIndexes {
    const indexes = new ShardIndexes();
    let hasDropped = false;
    for (const [bucketId, id, builtUpTo, lists = 'truncated'] of JSON.parse(
      record.toString(),
    ) as readonly StoredIndexProgress[]) {
      const index = knownIndexesOf(bucketId).find((candidate) => candidate.id === id);
      if (index === undefined) hasDropped = true;
      else indexes.add(index, builtUpTo === null ? undefined : Buffer.from(builtUpTo, 'base64'), lists);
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

  add(index: FieldIndex, builtUpTo: Buffer | undefined, lists: ShardIndex['lists']): void {
    const shardIndex = { index, builtUpTo, lists, concurrentWrites: undefined };
    this.indexesByBucket.set(index.bucketId, [...(this.indexesByBucket.get(index.bucketId) ?? []), shardIndex]);
    this.isDirty = true;
  }

  /** Starts the second build of the complete indexes that may have truncated lists. */
  extendLists(): void {
    for (const shardIndex of this.all()) {
      const { index, builtUpTo, lists } = shardIndex;
      if (lists !== 'truncated' || builtUpTo !== undefined || index.source.type === 'key') continue;
      shardIndex.lists = 'extending';
      shardIndex.builtUpTo = buildNotStarted;
      this.isDirty = true;
    }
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
  splitOff(position: number): readonly IndexProgress[] {
    const allIndexes = [...this.all()];
    const isBuiltPastSplit = (builtUpTo: Buffer | undefined): boolean =>
      builtUpTo === undefined || (builtUpTo.length > 0 && builtUpTo.readUInt32BE(0) >= position);
    this.indexesByBucket.clear();
    for (const { index, builtUpTo, lists } of allIndexes)
      this.add(index, isBuiltPastSplit(builtUpTo) ? undefined : builtUpTo, lists);
    return allIndexes.map(({ index, builtUpTo, lists }) => ({
      index,
      lists,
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
    const allOldEntries = secondaryIndexEntries(definitions, key, oldValue, true);
    const allNewEntries = secondaryIndexEntries(definitions, key, newValue, true);
    for (const [i, shardIndex] of indexes.entries()) {
      const { index, lists } = shardIndex;
      const oldEntries = allOldEntries[i] as SecondaryIndexEntries;
      let entries = allNewEntries[i] as SecondaryIndexEntries;
      if (lists === 'truncated' && mayBeTruncated(entries))
        entries = secondaryIndexEntries([index], key, newValue, false)[0] as SecondaryIndexEntries;
      const isBuilt = isBuiltForKey(shardIndex, key);
      const isOldStored = !mayBeTruncated(oldEntries) || (isBuilt && lists !== 'truncated');
      if (isBuilt || lists === 'extending') replaceEntries(changes, oldEntries, entries, isOldStored);
      if (!isBuilt) shardIndex.concurrentWrites?.set(dataKeyString(bucketId, ringHash(key), key), entries);
    }
  }
}

/** Whether the `truncated` rule may give a key other entries than these. The margin is for elements that share an entry. */
export const mayBeTruncated = (entries: SecondaryIndexEntries): boolean => entries.size > maxIndexedElements / 2;

const isBuiltForKey = ({ builtUpTo }: ShardIndex, key: Buffer): boolean =>
  builtUpTo === undefined ||
  Buffer.compare(dataKey(0 as BucketId, ringHash(key), key).subarray(ringPositionOffset), builtUpTo) <= 0;

/** Unless `isOldStored`, the engine may have only some of the old entries, and with other neighbours. */
function replaceEntries(
  changes: IndexChanges,
  oldEntries: SecondaryIndexEntries,
  newEntries: SecondaryIndexEntries,
  isOldStored: boolean,
): void {
  for (const name of oldEntries.keys()) if (!newEntries.has(name)) changes.set(name, null);
  for (const [name, record] of newEntries)
    if (!isOldStored || oldEntries.get(name)?.equals(record) !== true) changes.set(name, record);
}

/** The value of `builtUpTo` before the build starts. */
export const buildNotStarted = emptyBytes;
