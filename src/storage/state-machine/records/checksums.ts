/**
 * The checksum that a stored value carries from the write to the answer: CRC-32 over its data key and itself, in its last four
 * bytes. The engine compares its own where it reads single keys, and not where it reads in order; memory has none.
 *
 * A value that was written before the second feature level has no checksum, and passes.
 */
import { crc32 } from 'node:zlib';
import { checksumBytes, hasChecksumAt, isWellFormed } from './stored-values.js';

/** Closes a record, data key and value side by side, whose last bytes are kept free for that. */
export function writeChecksum(bytes: Buffer, start: number, end: number): void {
  bytes.writeUInt32BE(crc32(bytes.subarray(start, end - checksumBytes)), end - checksumBytes);
}

/** Whether a record in memory is as it was written: its data key from `start`, its value from `valueAt` to `end`. */
export function isRecordIntact(bytes: Buffer, start: number, valueAt: number, end: number): boolean {
  if (!hasChecksumAt(bytes, valueAt)) return true;
  return crc32(bytes.subarray(start, end - checksumBytes)) === bytes.readUInt32BE(end - checksumBytes);
}

export const hasChecksum = (encoded: Buffer): boolean => hasChecksumAt(encoded, 0);

/** Whether what the engine gives for the key is what was written for it, as far as that says. */
export function isIntact(dataKey: Buffer, encoded: Buffer): boolean {
  if (!isWellFormed(encoded)) return false;
  if (!hasChecksum(encoded)) return true;
  const end = encoded.length - checksumBytes;
  return crc32(encoded.subarray(0, end), crc32(dataKey)) === encoded.readUInt32BE(end);
}
