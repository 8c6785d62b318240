/**
 * A compact set for many keys: an open-addressing table of 16-byte hashes in one typed array. Hash collisions are
 * assumed not to occur.
 */
import { createHash } from 'node:crypto';

const wordsPerKey = 4;
const initialSlots = 1024;
/** The load factor at which the table doubles. */
const maxLoadFactor = 0.6;

export class KeySet {
  private words = new Uint32Array(initialSlots * wordsPerKey);
  size = 0;

  private get slotCount(): number {
    return this.words.length / wordsPerKey;
  }

  /** Returns the offset of the slot that holds the hash, or of the free slot where it belongs. */
  private slotOffsetOf(hash: Uint32Array): number {
    const { words, slotCount } = this;
    for (let slot = (hash[0] as number) % slotCount; ; slot = (slot + 1) % slotCount) {
      const slotOffset = slot * wordsPerKey;
      const isFree = words[slotOffset + 3] === 0;
      if (isFree) return slotOffset;
      if (hash.every((word, offset) => words[slotOffset + offset] === word)) return slotOffset;
    }
  }

  has(bucket: number, key: Buffer): boolean {
    return this.words[this.slotOffsetOf(hashOf(bucket, key)) + 3] !== 0;
  }

  add(bucket: number, key: Buffer): void {
    if (this.size + 1 > this.slotCount * maxLoadFactor) this.grow();
    this.put(hashOf(bucket, key));
  }

  private put(hash: Uint32Array): void {
    const slotOffset = this.slotOffsetOf(hash);
    if (this.words[slotOffset + 3] === 0) this.size++;
    this.words.set(hash, slotOffset);
  }

  private grow(): void {
    const oldWords = this.words;
    this.words = new Uint32Array(oldWords.length * 2);
    this.size = 0;
    for (let slotOffset = 0; slotOffset < oldWords.length; slotOffset += wordsPerKey) {
      if (oldWords[slotOffset + 3] !== 0) this.put(oldWords.subarray(slotOffset, slotOffset + wordsPerKey));
    }
  }
}

/** The last word of a hash is never 0, because 0 marks a free slot. */
function hashOf(bucket: number, key: Buffer): Uint32Array {
  const bytes = createHash('sha256').update(`${bucket}/`).update(key).digest();
  const hash = new Uint32Array(wordsPerKey);
  for (let word = 0; word < wordsPerKey; word++) hash[word] = bytes.readUInt32LE(word * 4);
  hash[3] = (hash[3] as number) | 1;
  return hash;
}
