/**
 * The subjects that a server has announced on a leaf connection. It announces every subscription of the account, once, and
 * a leaf node can neither filter nor query them. A consumer may later need any one, so the set keeps a 64-bit fingerprint of
 * each, outside the JavaScript heap, in a hash table with linear probing.
 *
 * Invariant: two subjects share a fingerprint with a probability of about 2^-64, however they were chosen. The hash is a sum
 * of the bytes with secret random weights, modulo a prime. With a fixed hash, a client could forge the announcement of a
 * subject that the node must not publish to.
 */
import { randomFillSync } from 'node:crypto';

/** These fit into a table of 64 MiB. */
export const maxAnnouncedSubjects = 6_000_000;
const minSlots = 256;
const prime = 2 ** 32 - 5;
/** Below this, one more term leaves a sum exact. */
const maxSum = 2 ** 52;

export class SubjectSet {
  private size = 0;
  /** A slot is the two halves of a fingerprint. The first is 0 only in an empty slot. */
  private table = new Int32Array(2 * minSlots);
  /** Two for each position in the longest subject so far. */
  private weights = new Uint32Array(0);
  /** The result of `hash`, which is here so that an announcement allocates nothing. */
  private readonly fingerprint = new Int32Array(2);

  constructor(private readonly maxSubjects = maxAnnouncedSubjects) {}

  /** A full set ignores new subjects. */
  get isFull(): boolean {
    return this.size >= this.maxSubjects;
  }

  get bytes(): number {
    return this.table.byteLength;
  }

  has(subject: string): boolean {
    const bytes = Buffer.from(subject);
    return this.table[this.find(this.hash(bytes, 0, bytes.length), 0)] !== 0;
  }

  add(bytes: Buffer, start: number, end: number): void {
    const offset = this.find(this.hash(bytes, start, end), 0);
    if (this.table[offset] !== 0 || this.isFull) return;
    this.store(offset, this.fingerprint, 0);
    if (++this.size > 0.75 * this.slots) this.resize(2 * this.slots);
  }

  delete(bytes: Buffer, start: number, end: number): void {
    const { table } = this;
    const mask = table.length - 1;
    let gap = this.find(this.hash(bytes, start, end), 0);
    if (table[gap] === 0) return;
    // A search ends at an empty slot, so each later entry whose search passes the gap moves into it.
    for (let offset = (gap + 2) & mask; table[offset] !== 0; offset = (offset + 2) & mask) {
      if (((offset - this.homeOf(table, offset)) & mask) < ((offset - gap) & mask)) continue;
      this.store(gap, table, offset);
      gap = offset;
    }
    table[gap] = 0;
    if (--this.size < this.slots / 8 && this.slots > minSlots) this.resize(this.slots / 2);
  }

  private get slots(): number {
    return this.table.length / 2;
  }

  private hash(bytes: Buffer, start: number, end: number): Int32Array {
    if (this.weights.length < 2 * (end - start)) {
      const moreWeights = randomFillSync(new Uint32Array(4 * (end - start)));
      moreWeights.set(this.weights);
      this.weights = moreWeights;
    }
    const { weights, fingerprint } = this;
    let firstSum = 0;
    let secondSum = 0;
    for (let position = 0; position < end - start; position++) {
      // A zero byte must differ from the end of the subject.
      const factor = (bytes[start + position] as number) + 1;
      firstSum += factor * (weights[2 * position] as number);
      secondSum += factor * (weights[2 * position + 1] as number);
      if (firstSum > maxSum) firstSum %= prime;
      if (secondSum > maxSum) secondSum %= prime;
    }
    fingerprint[0] = (firstSum % prime) + 1;
    fingerprint[1] = secondSum % prime;
    return fingerprint;
  }

  /** Where the search for a fingerprint begins. Both halves count, since each alone is regular for numbered subjects. */
  private homeOf(source: Int32Array, sourceOffset: number): number {
    return (
      (((source[sourceOffset] as number) ^ ((source[sourceOffset + 1] as number) >>> 8)) << 1) & (this.table.length - 1)
    );
  }

  /** Returns the offset of the fingerprint's slot, or of the empty slot where it belongs. */
  private find(source: Int32Array, sourceOffset: number): number {
    const { table } = this;
    let offset = this.homeOf(source, sourceOffset);
    while (
      table[offset] !== 0 &&
      (table[offset] !== source[sourceOffset] || table[offset + 1] !== source[sourceOffset + 1])
    )
      offset = (offset + 2) & (table.length - 1);
    return offset;
  }

  private store(offset: number, source: Int32Array, sourceOffset: number): void {
    this.table[offset] = source[sourceOffset] as number;
    this.table[offset + 1] = source[sourceOffset + 1] as number;
  }

  private resize(slots: number): void {
    const formerTable = this.table;
    this.table = new Int32Array(2 * slots);
    for (let offset = 0; offset < formerTable.length; offset += 2) {
      if (formerTable[offset] !== 0) this.store(this.find(formerTable, offset), formerTable, offset);
    }
  }
}
