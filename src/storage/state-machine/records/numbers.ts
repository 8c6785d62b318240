/**
 * Big-endian integer access that is faster than Buffer's methods. It matters because every record has several integers.
 */
import { assert } from '../../../base/index.js';

export function writeU16(bytes: Buffer, value: number, offset: number): void {
  bytes[offset] = value >>> 8;
  bytes[offset + 1] = value;
}

export function writeU32(bytes: Buffer, value: number, offset: number): void {
  bytes[offset] = value >>> 24;
  bytes[offset + 1] = value >>> 16;
  bytes[offset + 2] = value >>> 8;
  bytes[offset + 3] = value;
}

export const u16At = (bytes: Buffer, offset: number): number =>
  ((bytes[offset] as number) << 8) | (bytes[offset + 1] as number);

export const u32At = (bytes: Buffer, offset: number): number =>
  (((bytes[offset] as number) << 24) |
    ((bytes[offset + 1] as number) << 16) |
    ((bytes[offset + 2] as number) << 8) |
    (bytes[offset + 3] as number)) >>>
  0;

export const u48At = (bytes: Buffer, offset: number): number =>
  (((bytes[offset] as number) << 8) | (bytes[offset + 1] as number)) * 0x1_0000_0000 + u32At(bytes, offset + 2);

/** Equivalent to a 6-byte `writeUIntBE`, at a third of the cost. Returns the offset after the number. */
export function writeU48(bytes: Buffer, value: number, offset: number): number {
  assert(value >= 0 && value < 0x1_0000_0000_0000, 'the number must fit into 48 bits');
  writeU16(bytes, Math.floor(value / 0x1_0000_0000), offset);
  writeU32(bytes, value >>> 0, offset + 2);
  return offset + 6;
}
