/**
 * The hash index of the value arena: hash tables of record references, with linear probing. Hot path: every read and
 * write looks here first. A large cache has many tables, chosen by the top bits of the hash, so that resizing one does
 * not stall the node.
 *
 * Invariant: every record of the arena that is not superseded has exactly one slot.
 */
import { assert, type BucketId } from '../../../base/index.js';
import { hashOf } from '../records/key-hash.js';
import { bucketOfDataKey, dataHeaderBytes, isDataKeyOf } from '../records/keys.js';
import { referenceTo, segmentNumberOf, type ValueArena, wordOf } from './value-arena.js';

const minSlots = 64;
/** The load factors, in eighths, at which a table grows and shrinks. */
const maxFilled = 5;
const minFilled = 2;
const cacheBytesOfTable = 32 * 1024 * 1024;
const tableBits = 10;

/** A slot holds the key's hash, the record's segment number (0 for a free slot), and its word offset in the segment. */
const slotWords = 3;
const segmentAt = 1;
const wordAt = 2;

class Table {
  slots = new Int32Array(slotWords * minSlots);
  mask = minSlots - 1;
  count = 0;

  insert(hash: number, segment: number, word: number): void {
    if (8 * (this.count + 1) > maxFilled * (this.mask + 1)) this.resize(2 * (this.mask + 1));
    this.count++;
    const { slots, mask } = this;
    let slot = hash & mask;
    while (slots[slotWords * slot + segmentAt] !== 0) slot = (slot + 1) & mask;
    slots[slotWords * slot] = hash;
    this.point(slot, segment, word);
  }

  point(slot: number, segment: number, word: number): void {
    this.slots[slotWords * slot + segmentAt] = segment;
    this.slots[slotWords * slot + wordAt] = word;
  }

  slotOf(hash: number, segment: number, word: number): number {
    const { slots, mask } = this;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const found = slots[slotWords * slot + segmentAt];
      if (found === segment && slots[slotWords * slot + wordAt] === word) return slot;
      assert(found !== 0, 'the record must be in the table');
    }
  }

  /** Frees a slot by backward-shift deletion: later entries that it displaced move up. */
  free(slot: number): void {
    const { slots, mask } = this;
    let hole = slot;
    for (let next = (hole + 1) & mask; slots[slotWords * next + segmentAt] !== 0; next = (next + 1) & mask) {
      const at = slotWords * next;
      const hash = slots[at] as number;
      if (((next - hash) & mask) < ((next - hole) & mask)) continue;
      slots[slotWords * hole] = hash;
      this.point(hole, slots[at + segmentAt] as number, slots[at + wordAt] as number);
      hole = next;
    }
    slots[slotWords * hole + segmentAt] = 0;
    this.count--;
    if (mask >= minSlots && 8 * this.count < minFilled * (mask + 1)) this.resize((mask + 1) / 2);
  }

  private resize(size: number): void {
    const { slots } = this;
    this.slots = new Int32Array(slotWords * size);
    this.mask = size - 1;
    this.count = 0;
    for (let at = 0; at < slots.length; at += slotWords) {
      const segment = slots[at + segmentAt] as number;
      if (segment !== 0) this.insert(slots[at] as number, segment, slots[at + wordAt] as number);
    }
  }

  get longestProbe(): number {
    const { slots, mask } = this;
    let longest = 0;
    for (let slot = 0; slot <= mask; slot++) {
      if (slots[slotWords * slot + segmentAt] === 0) continue;
      longest = Math.max(longest, ((slot - (slots[slotWords * slot] as number)) & mask) + 1);
    }
    return longest;
  }
}

export class KeySlots {
  /** The number of tables is a power of two. */
  private readonly tables = [new Table()];

  constructor(
    private readonly arena: ValueArena,
    cacheBytes: number,
  ) {
    let count = 1;
    while (count < 2 ** tableBits && count * cacheBytesOfTable < cacheBytes) count *= 2;
    while (this.tables.length < count) this.tables.push(new Table());
  }

  /** The number of keys. */
  get size(): number {
    return this.tables.reduce((sum, { count }) => sum + count, 0);
  }

  /** The size of each table. */
  get tableBytes(): readonly number[] {
    return this.tables.map(({ slots }) => slots.byteLength);
  }

  /** The longest probe sequence of any key. */
  get longestProbe(): number {
    return this.tables.reduce((longest, table) => Math.max(longest, table.longestProbe), 0);
  }

  private tableOf(hash: number): Table {
    const { tables } = this;
    return tables[(hash >>> (32 - tableBits)) & (tables.length - 1)] as Table;
  }

  /** The reference of the key's record, or 0 if there is none. */
  find(bucketId: BucketId, key: Buffer): number {
    const hash = hashOf(bucketId, key);
    const { slots, mask } = this.tableOf(hash);
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const at = slotWords * slot;
      const number = slots[at + segmentAt] as number;
      if (number === 0) return 0;
      if (slots[at] !== hash) continue;
      const segment = this.arena.segmentNumbered(number);
      const word = slots[at + wordAt] as number;
      if (isDataKeyOf(segment.bytes, segment.keyAt(word), segment.keyBytes(word), bucketId, key))
        return referenceTo(number, word);
    }
  }

  /** The key must not have a slot yet. */
  add(bucketId: BucketId, key: Buffer, reference: number): void {
    const hash = hashOf(bucketId, key);
    this.tableOf(hash).insert(hash, segmentNumberOf(reference), wordOf(reference));
  }

  /** Points the slot of a moved record to its new location. The old copy must still be readable. */
  move(from: number, to: number): void {
    const hash = this.hashOfRecord(from);
    const table = this.tableOf(hash);
    table.point(table.slotOf(hash, segmentNumberOf(from), wordOf(from)), segmentNumberOf(to), wordOf(to));
  }

  /** The record must still be readable. */
  remove(reference: number): void {
    const hash = this.hashOfRecord(reference);
    const table = this.tableOf(hash);
    table.free(table.slotOf(hash, segmentNumberOf(reference), wordOf(reference)));
  }

  private hashOfRecord(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    const at = segment.keyAt(wordOf(reference));
    const bucketId = bucketOfDataKey(segment.bytes, at);
    return hashOf(bucketId, segment.bytes, at + dataHeaderBytes, segment.valueAt(wordOf(reference)));
  }
}
