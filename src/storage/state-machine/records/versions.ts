/**
 * The on-disk format of a key's history (docs/internals/data-format.md). Older versions are stored inside the value's
 * record, so they move with it and no other code has to know about them.
 *
 *   versions = head older*                                   of the value itself, then the older ones, newest first
 *   older    = revision:u48 head length:u32 bytes
 *   head     = written:u48 kind:u8 [ttl:u48]
 *
 * The upper four bits of `kind` are the `Mark` of a removal in an ordered bucket. Only such a bucket has the flags for
 * `VersionTraits`, and so heads of two sizes.
 *
 * A removed key that keeps its history is a record without a value whose TTL expired in 1970, so no read sees it.
 */
import { emptyBytes } from '../../../base/index.js';
import { KeyChange, type Mark, type Version } from '../../../protocol/wire/index.js';
import { u48At, writeU48 } from './numbers.js';
import { type StoredValue, valueIn, versionsIn } from './stored-values.js';

/** The expiry time that marks a removed key with history. No real TTL ends at this time. */
export const removedAtMs = 1;

const headBytes = 7;
/** The size of an older version without its value. */
export const olderBytes = 17;
const markShift = 4;
const createFlag = 4;
const ttlFlag = 8;
const ttlBytes = 6;
/**
 * The maximum size of a value and its history together. The oldest versions are dropped to fit; the value itself is
 * always kept.
 */
export const maxVersionsBytes = 900_000;

type Head = Pick<Version, 'writtenAtMs' | 'kind' | 'mark' | 'isCreate' | 'ownTtlMs'>;

const traitBytesOf = ({ ownTtlMs }: Head): number => (ownTtlMs ? ttlBytes : 0);

/** The size of a version behind a newer one. */
export const bytesAsOlder = (version: Version): number => olderBytes + traitBytesOf(version) + version.value.length;

export const isRemoved = ({ expiresAtMs }: Pick<StoredValue, 'expiresAtMs'>): boolean => expiresAtMs === removedAtMs;

/** The time at which a key that has only its history left was removed. */
export const endedAtMs = (left: StoredValue): number => headOf(versionsIn(left)).writtenAtMs;

/** The end offset of the older versions to keep: at most `left` of them, within `maxBytes`. */
function endOf(older: Buffer, left: number, maxBytes: number): number {
  let end = 0;
  for (let count = 0; count < left && end < older.length; count++) {
    const next = end + olderBytes + older.readUInt32BE(end + olderBytes - 4);
    if (next > maxBytes) break;
    end = next;
  }
  return end;
}

function writeHead(bytes: Buffer, at: number, { writtenAtMs, kind, mark = 0, isCreate, ownTtlMs }: Head): number {
  const flags = (isCreate ? createFlag : 0) | (ownTtlMs ? ttlFlag : 0);
  bytes[writeU48(bytes, writtenAtMs, at)] = kind | flags | (mark << markShift);
  return ownTtlMs ? writeU48(bytes, ownTtlMs, at + headBytes) : at + headBytes;
}

/** The write time and the kind of the newest version. A value without history counts as a put at an unknown time. */
function headOf(versions: Buffer): Head {
  if (versions.length === 0) return { writtenAtMs: 0, kind: KeyChange.Put };
  const byte = versions[headBytes - 1] as number;
  const head = { writtenAtMs: u48At(versions, 0), kind: (byte % createFlag) as KeyChange };
  if (byte < createFlag) return head;
  if (byte & createFlag) return { ...head, isCreate: true };
  const mark = (byte >> markShift) as Mark;
  return byte & ttlFlag ? { ...head, mark, ownTtlMs: u48At(versions, headBytes) } : { ...head, mark };
}

/**
 * Encodes the history for a new version of `valueBytes` that replaces `before`. `maxVersions` includes the new version.
 * If `before` had expired, `ended` is the revision of that expiry.
 */
export function versionsAfter(
  written: Head,
  valueBytes: number,
  before: StoredValue | undefined,
  maxVersions: number,
  ended = 0,
): Buffer {
  const versions = before === undefined ? emptyBytes : versionsIn(before);
  const value = before === undefined ? emptyBytes : valueIn(before);
  const left = maxVersions - 1 - Number(ended > 0);
  const bytesLeft = maxVersionsBytes - valueBytes - (ended > 0 ? olderBytes : 0) - olderBytes - value.length;
  const hasBefore = before !== undefined && left > 0 && bytesLeft >= 0;
  const older = versions.subarray(headBytes);
  const kept = hasBefore ? endOf(older, left - 1, bytesLeft) : 0;
  const beforeBytes = hasBefore ? olderBytes + value.length : 0;
  const bytes = Buffer.allocUnsafe(headBytes + (ended > 0 ? olderBytes : 0) + beforeBytes + kept);
  let at = writeHead(bytes, 0, written);
  if (ended > 0)
    at = writeOlder(bytes, at, ended, { writtenAtMs: written.writtenAtMs, kind: KeyChange.Expire }, emptyBytes);
  if (hasBefore) at = writeOlder(bytes, at, before.revision, headOf(versions), value);
  older.copy(bytes, at, 0, kept);
  return bytes;
}

function writeOlder(bytes: Buffer, start: number, revision: number, head: Head, value: Buffer): number {
  const at = bytes.writeUInt32BE(value.length, writeHead(bytes, writeU48(bytes, revision, start), head));
  return at + value.copy(bytes, at);
}

/** Encodes the history that is stored with the first of these versions, which is the newest. */
export function versionsBehind([newest, ...older]: readonly [Version, ...Version[]]): Buffer {
  if (older.length === 0 && newest.writtenAtMs === 0 && newest.kind === KeyChange.Put) return emptyBytes;
  const bytes = Buffer.allocUnsafe(
    older.reduce((sum, one) => sum + bytesAsOlder(one), headBytes + traitBytesOf(newest)),
  );
  let at = writeHead(bytes, 0, newest);
  for (const version of older) at = writeOlder(bytes, at, version.revision, version, version.value);
  return bytes;
}

/** Yields all versions of a key, newest first. The values are views. */
export function* versionsOf(stored: StoredValue): Generator<Version> {
  const versions = versionsIn(stored);
  const newest = headOf(versions);
  yield { revision: stored.revision, ...newest, value: valueIn(stored) };
  for (let at = headBytes + traitBytesOf(newest); at < versions.length; ) {
    const head = headOf(versions.subarray(at + 6));
    const valueAt = at + olderBytes + traitBytesOf(head);
    const end = valueAt + versions.readUInt32BE(valueAt - 4);
    yield { revision: u48At(versions, at), ...head, value: versions.subarray(valueAt, end) };
    at = end;
  }
}
