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
import type { Entry, EntryType } from './types.js';

const headBytes = 13;
const minPlaces = 16;

export class PackedEntries {
  private bytes: Buffer = Buffer.alloc(0);
  /** The start offset of each record. This is also a ring, and its length is a power of two. */
  private places = new Uint32Array(minPlaces);
  /** The slot of the oldest record in `places`. */
  private first = 0;
  /** The end offset of the newest record. */
  private end = 0;
  private recordBytes = 0;
  private entryCount = 0;

  get count(): number {
    return this.entryCount;
  }

  /** The total data size of all entries, without the record headers. */
  get dataBytes(): number {
    return this.recordBytes - headBytes * this.entryCount;
  }

  /** The allocated size in bytes. */
  get capacity(): number {
    return this.bytes.length;
  }

  /** The slot in `places` of the entry at position `at`, which need not exist yet. */
  private slotOf(at: number): number {
    return (this.first + at) & (this.places.length - 1);
  }

  private placeOf(at: number): number {
    assert(at >= 0 && at < this.entryCount, 'the index must be within the packed entries');
    return this.places[this.slotOf(at)] as number;
  }

  /** The term of the entry at position `at`, where 0 is the oldest. */
  term(at: number): number {
    return this.bytes.readDoubleLE(this.placeOf(at));
  }

  dataBytesOf(at: number): number {
    return this.bytes.readUInt32LE(this.placeOf(at) + 8);
  }

  /** Returns a copy of the entry at position `at`. Log indexes are not stored, so the caller supplies `index`. */
  entry(at: number, index: number): Entry {
    const { bytes } = this;
    const place = this.placeOf(at);
    const start = place + headBytes;
    const data = Buffer.allocUnsafeSlow(bytes.readUInt32LE(place + 8));
    bytes.copy(data, 0, start, start + data.length);
    return { term: bytes.readDoubleLE(place), index, type: bytes[place + 12] as EntryType, data };
  }

  /** Appends a copy of the entry. */
  push({ term, type, data }: Entry): void {
    const size = headBytes + data.length;
    const place = this.allocate(size);
    const { bytes } = this;
    bytes.writeDoubleLE(term, place);
    bytes.writeUInt32LE(data.length, place + 8);
    bytes[place + 12] = type;
    data.copy(bytes, place + headBytes);
    if (this.entryCount === this.places.length) this.growPlaces();
    this.places[this.slotOf(this.entryCount)] = place;
    this.entryCount++;
    this.recordBytes += size;
    this.end = place + size;
  }

  /**
   * Returns the offset for a record of `size` bytes: after the newest record, or 0 if the ring wraps. Grows the buffer
   * if necessary.
   */
  private allocate(size: number): number {
    if (this.entryCount === 0) this.end = 0;
    const { end, bytes } = this;
    const start = this.entryCount === 0 ? 0 : this.placeOf(0);
    const isWrapped = end < start;
    // A wrapped ring keeps one byte free. If it were full, it would look as if it had not wrapped.
    if (end + size <= (isWrapped ? start - 1 : bytes.length)) return end;
    if (!isWrapped && size < start) return 0;
    this.grow(size);
    return this.end;
  }

  private grow(size: number): void {
    const old = this.bytes;
    const bytes = Buffer.allocUnsafeSlow(Math.max(this.recordBytes + size, Math.floor(1.5 * old.length)));
    let end = 0;
    for (let at = 0; at < this.entryCount; at++) {
      const place = this.placeOf(at);
      this.places[this.slotOf(at)] = end;
      end += old.copy(bytes, end, place, place + headBytes + old.readUInt32LE(place + 8));
    }
    this.bytes = bytes;
    this.end = end;
  }

  private growPlaces(): void {
    const places = new Uint32Array(2 * this.places.length);
    for (let at = 0; at < this.entryCount; at++) places[at] = this.placeOf(at);
    this.places = places;
    this.first = 0;
  }

  /** Discards the `count` oldest entries. */
  dropFirst(count: number): void {
    assert(count <= this.entryCount, 'cannot discard more entries than are packed');
    for (let at = 0; at < count; at++) this.recordBytes -= headBytes + this.dataBytesOf(at);
    this.first = this.slotOf(count);
    this.entryCount -= count;
  }

  clear(): void {
    this.dropFirst(this.entryCount);
  }
}
