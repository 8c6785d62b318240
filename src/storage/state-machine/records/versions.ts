/**
 * The on-disk format of a key's history (docs/internals/data-format.md). Older versions are stored inside the value's
 * record, so they move with it and no other code has to know about them.
 *
 *   versions = head older*                                   of the value itself, then the older ones, newest first
 *   older    = revision:u48 head length:u32 bytes
 *   head     = written:u48 kind:u8 [ttl:u48]
 *
 * The highest bit of `kind` is `afterGap`. The next three are the `Mark` of a removal in an ordered bucket. Only such a bucket
 * has the flags for the other `VersionTraits`, and so heads of two sizes.
 *
 * A removed key that keeps its history is a record without a value whose TTL expired in 1970, so no read sees it.
 */
import { emptyBytes } from '../../../base/index.js';
import { KeyChange, type Mark, type Version } from '../../../protocol/wire/index.js';
import { u32At, u48At, writeU48 } from './numbers.js';
import { encodedHistoryIn, isLive, type StoredValue, valueIn } from './stored-values.js';

/** The expiry time that marks a removed key with history. No real TTL ends at this time. */
export const removedKeyExpiryMs = 1;

const headerBytes = 7;
/** The size of an older version without its value. */
const olderVersionHeaderBytes = 17;
const markShift = 4;
const createFlag = 4;
const ttlFlag = 8;
const gapFlag = 128;
const ttlBytes = 6;
/**
 * The maximum size of a value and its history together. The oldest versions are dropped to fit; the value itself is
 * always kept. While that leaves fewer versions than the bucket keeps, the oldest has `afterGap`.
 */
export const maxValueWithHistoryBytes = 900_000;

type VersionHeader = Pick<Version, 'writtenAtMs' | 'kind' | 'mark' | 'isCreate' | 'ownTtlMs' | 'afterGap'>;

const traitBytesOf = ({ ownTtlMs }: VersionHeader): number => (ownTtlMs ? ttlBytes : 0);

/** The size of a version behind a newer one. */
export const olderVersionBytes = (version: Version): number =>
  olderVersionHeaderBytes + traitBytesOf(version) + version.value.length;

export const isRemoved = ({ expiresAtMs }: Pick<StoredValue, 'expiresAtMs'>): boolean =>
  expiresAtMs === removedKeyExpiryMs;

/** Whether the record still has a value whose TTL is over. */
export const hasExpired = (stored: StoredValue, timeMs: number): boolean =>
  !isRemoved(stored) && !isLive(stored, timeMs);

/** The time at which a key that has only its history left was removed. */
export const removalTimeMs = (removedValue: StoredValue): number =>
  readHeader(encodedHistoryIn(removedValue)).writtenAtMs;

/** The end offset of the older versions to keep: at most `left` of them, within `maxBytes`. */
function retainedEndOffset(olderVersions: Buffer, maxOlderCount: number, maxBytes: number): number {
  let end = 0;
  for (let count = 0; count < maxOlderCount && end < olderVersions.length; count++) {
    const nextEnd = end + olderVersionHeaderBytes + olderVersions.readUInt32BE(end + olderVersionHeaderBytes - 4);
    if (nextEnd > maxBytes) break;
    end = nextEnd;
  }
  return end;
}

function writeHeader(
  bytes: Buffer,
  offset: number,
  { writtenAtMs, kind, mark = 0, isCreate, ownTtlMs, afterGap }: VersionHeader,
): number {
  const flags = (isCreate ? createFlag : 0) | (ownTtlMs ? ttlFlag : 0) | (afterGap ? gapFlag : 0);
  bytes[writeU48(bytes, writtenAtMs, offset)] = kind | flags | (mark << markShift);
  return ownTtlMs ? writeU48(bytes, ownTtlMs, offset + headerBytes) : offset + headerBytes;
}

/** The write time and the kind of the newest version. A value without history counts as a put at an unknown time. */
function readHeader(versions: Buffer, offset = 0): VersionHeader {
  if (versions.length === 0) return { writtenAtMs: 0, kind: KeyChange.Put };
  const byte = versions[offset + headerBytes - 1] as number;
  if (byte < gapFlag) return headerOf(byte, versions, offset);
  return { ...headerOf(byte - gapFlag, versions, offset), afterGap: true };
}

function headerOf(byte: number, versions: Buffer, offset: number): VersionHeader {
  const writtenAtMs = u48At(versions, offset);
  const kind = (byte % createFlag) as KeyChange;
  if (byte < createFlag) return { writtenAtMs, kind };
  if (byte & createFlag) return { writtenAtMs, kind, isCreate: true };
  const mark = (byte >> markShift) as Mark;
  if (byte & ttlFlag) return { writtenAtMs, kind, mark, ownTtlMs: u48At(versions, offset + headerBytes) };
  return { writtenAtMs, kind, mark };
}

/**
 * Encodes the history for a new version of `valueBytes` that replaces `previous`. `maxVersions` includes the new version.
 * If `previous` had expired, `expiryRevision` is the revision of that expiry.
 */
export function encodeHistoryAfter(
  newHeader: VersionHeader,
  valueBytes: number,
  previous: StoredValue | undefined,
  maxVersions: number,
  expiryRevision = 0,
  marksGap = true,
): Buffer {
  const versions = previous === undefined ? emptyBytes : encodedHistoryIn(previous);
  const value = previous === undefined ? emptyBytes : valueIn(previous);
  const maxOlderCount = maxVersions - 1 - Number(expiryRevision > 0);
  const remainingBytes =
    maxValueWithHistoryBytes -
    valueBytes -
    (expiryRevision > 0 ? olderVersionHeaderBytes : 0) -
    olderVersionHeaderBytes -
    value.length;
  const keepsPrevious = previous !== undefined && maxOlderCount > 0 && remainingBytes >= 0;
  const olderVersions = versions.subarray(headerBytes);
  const retainedBytes = keepsPrevious ? retainedEndOffset(olderVersions, maxOlderCount - 1, remainingBytes) : 0;
  const previousBytes = keepsPrevious ? olderVersionHeaderBytes + value.length : 0;
  const bytes = Buffer.allocUnsafe(
    headerBytes + (expiryRevision > 0 ? olderVersionHeaderBytes : 0) + previousBytes + retainedBytes,
  );
  let offset = writeHeader(bytes, 0, newHeader);
  if (expiryRevision > 0)
    offset = writeOlderVersion(
      bytes,
      offset,
      expiryRevision,
      { writtenAtMs: newHeader.writtenAtMs, kind: KeyChange.Expire },
      emptyBytes,
    );
  if (keepsPrevious) offset = writeOlderVersion(bytes, offset, previous.revision, readHeader(versions), value);
  olderVersions.copy(bytes, offset, 0, retainedBytes);
  const hasDropped = previous !== undefined && (!keepsPrevious || retainedBytes < olderVersions.length);
  if (marksGap) updateGapFlag(bytes, maxVersions, hasDropped);
  return bytes;
}

/** For the history of a sharded bucket. A write that drops a version and leaves fewer than `maxVersions` has dropped it for its size. */
function updateGapFlag(versions: Buffer, maxVersions: number, hasDropped: boolean): void {
  let [oldestHeaderOffset, count] = [0, 1];
  for (let offset = headerBytes; offset < versions.length; count++) {
    oldestHeaderOffset = offset + 6;
    offset += olderVersionHeaderBytes + u32At(versions, offset + olderVersionHeaderBytes - 4);
  }
  const flagOffset = oldestHeaderOffset + headerBytes - 1;
  const byte = versions[flagOffset] as number;
  if (count >= maxVersions) versions[flagOffset] = byte & ~gapFlag;
  else if (hasDropped) versions[flagOffset] = byte | gapFlag;
}

function writeOlderVersion(
  bytes: Buffer,
  start: number,
  revision: number,
  header: VersionHeader,
  value: Buffer,
): number {
  const offset = bytes.writeUInt32BE(value.length, writeHeader(bytes, writeU48(bytes, revision, start), header));
  return offset + value.copy(bytes, offset);
}

/** Encodes the history that is stored with the first of these versions, which is the newest. */
export function encodeVersionList([newestVersion, ...olderVersions]: readonly [Version, ...Version[]]): Buffer {
  if (olderVersions.length === 0 && newestVersion.writtenAtMs === 0 && newestVersion.kind === KeyChange.Put)
    return emptyBytes;
  const bytes = Buffer.allocUnsafe(
    olderVersions.reduce((sum, version) => sum + olderVersionBytes(version), headerBytes + traitBytesOf(newestVersion)),
  );
  let offset = writeHeader(bytes, 0, newestVersion);
  for (const version of olderVersions)
    offset = writeOlderVersion(bytes, offset, version.revision, version, version.value);
  return bytes;
}

const traitBytesAt = (versions: Buffer, headerOffset: number): number =>
  (versions[headerOffset + headerBytes - 1] as number) & ttlFlag ? ttlBytes : 0;

/** One of `versionsOf`. Hot path: a replay calls it for every version, so it decodes none of those that it passes. */
export function versionAt(
  stored: StoredValue,
  revision: number,
): { readonly header: VersionHeader; readonly value: Buffer } | undefined {
  const versions = encodedHistoryIn(stored);
  if (stored.revision === revision) return { header: readHeader(versions), value: valueIn(stored) };
  for (let offset = headerBytes + traitBytesAt(versions, 0); offset < versions.length;) {
    const valueOffset = offset + olderVersionHeaderBytes + traitBytesAt(versions, offset + 6);
    const end = valueOffset + u32At(versions, valueOffset - 4);
    if (u48At(versions, offset) === revision)
      return { header: readHeader(versions, offset + 6), value: versions.subarray(valueOffset, end) };
    offset = end;
  }
  return undefined;
}

/** Yields all versions of a key, newest first. The values are views. */
export function* versionsOf(stored: StoredValue): Generator<Version> {
  const versions = encodedHistoryIn(stored);
  const newestVersion = readHeader(versions);
  yield { revision: stored.revision, ...newestVersion, value: valueIn(stored) };
  for (let offset = headerBytes + traitBytesOf(newestVersion); offset < versions.length;) {
    const header = readHeader(versions, offset + 6);
    const valueOffset = offset + olderVersionHeaderBytes + traitBytesOf(header);
    const end = valueOffset + versions.readUInt32BE(valueOffset - 4);
    yield { revision: u48At(versions, offset), ...header, value: versions.subarray(valueOffset, end) };
    offset = end;
  }
}
