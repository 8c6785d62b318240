/**
 * Removal records: a small record of each key that went, under the revision of its removal. A watcher that comes back is told of them, and so
 * is an incremental backup. `RemovalKeeper` keeps them within their limits.
 *
 * Invariants:
 * 1. Of a shard every removal after `removalsFrom` has its record. It is `unknown` where rules were in force that kept none.
 * 2. What went since a moment that the shard remembers (`RememberedCuts`) stays for as long as that, but for what is too many. Where
 *    anything of it was let go of, `removalsFrom` says so.
 *
 *   removal = kind:u8 log time:u48 bucket:u16 key
 *   the first record, under revision 0 = revision:u48, after which all are kept [1:u8, and of that one some are not]
 *   of versions that were forgotten after their key had gone: the same, under the last revision given, bucket:u16 and key
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import type { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import { copyBytes, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { u48At, writeU16, writeU48 } from '../records/numbers.js';
import { pages } from '../records/ranges.js';

const headerBytes = 9;
const revisionInKey = 4;
const removalKeyBytes = 10;

export type Removal = {
  readonly revision: number;
  readonly kind: KeyChange;
  readonly bucketId: BucketId;
  readonly key: Buffer;
};

export const removalKey = (shardId: ShardId, revision: number): Buffer =>
  systemKey(shardId, SystemKind.Removals, revision);

/** The records of a shard from a revision on. */
export const removalRange = (shardId: ShardId, revision: number): EngineRange => ({
  ...systemRange(shardId, SystemKind.Removals),
  gte: removalKey(shardId, revision),
});

export const revisionOfRemoval = (key: Buffer): number => u48At(key, revisionInKey);
export const timeOfRemoval = (record: Buffer): number => u48At(record, 1);

/** Nobody but backups is told of these: whoever watches knows that the key went. */
export const forgottenKey = (shardId: ShardId, revision: number, bucketId: BucketId, key: Buffer): Buffer => {
  const bucket = Buffer.alloc(2);
  writeU16(bucket, bucketId, 0);
  return Buffer.concat([removalKey(shardId, revision), bucket, key]);
};

/** Of a record's key. */
export const isForgotten = (key: Buffer): boolean => key.length > removalKeyBytes;

export function encodeRemoval(kind: KeyChange, timeMs: number, bucketId: BucketId, key: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + key.length);
  bytes[0] = kind;
  writeU48(bytes, timeMs, 1);
  writeU16(bytes, bucketId, 7);
  copyBytes(key, bytes, headerBytes);
  return bytes;
}

/** `isInPart`: also of that revision some went that a backup may have asked for. */
export function encodeRemovalsFrom(revision: number, isInPart = false): Buffer {
  const bytes = Buffer.alloc(isInPart ? 7 : 6, 1);
  writeU48(bytes, revision, 0);
  return bytes;
}

export const decodeRemovalsFrom = (bytes: Buffer): number => u48At(bytes, 0);

/** Whether all is known that went after a cut at this revision: versions are forgotten without a new one. */
export const isKnownSince = (bytes: Buffer, revision: number): boolean =>
  decodeRemovalsFrom(bytes) < revision || (decodeRemovalsFrom(bytes) === revision && bytes.length === 6);

export const decodeRemoval = (key: Buffer, bytes: Buffer): Removal => ({
  revision: revisionOfRemoval(key),
  kind: bytes[0] as KeyChange,
  bucketId: bytes.readUInt16BE(7) as BucketId,
  key: Buffer.from(bytes.subarray(headerBytes)),
});

/** Those of the shard that are in the engine, after a revision; at most `count`. */
export async function readRemovals(
  engine: Engine,
  shardId: ShardId,
  after: number,
  count: number,
): Promise<readonly Removal[]> {
  const found: Removal[] = [];
  for await (const pairs of pages(engine, removalRange(shardId, after + 1), Math.min(count, 1024))) {
    for (const [key, bytes] of pairs) {
      if (isForgotten(key)) continue;
      found.push(decodeRemoval(key, bytes));
      if (found.length === count) return found;
    }
  }
  return found;
}
