/**
 * The end-to-end checksum of a stored value: a CRC-32 over its data key and itself, in its last four bytes. It is
 * needed because the engine verifies its own checksums only for lookups, not for iterators, and memory has none.
 *
 * A value that was written before the second feature level has no checksum, and always passes.
 */
import { crc32 } from 'node:zlib';
import { checksumBytes, hasChecksumAt, isWellFormed } from './stored-values.js';

/** Writes the checksum into the reserved last bytes of a record, which is a data key followed by its value. */
export function writeChecksum(bytes: Buffer, start: number, end: number): void {
  bytes.writeUInt32BE(crc32(bytes.subarray(start, end - checksumBytes)), end - checksumBytes);
}

/** Verifies a record in memory, whose data key starts at `start` and whose value runs from `valueOffset` to `end`. */
export function isRecordIntact(bytes: Buffer, start: number, valueOffset: number, end: number): boolean {
  if (!hasChecksumAt(bytes, valueOffset)) return true;
  return crc32(bytes.subarray(start, end - checksumBytes)) === bytes.readUInt32BE(end - checksumBytes);
}

export const hasChecksum = (encoded: Buffer): boolean => hasChecksumAt(encoded, 0);

/** Whether a value from the engine is well-formed and matches its checksum, if it has one. */
export function isIntact(dataKey: Buffer, encoded: Buffer): boolean {
  if (!isWellFormed(encoded)) return false;
  if (!hasChecksum(encoded)) return true;
  const end = encoded.length - checksumBytes;
  return crc32(encoded.subarray(0, end), crc32(dataKey)) === encoded.readUInt32BE(end);
}
