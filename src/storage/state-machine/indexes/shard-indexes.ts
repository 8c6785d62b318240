/**
 * The indexes of one shard's buckets, on this replica. Each replica derives its entries from its own data: nothing of them is in the log, or
 * in a snapshot.
 *
 * Invariants:
 * 1. An index has exactly the entries of the keys up to `upTo`, in the order of the ring, as they are after the last entry of the log that
 *    was applied; and none of the keys behind that.
 * 2. How far it is built is in the batch that has the entries up to there.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { dataKey, dataName, ringPlaceAt } from '../records/keys.js';
import { type FieldEntries, fieldEntries, type Held } from './field-entries.js';
import type { FieldIndex } from './field-keys.js';
import type { IndexChanges } from './index-changes.js';

export type ShardIndex = {
  readonly index: FieldIndex;
  /** undefined: it has all keys. Empty: none. */
  upTo: Buffer | undefined;
  /** While the next keys are read: what became of those that were written meanwhile, by their data keys as map keys. */
  meanwhile: Map<string, FieldEntries> | undefined;
};

/** Bucket, id, and how far it is built: base64, or null where it is. */
type Recorded = readonly [BucketId, number, string | null];

export const encodeShardIndexes = (built: Iterable<Pick<ShardIndex, 'index' | 'upTo'>>): Buffer =>
  Buffer.from(
    JSON.stringify(
      Array.from(built, ({ index, upTo }): Recorded => [index.bucketId, index.id, upTo?.toString('base64') ?? null]),
    ),
  );

export class ShardIndexes {
  private readonly buckets = new Map<BucketId, ShardIndex[]>();
  /** It has to be written how far they are built. */
  isChanged = false;

  /** `known`: those that the node has. Another one was dropped. */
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

  /** Whether what a key held before has to be known when it is written. */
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

  /** The keys from this position on are another shard's. Gives how far its indexes are built. What is being read for one counts no more. */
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

  /** A key of an indexed bucket is given another value, or goes. */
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

/** Nothing is built yet. */
export const notBegun = emptyBytes;
