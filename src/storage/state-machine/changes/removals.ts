/**
 * Removal records: a small record for each deleted or expired key, stored under the revision of the removal. They are
 * reported to resuming watchers and to incremental backups. `RemovalTrimmer` keeps them within their limits.
 *
 * Invariants:
 * 1. Every removal after a shard's `removalsFrom` has a record. `removalsFrom` is infinite while the shard's feature
 *    level keeps no records.
 * 2. Records newer than a remembered backup cut (`RememberedCuts`) are kept as long as the cut, unless they exceed the
 *    limits. If any of them is dropped, `removalsFrom` shows it.
 *
 *   removal = kind:u8 log time:u48 bucket:u16 key
 *   the first record, under revision 0 = revision:u48 after which all are kept [1:u8 if some of that revision are not]
 *   history dropped after its key was removed: a removal, under the shard's newest revision, bucket:u16 and key
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import type { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import { copyBytes, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { u48At, writeU16, writeU48 } from '../records/numbers.js';
import { readPages } from '../records/ranges.js';

const headerBytes = 9;
const revisionKeyOffset = 4;
const removalKeyBytes = 10;

export type Removal = {
  readonly revision: number;
  readonly kind: KeyChange;
  readonly bucketId: BucketId;
  readonly key: Buffer;
};

export const removalKey = (shardId: ShardId, revision: number): Buffer =>
  systemKey(shardId, SystemKind.Removals, revision);

/** The range of a shard's records from `revision` on. */
export const removalRange = (shardId: ShardId, revision: number): EngineRange => ({
  ...systemRange(shardId, SystemKind.Removals),
  gte: removalKey(shardId, revision),
});

export const revisionOfRemoval = (key: Buffer): number => u48At(key, revisionKeyOffset);
export const timeOfRemoval = (record: Buffer): number => u48At(record, 1);

/**
 * The key of a record for dropped history. Only backups need these records, since watchers already know that the key
 * was removed.
 */
export const droppedHistoryKey = (shardId: ShardId, revision: number, bucketId: BucketId, key: Buffer): Buffer => {
  const bucket = Buffer.alloc(2);
  writeU16(bucket, bucketId, 0);
  return Buffer.concat([removalKey(shardId, revision), bucket, key]);
};

/** Whether a record's key is one made by `droppedHistoryKey`. */
export const isDroppedHistoryKey = (key: Buffer): boolean => key.length > removalKeyBytes;

export function encodeRemoval(kind: KeyChange, timeMs: number, bucketId: BucketId, key: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + key.length);
  bytes[0] = kind;
  writeU48(bytes, timeMs, 1);
  writeU16(bytes, bucketId, 7);
  copyBytes(key, bytes, headerBytes);
  return bytes;
}

/** `isPartial` means that some records of `revision` itself, which a backup may need, were dropped too. */
export function encodeRemovalsFrom(revision: number, isPartial = false): Buffer {
  const bytes = Buffer.alloc(isPartial ? 7 : 6, 1);
  writeU48(bytes, revision, 0);
  return bytes;
}

export const decodeRemovalsFrom = (bytes: Buffer): number => u48At(bytes, 0);

/**
 * Whether all removals after a cut at `revision` have records. Records of that very revision matter too, because
 * history is dropped without a new revision.
 */
export const hasAllRemovalsSince = (bytes: Buffer, revision: number): boolean =>
  decodeRemovalsFrom(bytes) < revision || (decodeRemovalsFrom(bytes) === revision && bytes.length === 6);

export const decodeRemoval = (key: Buffer, bytes: Buffer): Removal => ({
  revision: revisionOfRemoval(key),
  kind: bytes[0] as KeyChange,
  bucketId: bytes.readUInt16BE(7) as BucketId,
  key: Buffer.from(bytes.subarray(headerBytes)),
});

/** Reads from the engine up to `count` of the shard's removals after revision `afterRevision`. */
export async function readRemovals(
  engine: Engine,
  shardId: ShardId,
  afterRevision: number,
  count: number,
): Promise<readonly Removal[]> {
  const removals: Removal[] = [];
  for await (const pairs of readPages(engine, removalRange(shardId, afterRevision + 1), Math.min(count, 1024))) {
    for (const [key, bytes] of pairs) {
      if (isDroppedHistoryKey(key)) continue;
      removals.push(decodeRemoval(key, bytes));
      if (removals.length === count) return removals;
    }
  }
  return removals;
}
