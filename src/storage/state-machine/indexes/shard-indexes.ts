/**
 * The secondary indexes of one shard's buckets on this replica. Each replica derives the entries from its own data;
 * they are in neither the log nor snapshots.
 *
 * Invariants:
 * 1. An index has exactly the entries of the keys up to `upTo` in ring order, as of the last applied log entry, and
 *    none of later keys.
 * 2. The build progress is written in the same batch as the entries that it covers.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { dataKey, dataName, ringPlaceAt } from '../records/keys.js';
import { type FieldEntries, fieldEntries, type Held } from './field-entries.js';
import type { FieldIndex } from './field-keys.js';
import type { IndexChanges } from './index-changes.js';

export type ShardIndex = {
  readonly index: FieldIndex;
  /** The build progress. Undefined if the index is complete, and empty if the build has not started. */
  upTo: Buffer | undefined;
  /**
   * While the builder reads the next keys: the entries of keys that were written meanwhile, by data key as a string.
   */
  meanwhile: Map<string, FieldEntries> | undefined;
};

/** The bucket, the index id, and the build progress in base64, or null if the index is complete. */
type Recorded = readonly [BucketId, number, string | null];

export const encodeShardIndexes = (built: Iterable<Pick<ShardIndex, 'index' | 'upTo'>>): Buffer =>
  Buffer.from(
    JSON.stringify(
      Array.from(built, ({ index, upTo }): Recorded => [index.bucketId, index.id, upTo?.toString('base64') ?? null]),
    ),
  );

export class ShardIndexes {
  private readonly buckets = new Map<BucketId, ShardIndex[]>();
  /** Whether the record of the build progress must be rewritten. */
  isChanged = false;

  /** `known` returns the node's indexes. A recorded index that is not among them was dropped. */
  static decode(record: Buffer, known: (bucketId: BucketId) => readonly FieldIndex[]): ShardIndexes {
    const indexes = new ShardIndexes();
    let hasDropped = false;
    for (const [bucketId, id, upTo] of JSON.parse(record.toString()) as readonly Recorded[]) {
      const index = known(bucketId).find((each) => each.id === id);
      if (index === undefined) hasDropped = true;
      else indexes.add(index, upTo === null ? undefined : Buffer.from(upTo, 'base64'));
    }
    indexes.isChanged = hasDropped;
    return indexes;
  }

  *all(): Generator<ShardIndex> {
    for (const indexes of this.buckets.values()) yield* indexes;
  }

  /** Whether the bucket has an index, so that a write needs the key's old value. */
  has(bucketId: BucketId): boolean {
    return this.buckets.has(bucketId);
  }

  find({ bucketId, id }: Pick<FieldIndex, 'bucketId' | 'id'>): ShardIndex | undefined {
    return this.buckets.get(bucketId)?.find(({ index }) => index.id === id);
  }

  add(index: FieldIndex, upTo: Buffer | undefined): void {
    const added = { index, upTo, meanwhile: undefined };
    this.buckets.set(index.bucketId, [...(this.buckets.get(index.bucketId) ?? []), added]);
    this.isChanged = true;
  }

  remove({ bucketId, id }: FieldIndex): void {
    const left = this.buckets.get(bucketId)?.filter(({ index }) => index.id !== id) ?? [];
    if (left.length === 0) this.buckets.delete(bucketId);
    else this.buckets.set(bucketId, left);
    this.isChanged = true;
  }

  /**
   * For a split that moves the keys from `position` on to another shard: returns the build progress of that shard's
   * indexes. Build steps in flight are invalidated.
   */
  giveAway(position: number): readonly Pick<ShardIndex, 'index' | 'upTo'>[] {
    const all = [...this.all()];
    const isBeyond = (upTo: Buffer | undefined): boolean =>
      upTo === undefined || (upTo.length > 0 && upTo.readUInt32BE(0) >= position);
    this.buckets.clear();
    for (const { index, upTo } of all) this.add(index, isBeyond(upTo) ? undefined : upTo);
    return all.map(({ index, upTo }) => ({ index, upTo: isBeyond(upTo) ? upTo : notBegun }));
  }

  removeBucket(bucketId: BucketId): void {
    if (this.buckets.delete(bucketId)) this.isChanged = true;
  }

  /** Updates the entries of a key in an indexed bucket that is written or removed. */
  note(
    changes: IndexChanges,
    bucketId: BucketId,
    key: Buffer,
    before: Held | undefined,
    after: Held | undefined,
  ): void {
    const indexes = this.buckets.get(bucketId) as readonly ShardIndex[];
    const definitions = indexes.map(({ index }) => index);
    const [old, fresh] = [fieldEntries(definitions, key, before), fieldEntries(definitions, key, after)];
    for (const [at, shardIndex] of indexes.entries()) {
      const entries = fresh[at] as FieldEntries;
      if (covers(shardIndex, key)) replace(changes, old[at] as FieldEntries, entries);
      else shardIndex.meanwhile?.set(dataName(bucketId, ringHash(key), key), entries);
    }
  }
}

const covers = ({ upTo }: ShardIndex, key: Buffer): boolean =>
  upTo === undefined || Buffer.compare(dataKey(0 as BucketId, ringHash(key), key).subarray(ringPlaceAt), upTo) <= 0;

function replace(changes: IndexChanges, old: FieldEntries, fresh: FieldEntries): void {
  for (const name of old.keys()) if (!fresh.has(name)) changes.set(name, null);
  for (const [name, record] of fresh) if (old.get(name)?.equals(record) !== true) changes.set(name, record);
}

/** The value of `upTo` before the build starts. */
export const notBegun = emptyBytes;
