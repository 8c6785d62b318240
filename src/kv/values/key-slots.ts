/**
 * Finds the records of the value arena by their keys: a hash table of references, with linear probing. Hot: every read and every write
 * looks here first.
 *
 * Invariant: every record of the arena that is not superseded has one slot.
 */
import { assert, type BucketId } from '../../base/index.js';
import { hashOf } from '../records/key-hash.js';
import { bucketOfDataKey, dataHeaderBytes, isDataKeyOf } from '../records/keys.js';
import { type ValueArena, wordOf } from './value-arena.js';

const minSlots = 64;
/** In eighths. */
const maxFilled = 5;

export class KeySlots {
  /** Hash and reference of each slot. */
  private slots = new Int32Array(2 * minSlots);
  private mask = minSlots - 1;
  private count = 0;

  constructor(private readonly arena: ValueArena) {}

  /** How many keys there are. */
  get size(): number {
    return this.count;
  }

  /** How many slots are looked at for the key that takes the most. */
  get longestProbe(): number {
    let longest = 0;
    for (let slot = 0; slot <= this.mask; slot++) {
      if (this.slots[2 * slot + 1] === 0) continue;
      const home = (this.slots[2 * slot] as number) & this.mask;
      longest = Math.max(longest, ((slot - home) & this.mask) + 1);
    }
    return longest;
  }

  /** The reference of the key's record; 0: there is none. */
  find(bucketId: BucketId, key: Buffer): number {
    const hash = hashOf(bucketId, key);
    const { slots, mask } = this;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const reference = slots[2 * slot + 1] as number;
      if (reference === 0) return 0;
      if (slots[2 * slot] === hash && this.isOf(reference, bucketId, key)) return reference;
    }
  }

  private isOf(reference: number, bucketId: BucketId, key: Buffer): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    return isDataKeyOf(segment.bytes, segment.keyAt(word), segment.keyBytes(word), bucketId, key);
  }

  /** Of a key that has none. */
  add(bucketId: BucketId, key: Buffer, reference: number): void {
    this.insert(hashOf(bucketId, key), reference);
  }

  private insert(hash: number, reference: number): void {
    if (8 * (this.count + 1) > maxFilled * (this.mask + 1)) this.grow();
    this.count++;
    const { slots, mask } = this;
    let slot = hash & mask;
    while (slots[2 * slot + 1] !== 0) slot = (slot + 1) & mask;
    slots[2 * slot] = hash;
    slots[2 * slot + 1] = reference;
  }

  private grow(): void {
    const { slots } = this;
    this.slots = new Int32Array(2 * slots.length);
    this.mask = 2 * this.mask + 1;
    this.count = 0;
    for (let at = 0; at < slots.length; at += 2) {
      if (slots[at + 1] !== 0) this.insert(slots[at] as number, slots[at + 1] as number);
    }
  }

  /** The record is at another place. It is at both for the moment. */
  move(from: number, to: number): void {
    this.slots[2 * this.slotOf(from) + 1] = to;
  }

  /** The record is still there. */
  remove(reference: number): void {
    this.free(this.slotOf(reference));
  }

  private slotOf(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    const at = segment.keyAt(wordOf(reference));
    const { slots, mask } = this;
    const bucketId = bucketOfDataKey(segment.bytes, at);
    const hash = hashOf(bucketId, segment.bytes, at + dataHeaderBytes, segment.valueAt(wordOf(reference)));
    let slot = hash & mask;
    while (slots[2 * slot + 1] !== reference) {
      assert(slots[2 * slot + 1] !== 0, 'a record is in the table');
      slot = (slot + 1) & mask;
    }
    return slot;
  }

  /** Frees a slot; those after it that it kept from theirs move up. */
  private free(slot: number): void {
    const { slots, mask } = this;
    let hole = slot;
    for (let next = (hole + 1) & mask; slots[2 * next + 1] !== 0; next = (next + 1) & mask) {
      const home = (slots[2 * next] as number) & mask;
      if (((next - home) & mask) < ((next - hole) & mask)) continue;
      slots[2 * hole] = slots[2 * next] as number;
      slots[2 * hole + 1] = slots[2 * next + 1] as number;
      hole = next;
    }
    slots[2 * hole + 1] = 0;
    this.count--;
  }
}
