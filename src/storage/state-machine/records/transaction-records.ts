/**
 * The keys of a shard's two-phase commit records (docs/internals/data-format.md). They are stored under a ring
 * position, like the keys that they refer to. The `home` key of a transaction determines its primary shard.
 *
 *   lock key     = "t" ring:u32 1 bucket:u16 user-key      value = a KeyLock
 *   decision key = "t" ring:u32 2 attempt:8 bytes          value = a Decision; the position is that of the home key
 *   aborted      = "t" ring:u32 3 attempt:8 bytes          value = session time:u48 of the abort; the same position
 */
import { ringHash } from '../../../protocol/ring/index.js';
import type { KeyName } from '../../../protocol/wire/index.js';
import type { Arc } from './keys.js';
import { writeU16, writeU32 } from './numbers.js';

const transactionTag = 0x74;
const ringEnd = 0x1_0000_0000;
const kindAt = 5;
const headBytes = 6;
const lockKind = 1;
const decisionKind = 2;
const givenUpKind = 3;

function headOf(ring: number, kind: number, bytes: number): Buffer {
  const key = Buffer.allocUnsafe(headBytes + bytes);
  key[0] = transactionTag;
  writeU32(key, ring, 1);
  key[kindAt] = kind;
  return key;
}

export function lockKey({ bucketId, key }: KeyName): Buffer {
  const bytes = headOf(ringHash(key), lockKind, 2 + key.length);
  writeU16(bytes, bucketId, headBytes);
  key.copy(bytes, headBytes + 2);
  return bytes;
}

function attemptKey(home: KeyName, kind: number, attempt: Buffer): Buffer {
  const bytes = headOf(ringHash(home.key), kind, attempt.length);
  attempt.copy(bytes, headBytes);
  return bytes;
}

export const decisionKey = (home: KeyName, attempt: Buffer): Buffer => attemptKey(home, decisionKind, attempt);
export const givenUpKey = (home: KeyName, attempt: Buffer): Buffer => attemptKey(home, givenUpKind, attempt);

export const ringOfTransactionKey = (key: Buffer): number => key.readUInt32BE(1);

/** The decoded key of a transaction record. */
export type TransactionRecordKey =
  | { readonly lock: KeyName }
  | { readonly attempt: Buffer; readonly isGivenUp: boolean };

export const readTransactionKey = (key: Buffer): TransactionRecordKey =>
  key[kindAt] === lockKind
    ? { lock: { bucketId: key.readUInt16BE(headBytes) as KeyName['bucketId'], key: key.subarray(headBytes + 2) } }
    : { attempt: key.subarray(headBytes), isGivenUp: key[kindAt] === givenUpKind };

/** The range of the transaction records on a shard's arc. */
export const transactionRange = ({ start, end }: Arc): { readonly gte: Buffer; readonly lt: Buffer } => ({
  gte: headOf(start, 0, 0),
  lt: end >= ringEnd ? Buffer.from([transactionTag + 1]) : headOf(end, 0, 0),
});
