/**
 * The on-disk deduplication records that make retries idempotent, from the second feature level on. They are outcomes
 * by request id, stored under the ring position of the changed key, and *parked* sessions, which were evicted from
 * memory. Both are looked up when a write may be a retry.
 *
 *   under a request key: sequence and outcome (`writeOutcome`) [length:u32 owner] [old value]
 *   under a parked key:  a session (`Session.encodeTo`), or a placeholder if it was loaded again
 *   under a page key:    older outcomes of a session (`outcome-pages.ts`)
 *
 * The outcome flag 4 means that an old value follows, up to the end of the record. The upper four bits of the flags are
 * the kind of the write (`requestKindOf`). The flag 8 means that the *owner* is there (`ownerOf`).
 *
 * Invariants:
 * 1. Records expire by time, never by count. A record is valid in the slot of session time in which it was written and
 *    in the next one, so it is kept for at least one full slot.
 * 2. Whether a record is valid follows from the log and its key, not from whether it has been deleted yet. A key of a
 *    past slot is never written again, so an expired record may be deleted at any time.
 */

import { createHash } from 'node:crypto';
import { bytesToMapKey } from '../../../base/index.js';
import { CommandKind, type LogCommand, type Operation, okCode } from '../../../protocol/wire/index.js';
import { clientIdBytes, requestRecordKey } from '../records/deduplication-keys.js';
import { lastBucketId } from '../records/keys.js';
import { type Outcome, outcomeBytesOf, readOutcome, writeOutcome } from './outcome.js';

/**
 * Whether a caller is a single request with its own id. Such a caller acknowledges nothing, whereas a client that
 * numbers its writes has an `ackedBelow` of at least 1.
 */
export const isRequestIdCaller = ({ ackedBelow }: { readonly ackedBelow: number }): boolean => ackedBelow === 0;

/** The slots whose records are valid, newest first. */
export const liveSessionSlots = (slot: number): readonly number[] => (slot === 0 ? [0] : [slot, slot - 1]);

const flagsOffset = 7;
const oldValueFlag = 4;
const kindShift = 4;

/** The kind of records from before feature level 15, and of commands that are not listed below. */
export const unknownRequestKind = 0;
/** The positions in this list are stored on disk: only append, up to 14 kinds, and never reorder. */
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
  CommandKind.Get,
  CommandKind.Exists,
];
const getdelKind = 15;

/**
 * The kind of write that is stored with a request's outcome. Writes of one kind have outcomes of the same shape, so a
 * remembered outcome is returned only to a retry of the same kind.
 */
export function requestKindOf({ kind, maxOldValueBytes, expectedRevision }: LogCommand): number {
  if (kind === CommandKind.Delete && maxOldValueBytes > 0) return getdelKind;
  // A `Refuse` command counts as the write that it replaces, whose kind it carries in `expectedRevision`.
  return requestKinds.indexOf(kind === CommandKind.Refuse ? (expectedRevision as CommandKind) : kind) + 1;
}

export const storedRequestKind = (bytes: Buffer): number => (bytes[flagsOffset] as number) >> kindShift;

const ownerHashBytes = 32;

/**
 * Identifies the key that a record belongs to. The record's own key has only hashes for which a login for other keys can
 * find a collision.
 */
export const ownerOf = (key: Buffer): Buffer =>
  key.length < ownerHashBytes ? key : createHash('sha256').update(key).digest();

/** A record from before feature level 19 has no owner. */
export const isOfOtherKey = (bytes: Buffer, key: Buffer): boolean =>
  readOutcome(bytes, 0).oldValue?.equals(ownerOf(key)) === false;

export function encodeOutcome(sequence: number, outcome: Outcome, requestKind: number, owner?: Buffer): Buffer {
  const { code, revision, found, number, oldValue } = outcome;
  // The owner has the place in which a session keeps the old value.
  const baseOutcome = { code, revision, found, number, oldValue: owner };
  const bytes = Buffer.allocUnsafe(outcomeBytesOf(baseOutcome) + (oldValue?.length ?? 0));
  const end = writeOutcome(bytes, 0, sequence, baseOutcome);
  bytes[flagsOffset] =
    (bytes[flagsOffset] as number) | (oldValue === undefined ? 0 : oldValueFlag) | (requestKind << kindShift);
  oldValue?.copy(bytes, end);
  return bytes;
}

/** Returns undefined if the record belongs to another request whose id has the same prefix. */
export function decodeOutcome(bytes: Buffer, sequence: number): Outcome | undefined {
  if (bytes.readUIntBE(0, 6) !== sequence) return undefined;
  const baseOutcome = readOutcome(bytes, 0);
  const { oldValue: _owner, ...outcome } = baseOutcome;
  if (((bytes[flagsOffset] as number) & oldValueFlag) === 0) return outcome;
  return { ...outcome, oldValue: bytes.subarray(outcomeBytesOf(baseOutcome)) };
}

export type WriteIdentity = Pick<Operation, 'bucketId' | 'key' | 'clientId' | 'sequence'>;

/** The keys under which the write's outcome may be. The write may be malformed, since that is one reason to refuse it. */
export function requestKeysOf(slot: number, write: WriteIdentity): Buffer[] {
  if (write.clientId.length !== clientIdBytes || write.bucketId > lastBucketId) return [];
  return liveSessionSlots(slot).map((writtenSlot) =>
    requestRecordKey(write, bytesToMapKey(write.clientId), writtenSlot),
  );
}

export const isSuccessRecordFor = (record: Buffer | undefined, { sequence }: WriteIdentity): boolean =>
  record !== undefined && decodeOutcome(record, sequence)?.code === okCode;
