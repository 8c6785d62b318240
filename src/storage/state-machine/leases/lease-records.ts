/**
 * The record formats of leases and leased keys (docs/internals/data-format.md).
 *
 *   lease      = ttl:u48 flags:u8 bucket:u16 name               under the revision of its grant
 *   leased key = revision of its lease:u48 bucket:u16 key       under the revision of its write, its bucket:u16 and its key
 *
 * An unmigrated record is one from before feature level 15. A leased key's unmigrated record is stored under the revision alone,
 * which is not unique after a restore.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import { copyBytes, SystemKind, systemKey } from '../records/keys.js';
import { u16At, u48At, writeU16, writeU48 } from '../records/numbers.js';

export type AttachedKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** The revision of the write that attached the key. */
  readonly revision: number;
  /** Whether the key was written before feature level 15 and is not migrated yet. */
  readonly isUnmigrated: boolean;
};

export type ShardLease = {
  readonly bucketId: BucketId;
  readonly name: Buffer;
  /** The revision of the grant, which identifies the lease within the shard. */
  readonly revision: number;
  readonly ttlMs: number;
  readonly isEnded: boolean;
  /** Whether the lease was granted before feature level 15 and is not migrated yet. */
  readonly isUnmigrated: boolean;
  /** The attached keys, in write order. */
  readonly keys: ReadonlySet<AttachedKey>;
};

/** The offset of the revision in a record's key. */
const revisionOffset = 4;
const leaseHeaderBytes = 9;
const keyHeaderBytes = 8;
const revisionKeyBytes = 10;
const endedFlag = 1;
const currentFormatFlag = 2;

export function attachedRecordKey(shardId: ShardId, { revision, bucketId, key, isUnmigrated }: AttachedKey): Buffer {
  const bytes = systemKey(shardId, SystemKind.LeasedKeys, revision, isUnmigrated ? 0 : 2 + key.length);
  if (isUnmigrated) return bytes;
  writeU16(bytes, bucketId, revisionKeyBytes);
  copyBytes(key, bytes, revisionKeyBytes + 2);
  return bytes;
}

export function encodeLeaseRecord({ ttlMs, isEnded, isUnmigrated, bucketId, name }: Omit<ShardLease, 'keys'>): Buffer {
  const bytes = Buffer.allocUnsafe(leaseHeaderBytes + name.length);
  writeU48(bytes, ttlMs, 0);
  bytes[6] = (isEnded ? endedFlag : 0) | (isUnmigrated ? 0 : currentFormatFlag);
  writeU16(bytes, bucketId, 7);
  copyBytes(name, bytes, leaseHeaderBytes);
  return bytes;
}

export const decodeLeaseRecord = (key: Buffer, record: Buffer): Omit<ShardLease, 'keys'> => ({
  revision: u48At(key, revisionOffset),
  ttlMs: u48At(record, 0),
  isEnded: ((record[6] as number) & endedFlag) !== 0,
  isUnmigrated: ((record[6] as number) & currentFormatFlag) === 0,
  bucketId: u16At(record, 7) as BucketId,
  name: Buffer.from(record.subarray(leaseHeaderBytes)),
});

export function encodeAttachedKey({ revision }: Pick<ShardLease, 'revision'>, { bucketId, key }: AttachedKey): Buffer {
  const bytes = Buffer.allocUnsafe(keyHeaderBytes + key.length);
  writeU48(bytes, revision, 0);
  writeU16(bytes, bucketId, 6);
  copyBytes(key, bytes, keyHeaderBytes);
  return bytes;
}

export const decodeAttachedKey = (key: Buffer, record: Buffer): AttachedKey & { readonly leaseRevision: number } => ({
  revision: u48At(key, revisionOffset),
  isUnmigrated: key.length === revisionKeyBytes,
  leaseRevision: u48At(record, 0),
  bucketId: u16At(record, 6) as BucketId,
  key: Buffer.from(record.subarray(keyHeaderBytes)),
});
