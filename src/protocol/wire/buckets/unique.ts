/**
 * Unique indexes (docs/internals/protocol.md, "Unique indexes"). A transaction that adds a unique value also writes the
 * value's *gate*: a key in a reserved bucket that the cluster map does not list. Two transactions that add the same
 * value conflict on that key.
 */
import { createHash } from 'node:crypto';
import type { BucketId } from '../../../base/index.js';
import { type BucketIndex, type MapBucket, normalizeBucket } from './buckets.js';

/** Whether the index already refuses new duplicates. */
export const enforcesUniqueness = ({ unique }: BucketIndex): boolean => unique === 'checking' || unique === 'kept';

/** The index with this id and its bucket, which may have been renamed. */
export function findIndexById(
  buckets: readonly MapBucket[],
  id: number,
): { readonly bucket: MapBucket; readonly index: BucketIndex } | undefined {
  for (const bucket of buckets) {
    const index = bucket.indexes?.find((candidate) => candidate.id === id);
    if (index !== undefined && !bucket.isRemoved) return { bucket, index };
  }
  return undefined;
}

/** The duplicates that prevent an index from being unique. */
export type DuplicateIndexValues = {
  /** The number of values that several keys share. `named` lists the keys of the first few such values. */
  readonly count: number;
  readonly named: readonly (readonly string[])[];
  /**
   * The first few keys whose lists have more elements than the index holds per key, so that some elements cannot be
   * checked for duplicates. Absent if there are none.
   */
  readonly longLists?: readonly string[];
};

export type UniqueCheckProgress = {
  /** What the check is doing, or why it cannot go on. */
  readonly phase: string;
  /** The progress of the phase, from 0 to 1. */
  readonly fraction: number;
  /** A count that changes as long as the check advances. */
  readonly steps: number;
};

/** How far the creation of a unique index has come, as of the map of `epoch`. */
export type UniqueCheckState = {
  readonly epoch: number;
  /** Absent if the index or its bucket is gone. */
  readonly bucket?: MapBucket;
  /** Absent if no check is due. */
  readonly progress?: UniqueCheckProgress;
  /** What the last check has found, if it failed. Only the manager that ran it knows, and only for a while. */
  readonly failure?: { readonly checkEpoch: number; readonly duplicates: DuplicateIndexValues };
};

/** The unique indexes of a bucket, as a shard receives them in its log, in JSON. */
export type UniqueRule = {
  /** The epoch of the cluster map that the rule comes from. A shard keeps the newest rule. */
  readonly epoch: number;
  readonly indexes: readonly { readonly id: number; readonly on: string }[];
};

export const encodeUniqueRule = (rule: UniqueRule): Buffer => Buffer.from(JSON.stringify(rule));
export const decodeUniqueRule = (bytes: Buffer): UniqueRule => JSON.parse(bytes.toString()) as UniqueRule;

/**
 * The manager never assigns this id to a bucket. A cluster whose configuration did assign it cannot have unique
 * indexes.
 */
export const gatesBucketId = 0xffff as BucketId;
export const gatesBucket: MapBucket = normalizeBucket({ id: gatesBucketId, name: 'gates' });

const gateKeyBytes = 2;

/**
 * The *gate* of a unique value: the key that every transaction writes when it adds the value, so that two such
 * transactions conflict. Values are hashed onto 65,536 shared gates, which are never deleted. `entry` is the value as
 * the index encodes it.
 */
export const uniqueGateKeyOf = (indexId: number, entry: Buffer): Buffer =>
  createHash('sha256').update(`${indexId} `).update(entry).digest().subarray(0, gateKeyBytes);

/** The maximum number of `entries` in one query of an index. */
export const maxQueriedEntries = 1024;

const indexIdBytes = 6;

export function encodeIndexIds(indexes: readonly { readonly id: number }[]): Buffer {
  const bytes = Buffer.allocUnsafe(indexIdBytes * indexes.length);
  for (const [index, { id }] of indexes.entries()) bytes.writeUIntBE(id, indexIdBytes * index, indexIdBytes);
  return bytes;
}

export function hasIndexId(ids: Buffer, id: number): boolean {
  for (let offset = 0; offset + indexIdBytes <= ids.length; offset += indexIdBytes)
    if (ids.readUIntBE(offset, indexIdBytes) === id) return true;
  return false;
}
