/**
 * A ring buffer of applied entries, which are kept for lagging followers.
 *
 * As objects, the entries would live just long enough to be promoted to V8's old generation, each with a buffer that
 * counts against it. With a few MB of retained log, that triggers a full collection about every two seconds under load.
 * Here each entry is copied once, and the buffer it arrived in can be freed immediately.
 *
 *   record = term:f64, length:u32, type:u8, data
 *
 * Invariant: an entry's bytes are only ever returned as a copy, because the memory is reused.
 */
import { assert } from '../base/index.js';
import type { EntryType, RaftEntry } from './types.js';

const headerBytes = 13;
const minOffsetSlots = 16;

export class PackedEntries {
  private bytes: Buffer = Buffer.alloc(0);
  /** The start offset of each record. This is also a ring, and its length is a power of two. */
  private offsets = new Uint32Array(minOffsetSlots);
  /** The slot of the oldest record in `offsets`. */
  private firstSlot = 0;
  /** The end offset of the newest record. */
  private endOffset = 0;
  private recordBytes = 0;
  private entryCount = 0;

  get count(): number {
    return this.entryCount;
  }

  /** The total data size of all entries, without the record headers. */
  get dataBytes(): number {
    return this.recordBytes - headerBytes * this.entryCount;
  }

  /** The allocated size in bytes. */
  get capacityBytes(): number {
    return this.bytes.length;
  }

  /** The slot in `offsets` of the entry at position `position`, which need not exist yet. */
  private slotOf(position: number): number {
    return (this.firstSlot + position) & (this.offsets.length - 1);
  }

  private offsetOf(position: number): number {
    assert(position >= 0 && position < this.entryCount, 'the index must be within the packed entries');
    return this.offsets[this.slotOf(position)] as number;
  }

  /** The term of the entry at position `position`, where 0 is the oldest. */
  term(position: number): number {
    return this.bytes.readDoubleLE(this.offsetOf(position));
  }

  dataBytesOf(position: number): number {
    return this.bytes.readUInt32LE(this.offsetOf(position) + 8);
  }

  /** Returns a copy of the entry at position `position`. Log indexes are not stored, so the caller supplies `index`. */
  entry(position: number, index: number): RaftEntry {
    const { bytes } = this;
    const offset = this.offsetOf(position);
    const startOffset = offset + headerBytes;
    const data = Buffer.allocUnsafeSlow(bytes.readUInt32LE(offset + 8));
    bytes.copy(data, 0, startOffset, startOffset + data.length);
    return { term: bytes.readDoubleLE(offset), index, type: bytes[offset + 12] as EntryType, data };
  }

  /** Appends a copy of the entry. */
  push({ term, type, data }: RaftEntry): void {
    const size = headerBytes + data.length;
    const offset = this.allocate(size);
    const { bytes } = this;
    bytes.writeDoubleLE(term, offset);
    bytes.writeUInt32LE(data.length, offset + 8);
    bytes[offset + 12] = type;
    data.copy(bytes, offset + headerBytes);
    if (this.entryCount === this.offsets.length) this.growOffsets();
    this.offsets[this.slotOf(this.entryCount)] = offset;
    this.entryCount++;
    this.recordBytes += size;
    this.endOffset = offset + size;
  }

  /**
   * Returns the offset for a record of `size` bytes: after the newest record, or 0 if the ring wraps. Grows the buffer
   * if necessary.
   */
  private allocate(size: number): number {
    if (this.entryCount === 0) this.endOffset = 0;
    const { endOffset, bytes } = this;
    const startOffset = this.entryCount === 0 ? 0 : this.offsetOf(0);
    const isWrapped = endOffset < startOffset;
    // A wrapped ring keeps one byte free. If it were full, it would look as if it had not wrapped.
    if (endOffset + size <= (isWrapped ? startOffset - 1 : bytes.length)) return endOffset;
    if (!isWrapped && size < startOffset) return 0;
    this.grow(size);
    return this.endOffset;
  }

  private grow(size: number): void {
    const oldBytes = this.bytes;
    const bytes = Buffer.allocUnsafeSlow(Math.max(this.recordBytes + size, Math.floor(1.5 * oldBytes.length)));
    let endOffset = 0;
    for (let position = 0; position < this.entryCount; position++) {
      const offset = this.offsetOf(position);
      this.offsets[this.slotOf(position)] = endOffset;
      endOffset += oldBytes.copy(bytes, endOffset, offset, offset + headerBytes + oldBytes.readUInt32LE(offset + 8));
    }
    this.bytes = bytes;
    this.endOffset = endOffset;
  }

  private growOffsets(): void {
    const offsets = new Uint32Array(2 * this.offsets.length);
    for (let position = 0; position < this.entryCount; position++) offsets[position] = this.offsetOf(position);
    this.offsets = offsets;
    this.firstSlot = 0;
  }

  /** Discards the `count` oldest entries. */
  dropFirst(count: number): void {
    assert(count <= this.entryCount, 'cannot discard more entries than are packed');
    for (let position = 0; position < count; position++) this.recordBytes -= headerBytes + this.dataBytesOf(position);
    this.firstSlot = this.slotOf(count);
    this.entryCount -= count;
  }

  clear(): void {
    this.dropFirst(this.entryCount);
  }
}
