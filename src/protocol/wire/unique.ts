/**
 * Values that may exist once in a bucket (docs/protocol.md, "Unique indexes"). Whoever brings one in passes the value's gate, in the same
 * transaction: a key of a bucket of its own, which no map has. Two that bring in the same value meet there.
 */
import { createHash } from 'node:crypto';
import type { BucketId } from '../../base/index.js';
import { type BucketIndex, type MapBucket, wholeBucket } from './buckets.js';

/** Whether no key gets the value of another one any more. */
export const isKeptUnique = ({ unique }: BucketIndex): boolean => unique === 'checking' || unique === 'kept';

/** What a shard is told of a bucket, as JSON in the log. */
export type UniqueRule = {
  /** Of the cluster map that says so: a shard keeps the newest. */
  readonly epoch: number;
  readonly indexes: readonly { readonly id: number; readonly on: string }[];
};

export const encodeUniqueRule = (rule: UniqueRule): Buffer => Buffer.from(JSON.stringify(rule));
export const decodeUniqueRule = (bytes: Buffer): UniqueRule => JSON.parse(bytes.toString()) as UniqueRule;

/** The manager gives this id to no bucket. A cluster whose configuration did has no unique indexes. */
export const gatesBucketId = 0xffff as BucketId;
export const gatesBucket: MapBucket = wholeBucket({ id: gatesBucketId, name: 'gates' });

const gateBytes = 2;

/** Values share gates: there are 65,536, which stay for good. `entry`: as the index has the value. */
export const gateOf = (indexId: number, entry: Buffer): Buffer =>
  createHash('sha256').update(`${indexId} `).update(entry).digest().subarray(0, gateBytes);

/** The maximum number of `entries` in one query of an index. */
export const maxQueriedEntries = 1024;

const indexIdBytes = 6;

export function encodeIndexIds(indexes: readonly { readonly id: number }[]): Buffer {
  const bytes = Buffer.allocUnsafe(indexIdBytes * indexes.length);
  for (const [at, { id }] of indexes.entries()) bytes.writeUIntBE(id, indexIdBytes * at, indexIdBytes);
  return bytes;
}

export function hasIndexId(ids: Buffer, id: number): boolean {
  for (let at = 0; at + indexIdBytes <= ids.length; at += indexIdBytes)
    if (ids.readUIntBE(at, indexIdBytes) === id) return true;
  return false;
}
