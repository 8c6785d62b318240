/**
 * The hash index of the value arena: hash tables of record references, with linear probing. Hot path: every read and
 * write looks here first. A large cache has many tables, chosen by the top bits of the hash, so that resizing one does
 * not stall the node.
 *
 * Invariant: every record of the arena that is not superseded has exactly one slot.
 */
import { assert, type BucketId } from '../../../base/index.js';
import { hashKey } from '../records/key-hash.js';
import { bucketOfDataKey, dataHeaderBytes, isDataKeyOf } from '../records/keys.js';
import { referenceTo, segmentNumberOf, type ValueArena, wordOffsetOf } from './value-arena.js';

const minSlots = 64;
/** The load factors, in eighths, at which a table grows and shrinks. */
const maxLoadEighths = 5;
const minLoadEighths = 2;
const cacheBytesPerTable = 32 * 1024 * 1024;
const tableBits = 10;

/** A slot holds the key's hash, the record's segment number (0 for a free slot), and its word offset in the segment. */
const slotWords = 3;
const segmentField = 1;
const wordField = 2;

class SlotTable {
  slots = new Int32Array(slotWords * minSlots);
  mask = minSlots - 1;
  count = 0;

  insert(hash: number, segment: number, wordOffset: number): void {
    if (8 * (this.count + 1) > maxLoadEighths * (this.mask + 1)) this.resize(2 * (this.mask + 1));
    this.count++;
    const { slots, mask } = this;
    let slot = hash & mask;
    while (slots[slotWords * slot + segmentField] !== 0) slot = (slot + 1) & mask;
    slots[slotWords * slot] = hash;
    this.setSlot(slot, segment, wordOffset);
  }

  setSlot(slot: number, segment: number, wordOffset: number): void {
    this.slots[slotWords * slot + segmentField] = segment;
    this.slots[slotWords * slot + wordField] = wordOffset;
  }

  slotOf(hash: number, segment: number, wordOffset: number): number {
    const { slots, mask } = this;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const slotSegment = slots[slotWords * slot + segmentField];
      if (slotSegment === segment && slots[slotWords * slot + wordField] === wordOffset) return slot;
      assert(slotSegment !== 0, 'the record must be in the table');
    }
  }

  /** Frees a slot by backward-shift deletion: later entries that it displaced move up. */
  free(slot: number): void {
    const { slots, mask } = this;
    let hole = slot;
    for (
      let nextSlot = (hole + 1) & mask;
      slots[slotWords * nextSlot + segmentField] !== 0;
      nextSlot = (nextSlot + 1) & mask
    ) {
      const slotOffset = slotWords * nextSlot;
      const hash = slots[slotOffset] as number;
      if (((nextSlot - hash) & mask) < ((nextSlot - hole) & mask)) continue;
      slots[slotWords * hole] = hash;
      this.setSlot(hole, slots[slotOffset + segmentField] as number, slots[slotOffset + wordField] as number);
      hole = nextSlot;
    }
    slots[slotWords * hole + segmentField] = 0;
    this.count--;
    if (mask >= minSlots && 8 * this.count < minLoadEighths * (mask + 1)) this.resize((mask + 1) / 2);
  }

  private resize(size: number): void {
    const { slots } = this;
    this.slots = new Int32Array(slotWords * size);
    this.mask = size - 1;
    this.count = 0;
    for (let slotOffset = 0; slotOffset < slots.length; slotOffset += slotWords) {
      const segment = slots[slotOffset + segmentField] as number;
      if (segment !== 0) this.insert(slots[slotOffset] as number, segment, slots[slotOffset + wordField] as number);
    }
  }

  get longestProbe(): number {
    const { slots, mask } = this;
    let longest = 0;
    for (let slot = 0; slot <= mask; slot++) {
      if (slots[slotWords * slot + segmentField] === 0) continue;
      longest = Math.max(longest, ((slot - (slots[slotWords * slot] as number)) & mask) + 1);
    }
    return longest;
  }
}

export class KeyHashIndex {
  /** The number of tables is a power of two. */
  private readonly tables = [new SlotTable()];

  constructor(
    private readonly arena: ValueArena,
    cacheBytes: number,
  ) {
    let count = 1;
    while (count < 2 ** tableBits && count * cacheBytesPerTable < cacheBytes) count *= 2;
    while (this.tables.length < count) this.tables.push(new SlotTable());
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

  private tableOf(hash: number): SlotTable {
    const { tables } = this;
    return tables[(hash >>> (32 - tableBits)) & (tables.length - 1)] as SlotTable;
  }

  /** The reference of the key's record, or 0 if there is none. */
  find(bucketId: BucketId, key: Buffer): number {
    const hash = hashKey(bucketId, key);
    const { slots, mask } = this.tableOf(hash);
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const slotOffset = slotWords * slot;
      const segmentNumber = slots[slotOffset + segmentField] as number;
      if (segmentNumber === 0) return 0;
      if (slots[slotOffset] !== hash) continue;
      const segment = this.arena.segmentByNumber(segmentNumber);
      const wordOffset = slots[slotOffset + wordField] as number;
      if (isDataKeyOf(segment.bytes, segment.keyOffset(wordOffset), segment.keyBytes(wordOffset), bucketId, key))
        return referenceTo(segmentNumber, wordOffset);
    }
  }

  /** The key must not have a slot yet. */
  add(bucketId: BucketId, key: Buffer, recordRef: number): void {
    const hash = hashKey(bucketId, key);
    this.tableOf(hash).insert(hash, segmentNumberOf(recordRef), wordOffsetOf(recordRef));
  }

  /** Points the slot of a moved record to its new location. The old copy must still be readable. */
  move(oldRef: number, newRef: number): void {
    const hash = this.hashOfRecord(oldRef);
    const table = this.tableOf(hash);
    table.setSlot(
      table.slotOf(hash, segmentNumberOf(oldRef), wordOffsetOf(oldRef)),
      segmentNumberOf(newRef),
      wordOffsetOf(newRef),
    );
  }

  /** The record must still be readable. */
  remove(recordRef: number): void {
    const hash = this.hashOfRecord(recordRef);
    const table = this.tableOf(hash);
    table.free(table.slotOf(hash, segmentNumberOf(recordRef), wordOffsetOf(recordRef)));
  }

  private hashOfRecord(recordRef: number): number {
    const segment = this.arena.segmentOf(recordRef);
    const keyOffset = segment.keyOffset(wordOffsetOf(recordRef));
    const bucketId = bucketOfDataKey(segment.bytes, keyOffset);
    return hashKey(bucketId, segment.bytes, keyOffset + dataHeaderBytes, segment.valueOffset(wordOffsetOf(recordRef)));
  }
}
