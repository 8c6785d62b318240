/**
 * The on-disk format of values in the engine (docs/internals/data-format.md).
 *
 *   value = flags:u8 revision:u48 [expires:u48] [length of versions:u32] bytes [versions] [crc:u32]
 */
import { assert, emptyBytes } from '../../../base/index.js';
import { u32At, u48At, writeU32, writeU48 } from './numbers.js';

/** A value with its metadata. */
export type StoredValue = {
  readonly revision: number;
  /** Milliseconds since 1970, or 0 for no expiry. */
  readonly expiresAtMs: number;
  /** The value as it is stored in the engine. */
  readonly encoded: Buffer;
};

/** What memory knows of a key: its value, null if it does not exist, or undefined if only the engine can tell. */
export type CachedValue = StoredValue | null | undefined;

/** The value has an expiry time. */
const expiresFlag = 1;
/** The last four bytes are a checksum (`checksums.ts`). */
const checksumFlag = 2;
/** Older versions follow the user's bytes (`versions.ts`). */
const versionsFlag = 4;
/** A write gave the key its TTL. Without this flag, the TTL may be the bucket's. */
const ownTtlFlag = 8;
const versionsLengthBytes = 4;
const revisionOffset = 1;
const expiryOffset = 7;
export const checksumBytes = 4;
const headerBytesOf = (flags: number): number =>
  ((flags & expiresFlag) === 0 ? 7 : 13) + ((flags & versionsFlag) === 0 ? 0 : versionsLengthBytes);
const checksumBytesOf = (flags: number): number => ((flags & checksumFlag) === 0 ? 0 : checksumBytes);

/** The size of the history of the stored value at `offset`. */
function versionsBytesAt(bytes: Buffer, offset: number): number {
  const flags = bytes[offset] as number;
  return (flags & versionsFlag) === 0 ? 0 : u32At(bytes, offset + headerBytesOf(flags) - versionsLengthBytes);
}

/** The number of bytes before the user's bytes in the stored value at `offset`. */
export const valueHeaderBytesAt = (bytes: Buffer, offset: number): number => headerBytesOf(bytes[offset] as number);
/** The number of bytes after the user's bytes in the stored value at `offset`. */
export const valueTrailerBytesAt = (bytes: Buffer, offset: number): number =>
  versionsBytesAt(bytes, offset) + checksumBytesOf(bytes[offset] as number);
export const hasChecksumAt = (bytes: Buffer, offset: number): boolean =>
  ((bytes[offset] as number) & checksumFlag) !== 0;
export const revisionOfValueAt = (bytes: Buffer, offset: number): number => u48At(bytes, offset + revisionOffset);
export const expiryOfValueAt = (bytes: Buffer, offset: number): number =>
  ((bytes[offset] as number) & expiresFlag) === 0 ? 0 : u48At(bytes, offset + expiryOffset);

const flagsOf = (expiresAtMs: number, hasChecksum: boolean, versions: Buffer): number =>
  (expiresAtMs > 0 ? expiresFlag : 0) | (hasChecksum ? checksumFlag : 0) | (versions.length > 0 ? versionsFlag : 0);

/** The encoded size of a value. `hasChecksum` reserves space for a checksum. */
export function encodedValueBytes(
  expiresAtMs: number,
  value: Buffer,
  hasChecksum = false,
  versions: Buffer = emptyBytes,
): number {
  const flags = flagsOf(expiresAtMs, hasChecksum, versions);
  return headerBytesOf(flags) + value.length + versions.length + checksumBytesOf(flags);
}

/** Encodes a value. The caller writes the checksum, because it also covers the key. */
export function writeValue(
  bytes: Buffer,
  offset: number,
  revision: number,
  expiresAtMs: number,
  value: Buffer,
  hasChecksum = false,
  versions: Buffer = emptyBytes,
  isOwnTtl = false,
): void {
  const flags = flagsOf(expiresAtMs, hasChecksum, versions);
  bytes[offset] = isOwnTtl ? flags | ownTtlFlag : flags;
  writeU48(bytes, revision, offset + revisionOffset);
  if (expiresAtMs > 0) writeU48(bytes, expiresAtMs, offset + expiryOffset);
  const valueOffset = offset + headerBytesOf(flags);
  bytes.set(value, valueOffset);
  if (versions.length === 0) return;
  writeU32(bytes, versions.length, valueOffset - versionsLengthBytes);
  bytes.set(versions, valueOffset + value.length);
}

/** Whether the bytes have the structure of a stored value. Damaged bytes may be anything. */
export function isWellFormed(encoded: Buffer): boolean {
  const flags = encoded[0] ?? 0xff;
  if (flags > (expiresFlag | checksumFlag | versionsFlag | ownTtlFlag)) return false;
  if (encoded.length < headerBytesOf(flags)) return false;
  return encoded.length >= headerBytesOf(flags) + valueTrailerBytesAt(encoded, 0);
}

export const decodeValue = (encoded: Buffer): StoredValue => ({
  revision: revisionOfValueAt(encoded, 0),
  expiresAtMs: expiryOfValueAt(encoded, 0),
  encoded,
});

/** A view of the user's bytes. */
export const valueIn = ({ encoded }: StoredValue): Buffer =>
  encoded.subarray(valueHeaderBytesAt(encoded, 0), encoded.length - valueTrailerBytesAt(encoded, 0));

/** A view of the value's history (`versions.ts`). It is empty if the bucket keeps none. */
export function encodedHistoryIn({ encoded }: StoredValue): Buffer {
  const bytes = versionsBytesAt(encoded, 0);
  if (bytes === 0) return emptyBytes;
  const end = encoded.length - checksumBytesOf(encoded[0] as number);
  return encoded.subarray(end - bytes, end);
}

export const isLive = (stored: Pick<StoredValue, 'expiresAtMs'>, nowMs: number): boolean =>
  stored.expiresAtMs === 0 || stored.expiresAtMs > nowMs;

/** Whether the value is known to have a TTL of its own. */
export const hasOwnTtl = (stored: StoredValue): boolean =>
  stored instanceof MetadataOnlyValue ? stored.hasOwnTtl : ((stored.encoded[0] as number) & ownTtlFlag) !== 0;

/** The size of the user's bytes plus the history. */
export const contentBytesOf = (stored: StoredValue): number =>
  stored instanceof MetadataOnlyValue ? stored.contentBytes : valueIn(stored).length + encodedHistoryIn(stored).length;

/** Like `contentBytesOf`, to within a few bytes, for a value of which only the stored size and the expiry are known. */
export const estimateContentBytes = (storedBytes: number, expiresAtMs: number): number =>
  Math.max(0, storedBytes - encodedValueBytes(expiresAtMs, emptyBytes, true));

export const storedBytesOf = (stored: Partial<StoredValue>): number | undefined =>
  stored instanceof MetadataOnlyValue ? stored.storedBytes : stored.encoded?.length;

/**
 * A stored value without its bytes, for commands that do not need them. Reading the bytes fails an assertion and stops
 * the node, because apply must never guess.
 */
export class MetadataOnlyValue implements StoredValue {
  readonly revision: number;
  readonly expiresAtMs: number;
  readonly hasOwnTtl: boolean;
  readonly storedBytes: number;
  readonly contentBytes: number;

  constructor(fullValue: StoredValue) {
    this.revision = fullValue.revision;
    this.expiresAtMs = fullValue.expiresAtMs;
    this.hasOwnTtl = hasOwnTtl(fullValue);
    this.storedBytes = fullValue.encoded.length;
    this.contentBytes = contentBytesOf(fullValue);
  }

  get encoded(): Buffer {
    assert(false, 'a command reads an old value whose bytes were not kept');
    return emptyBytes;
  }
}
