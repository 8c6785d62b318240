/** The outcome of a command, and its encoding for deduplication. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { writeU48 } from '../records/numbers.js';

/** An outcome is the same on every replica, and for every retry of the command. */
export type Outcome = {
  /** 0 for success, or the number of an error code such as CONFLICT (src/protocol/wire/codes.ts). */
  readonly code: number;
  /**
   * The revision of the write or the deletion. For a CONFLICT it is the key's current revision, or 0 if the key does
   * not exist.
   */
  readonly revision: number;
  /** For a delete or a touch, whether the key existed. Otherwise true if the mutation took effect. */
  readonly found: boolean;
  /** The result of an increment, the length after an append, the expiry time that a read found, or a write's time. */
  readonly number?: number;
  /** The key's old value, if the command returns it and took effect. */
  readonly oldValue?: Buffer;
};

/**
 * A transaction has locked the key. Nothing was done, and the command must be proposed again. This outcome is neither
 * remembered nor sent.
 */
export const lockedOutcome: Outcome = { code: codeNumber('LOCKED'), revision: 0, found: false };

/** A split has moved the key to another shard. Nothing was done, and this outcome is not remembered. */
export const wrongShardOutcome: Outcome = { code: codeNumber('WRONG_SHARD'), revision: 0, found: false };

/**
 * The request id was already used for another kind of write on this key. Nothing was done, and the earlier outcome
 * stays.
 */
export const reusedIdOutcome: Outcome = { code: codeNumber('BAD_REQUEST'), revision: 0, found: false };

const outcomeBytes = 14;
const numberBytes = 8;
/** The encoded size of an outcome with a number and without an old value. */
export const maxOutcomeBytes = outcomeBytes + numberBytes;
const foundFlag = 1;
const numberFlag = 2;
/** The flag 4 and the upper four bits are used by `request-records.ts`. */
const oldValueFlag = 8;
const oldValueLengthBytes = 4;

export const outcomeBytesOf = ({ number, oldValue }: Outcome): number =>
  outcomeBytes +
  (number === undefined ? 0 : numberBytes) +
  (oldValue === undefined ? 0 : oldValueLengthBytes + oldValue.length);

/**
 * Encodes an outcome, and returns the offset after it.
 *
 *   sequence:u48 code:u8 flags:u8 revision:u48 [number:f64] [length:u32 old value]
 *   flags: 1 found, 2 a number follows, 8 an old value follows
 */
export function writeOutcome(bytes: Buffer, offset: number, sequence: number, outcome: Outcome): number {
  const { code, found, revision, number, oldValue } = outcome;
  writeU48(bytes, sequence, offset);
  bytes[offset + 6] = code;
  const flags = (found ? foundFlag : 0) | (number === undefined ? 0 : numberFlag);
  bytes[offset + 7] = oldValue === undefined ? flags : flags | oldValueFlag;
  const revisionEnd = writeU48(bytes, revision, offset + 8);
  const end = number === undefined ? revisionEnd : bytes.writeDoubleBE(number, revisionEnd);
  if (oldValue === undefined) return end;
  bytes.writeUInt32BE(oldValue.length, end);
  return end + oldValueLengthBytes + oldValue.copy(bytes, end + oldValueLengthBytes);
}

export function readOutcome(bytes: Buffer, offset: number): Outcome {
  const flags = bytes[offset + 7] as number;
  const outcome = {
    code: bytes[offset + 6] as number,
    found: (flags & foundFlag) !== 0,
    revision: bytes.readUIntBE(offset + 8, 6),
  };
  const hasNumber = (flags & numberFlag) !== 0;
  const withNumber = hasNumber ? { ...outcome, number: bytes.readDoubleBE(offset + outcomeBytes) } : outcome;
  if ((flags & oldValueFlag) === 0) return withNumber;
  const valueOffset = offset + outcomeBytes + (hasNumber ? numberBytes : 0) + oldValueLengthBytes;
  const length = bytes.readUInt32BE(valueOffset - oldValueLengthBytes);
  return { ...withNumber, oldValue: Buffer.from(bytes.subarray(valueOffset, valueOffset + length)) };
}
