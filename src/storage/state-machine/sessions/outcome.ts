/** What became of one command, and its bytes where it is remembered. */
import { codeNumber } from '../../../protocol/wire/index.js';
import { writeU48 } from '../records/numbers.js';

/** The same on every replica, and the same again when the command is repeated. */
export type Outcome = {
  /** 0 ok, or the number of CONFLICT, BAD_REQUEST, TOO_LARGE or SESSION_EXPIRED (src/protocol/wire/codes.ts). */
  readonly code: number;
  /** Written revision; in a CONFLICT the revision found (0: no such key). For a delete: the revision of the deletion. */
  readonly revision: number;
  /** For a delete or a touch: whether the key was there. Otherwise true when the mutation took effect. */
  readonly found: boolean;
  /** What an increment came to, or the bytes a value has after an append. */
  readonly number?: number;
  /** What the key held before, where the command tells it and did something. */
  readonly oldValue?: Buffer;
};

/** A transaction has the key: nothing was done, and the command is to be proposed again. Nobody remembers or sends it. */
export const lockedOutcome: Outcome = { code: codeNumber('LOCKED'), revision: 0, found: false };

/** A split has given the key to another shard: nothing was done, and nobody remembers it. */
export const elsewhereOutcome: Outcome = { code: codeNumber('WRONG_SHARD'), revision: 0, found: false };

/** The request id has the outcome of another kind of write on this key: nothing was done, and that outcome stays. */
export const reusedIdOutcome: Outcome = { code: codeNumber('BAD_REQUEST'), revision: 0, found: false };

const outcomeBytes = 14;
const numberBytes = 8;
/** Of an outcome with a number, and without an old value. */
export const maxOutcomeBytes = outcomeBytes + numberBytes;
const foundFlag = 1;
const numberFlag = 2;
/** 4 and the upper four bits are those of `write-memory.ts`. */
const toldFlag = 8;
const toldLengthBytes = 4;

export const outcomeBytesOf = ({ number, oldValue }: Outcome): number =>
  outcomeBytes +
  (number === undefined ? 0 : numberBytes) +
  (oldValue === undefined ? 0 : toldLengthBytes + oldValue.length);

/**
 * sequence:u48 code:u8 flags:u8 revision:u48 [number:f64] [length:u32 old value]; flags: 1 found, 2 a number follows, 8 an old value does.
 * Gives where it ends.
 */
export function writeOutcome(bytes: Buffer, at: number, sequence: number, outcome: Outcome): number {
  const { code, found, revision, number, oldValue } = outcome;
  writeU48(bytes, sequence, at);
  bytes[at + 6] = code;
  const flags = (found ? foundFlag : 0) | (number === undefined ? 0 : numberFlag);
  bytes[at + 7] = oldValue === undefined ? flags : flags | toldFlag;
  const revisionEnd = writeU48(bytes, revision, at + 8);
  const end = number === undefined ? revisionEnd : bytes.writeDoubleBE(number, revisionEnd);
  if (oldValue === undefined) return end;
  bytes.writeUInt32BE(oldValue.length, end);
  return end + toldLengthBytes + oldValue.copy(bytes, end + toldLengthBytes);
}

export function readOutcome(bytes: Buffer, at: number): Outcome {
  const flags = bytes[at + 7] as number;
  const outcome = {
    code: bytes[at + 6] as number,
    found: (flags & foundFlag) !== 0,
    revision: bytes.readUIntBE(at + 8, 6),
  };
  const hasNumber = (flags & numberFlag) !== 0;
  const counted = hasNumber ? { ...outcome, number: bytes.readDoubleBE(at + outcomeBytes) } : outcome;
  if ((flags & toldFlag) === 0) return counted;
  const valueAt = at + outcomeBytes + (hasNumber ? numberBytes : 0) + toldLengthBytes;
  const length = bytes.readUInt32BE(valueAt - toldLengthBytes);
  return { ...counted, oldValue: Buffer.from(bytes.subarray(valueAt, valueAt + length)) };
}
