/**
 * The keys of a shard's two-phase commit records (docs/internals/data-format.md). They are stored under a ring
 * position, like the keys that they refer to. The primary key of a transaction determines its primary shard.
 *
 *   lock key     = "t" ring:u32 1 bucket:u16 user-key      value = a KeyLock
 *   decision key = "t" ring:u32 2 attempt:8 bytes          value = a Decision; the position is that of the primary key
 *   aborted      = "t" ring:u32 3 attempt:8 bytes          value = session time:u48 of the abort; the same position
 */
import { ringHash } from '../../../protocol/ring/index.js';
import { Branch, type KeyLock, type KeyName, type KeyPlan } from '../../../protocol/wire/index.js';
import type { Arc } from './keys.js';
import { writeU16, writeU32 } from './numbers.js';

const transactionTag = 0x74;
const ringEnd = 0x1_0000_0000;
const kindOffset = 5;
const headerBytes = 6;
const lockKind = 1;
const decisionKind = 2;
const abortedKind = 3;

function allocateKey(ringPosition: number, kind: number, suffixBytes: number): Buffer {
  const key = Buffer.allocUnsafe(headerBytes + suffixBytes);
  key[0] = transactionTag;
  writeU32(key, ringPosition, 1);
  key[kindOffset] = kind;
  return key;
}

export function lockKey({ bucketId, key }: KeyName): Buffer {
  const bytes = allocateKey(ringHash(key), lockKind, 2 + key.length);
  writeU16(bytes, bucketId, headerBytes);
  key.copy(bytes, headerBytes + 2);
  return bytes;
}

function attemptKey(primaryKey: KeyName, kind: number, attempt: Buffer): Buffer {
  const bytes = allocateKey(ringHash(primaryKey.key), kind, attempt.length);
  attempt.copy(bytes, headerBytes);
  return bytes;
}

export const decisionKey = (primaryKey: KeyName, attempt: Buffer): Buffer =>
  attemptKey(primaryKey, decisionKind, attempt);
export const abortedAttemptKey = (primaryKey: KeyName, attempt: Buffer): Buffer =>
  attemptKey(primaryKey, abortedKind, attempt);

export const transactionKeyRingPosition = (key: Buffer): number => key.readUInt32BE(1);

/** The decoded key of a transaction record. */
export type TransactionRecordKey =
  { readonly lock: KeyName } | { readonly attempt: Buffer; readonly isAborted: boolean };

export const decodeTransactionKey = (key: Buffer): TransactionRecordKey =>
  key[kindOffset] === lockKind
    ? { lock: { bucketId: key.readUInt16BE(headerBytes) as KeyName['bucketId'], key: key.subarray(headerBytes + 2) } }
    : { attempt: key.subarray(headerBytes), isAborted: key[kindOffset] === abortedKind };

/** The change that a lock makes once its transaction has taken this branch. Null if the key stays as it is. */
export function planOf({ thenPlan, elsePlan }: KeyLock, branch: number): KeyPlan | null {
  if (branch === Branch.None) return null;
  return branch === Branch.Then ? thenPlan : elsePlan;
}

/** The range of the transaction records on a shard's arc. */
export const transactionRange = ({ start, end }: Arc): { readonly gte: Buffer; readonly lt: Buffer } => ({
  gte: allocateKey(start, 0, 0),
  lt: end >= ringEnd ? Buffer.from([transactionTag + 1]) : allocateKey(end, 0, 0),
});
