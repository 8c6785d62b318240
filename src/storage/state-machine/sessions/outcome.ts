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
  readonly number?: number | undefined;
  /** The key's old value, if the command returns it and took effect. */
  readonly oldValue?: Buffer | undefined;
  /** In an application's session: the kind and the key of the command, as a latin1 string of at most 255 bytes. */
  readonly origin?: string;
};

/**
 * A transaction has locked the key. Nothing was done, and the command must be proposed again. This outcome is neither
 * remembered nor sent.
 */
export const lockedOutcome: Outcome = { code: codeNumber('LOCKED'), revision: 0, found: false };

/** A split has moved the key to another shard. Nothing was done, and this outcome is not remembered. */
export const wrongShardOutcome: Outcome = { code: codeNumber('WRONG_SHARD'), revision: 0, found: false };

/**
 * The request id or the application's sequence was already used for another write. Nothing was done, and the earlier
 * outcome stays.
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
/** Only in sessions. */
const originFlag = 16;

export const outcomeBytesOf = ({ number, oldValue, origin }: Outcome): number =>
  outcomeBytes +
  (origin === undefined ? 0 : 1 + origin.length) +
  (number === undefined ? 0 : numberBytes) +
  (oldValue === undefined ? 0 : oldValueLengthBytes + oldValue.length);

/**
 * Encodes an outcome, and returns the offset after it.
 *
 *   sequence:u48 code:u8 flags:u8 revision:u48 [number:f64] [length:u32 old value] [length:u8 origin]
 *   flags: 1 found, 2 a number follows, 8 an old value follows, 16 an origin follows
 */
export function writeOutcome(bytes: Buffer, offset: number, sequence: number, outcome: Outcome): number {
  const { code, found, revision, number, oldValue, origin } = outcome;
  writeU48(bytes, sequence, offset);
  bytes[offset + 6] = code;
  const flags =
    (found ? foundFlag : 0) | (number === undefined ? 0 : numberFlag) | (origin === undefined ? 0 : originFlag);
  bytes[offset + 7] = oldValue === undefined ? flags : flags | oldValueFlag;
  const revisionEnd = writeU48(bytes, revision, offset + 8);
  let end = number === undefined ? revisionEnd : bytes.writeDoubleBE(number, revisionEnd);
  if (oldValue !== undefined) {
    bytes.set(oldValue, bytes.writeUInt32BE(oldValue.length, end));
    end += oldValueLengthBytes + oldValue.length;
  }
  if (origin === undefined) return end;
  bytes[end++] = origin.length;
  for (let index = 0; index < origin.length; index++) bytes[end++] = origin.charCodeAt(index);
  return end;
}

/** Loading a session table reads many outcomes, and assigning a field costs a fraction of a spread. */
type OutcomeDraft = { -readonly [Field in keyof Outcome]: Outcome[Field] };

export function readSessionOutcome(bytes: Buffer, offset: number): Outcome {
  const outcome: OutcomeDraft = readOutcome(bytes, offset);
  if (((bytes[offset + 7] as number) & originFlag) === 0) return outcome;
  const start = offset + outcomeBytesOf(outcome) + 1;
  outcome.origin = bytes.toString('latin1', start, start + (bytes[start - 1] as number));
  return outcome;
}

/** Reads all but the origin. */
export function readOutcome(bytes: Buffer, offset: number): Outcome {
  const flags = bytes[offset + 7] as number;
  const outcome: OutcomeDraft = {
    code: bytes[offset + 6] as number,
    found: (flags & foundFlag) !== 0,
    revision: bytes.readUIntBE(offset + 8, 6),
  };
  const hasNumber = (flags & numberFlag) !== 0;
  if (hasNumber) outcome.number = bytes.readDoubleBE(offset + outcomeBytes);
  if ((flags & oldValueFlag) === 0) return outcome;
  const valueOffset = offset + outcomeBytes + (hasNumber ? numberBytes : 0) + oldValueLengthBytes;
  const length = bytes.readUInt32BE(valueOffset - oldValueLengthBytes);
  outcome.oldValue = Buffer.from(bytes.subarray(valueOffset, valueOffset + length));
  return outcome;
}
