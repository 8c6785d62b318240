/**
 * What a shard remembers on disk of writes that may be asked for again, from the second feature level on: outcomes by request id,
 * beside the data they changed, and sessions that memory has no room for. Both are looked up when somebody asks again.
 *
 *   under a request key: sequence and outcome (`writeOutcome`) [old value]      under a parked key: a session (`Session.encodeTo`)
 *
 * A further flag of the outcome, 4, says that an old value follows, to the end of the record. The upper four bits of the flags are the
 * kind of the write (`requestKindOf`).
 *
 * Invariants:
 * 1. Time alone makes the shard forget, never number: a record counts in the slot of session time it was written in and in the next
 *    one. So each is remembered for as long as a slot takes, at least.
 * 2. Whether a record counts follows from the log and from its key, not from whether it was deleted already. A key of a slot that is
 *    over is never written again, so it may be deleted at any time.
 */

import { type Command, CommandKind } from '../../../protocol/wire/index.js';
import { type Outcome, outcomeBytesOf, readOutcome, writeOutcome } from './outcome.js';
import { decodeSession, type Session } from './sessions.js';

/** Who asks for one write by its request id acknowledges nothing; who numbers its writes has acknowledged what is below the first. */
export const isRequest = ({ ackedBelow }: { readonly ackedBelow: number }): boolean => ackedBelow === 0;

/** The slots whose records count, the newest first. */
export const slotsThatCount = (slot: number): readonly number[] => (slot === 0 ? [0] : [slot, slot - 1]);

const flagsAt = 7;
const oldValueFlag = 4;
const kindShift = 4;

/** Of records from before feature level 15, and of commands that are not listed below. */
export const unknownRequestKind = 0;
/** Stored on disk: add to the end, up to 14, and never reorder. */
const requestKinds: readonly CommandKind[] = [
  CommandKind.Put,
  CommandKind.Delete,
  CommandKind.Increment,
  CommandKind.Append,
  CommandKind.Touch,
  CommandKind.Purge,
  CommandKind.Transaction,
  CommandKind.GrantLease,
  CommandKind.EndLease,
];
const getdelKind = 15;

/** Writes of one kind have outcomes of one shape, so that the outcome of one can answer another. */
export function requestKindOf({ kind, maxOldValueBytes, expectedRevision }: Command): number {
  if (kind === CommandKind.Delete && maxOldValueBytes > 0) return getdelKind;
  // A refusal counts as the write that it replaces.
  return requestKinds.indexOf(kind === CommandKind.Refuse ? (expectedRevision as CommandKind) : kind) + 1;
}

export const storedRequestKind = (bytes: Buffer): number => (bytes[flagsAt] as number) >> kindShift;

export function encodeOutcome(sequence: number, outcome: Outcome, requestKind: number): Buffer {
  const { oldValue, ...plain } = outcome;
  const bytes = Buffer.allocUnsafe(outcomeBytesOf(plain) + (oldValue?.length ?? 0));
  const end = writeOutcome(bytes, 0, sequence, plain);
  bytes[flagsAt] =
    (bytes[flagsAt] as number) | (oldValue === undefined ? 0 : oldValueFlag) | (requestKind << kindShift);
  oldValue?.copy(bytes, end);
  return bytes;
}

/** undefined: it is that of another request, whose id begins alike. */
export function decodeOutcome(bytes: Buffer, sequence: number): Outcome | undefined {
  if (bytes.readUIntBE(0, 6) !== sequence) return undefined;
  const outcome = readOutcome(bytes, 0);
  if (((bytes[flagsAt] as number) & oldValueFlag) === 0) return outcome;
  return { ...outcome, oldValue: bytes.subarray(outcomeBytesOf(outcome)) };
}

export function encodeParked(session: Session): Buffer {
  const bytes = Buffer.allocUnsafe(session.encodedBytes);
  session.encodeTo(bytes, 0);
  return bytes;
}

export const decodeParked = (bytes: Buffer): Session => decodeSession(bytes, 0).session;
