/**
 * Big-endian integer access that is faster than Buffer's methods. It matters because every record has several integers.
 */
import { assert } from '../../../base/index.js';

export function writeU16(bytes: Buffer, value: number, at: number): void {
  bytes[at] = value >>> 8;
  bytes[at + 1] = value;
}

export function writeU32(bytes: Buffer, value: number, at: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

export const u16At = (bytes: Buffer, at: number): number => ((bytes[at] as number) << 8) | (bytes[at + 1] as number);

export const u32At = (bytes: Buffer, at: number): number =>
  (((bytes[at] as number) << 24) |
    ((bytes[at + 1] as number) << 16) |
    ((bytes[at + 2] as number) << 8) |
    (bytes[at + 3] as number)) >>>
  0;

export const u48At = (bytes: Buffer, at: number): number =>
  (((bytes[at] as number) << 8) | (bytes[at + 1] as number)) * 0x1_0000_0000 + u32At(bytes, at + 2);

/** Equivalent to a 6-byte `writeUIntBE`, at a third of the cost. Returns the offset after the number. */
export function writeU48(bytes: Buffer, value: number, at: number): number {
  assert(value >= 0 && value < 0x1_0000_0000_0000, 'the number must fit into 48 bits');
  writeU16(bytes, Math.floor(value / 0x1_0000_0000), at);
  writeU32(bytes, value >>> 0, at + 2);
  return at + 6;
}
