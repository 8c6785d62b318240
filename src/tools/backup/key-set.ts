/**
 * A compact set for many keys: an open-addressing table of 16-byte hashes in one typed array. Hash collisions are
 * assumed not to occur.
 */
import { createHash } from 'node:crypto';

const wordsPerKey = 4;
const firstSlots = 1024;
/** The load factor at which the table doubles. */
const maxLoadFactor = 0.6;

export class KeySet {
  private words = new Uint32Array(firstSlots * wordsPerKey);
  size = 0;

  private get slots(): number {
    return this.words.length / wordsPerKey;
  }

  /** Returns the offset of the slot that holds the hash, or of the free slot where it belongs. */
  private placeOf(hash: Uint32Array): number {
    const { words, slots } = this;
    for (let slot = (hash[0] as number) % slots; ; slot = (slot + 1) % slots) {
      const at = slot * wordsPerKey;
      const isFree = words[at + 3] === 0;
      if (isFree) return at;
      if (hash.every((word, offset) => words[at + offset] === word)) return at;
    }
  }

  has(bucket: number, key: Buffer): boolean {
    return this.words[this.placeOf(hashOf(bucket, key)) + 3] !== 0;
  }

  add(bucket: number, key: Buffer): void {
    if (this.size + 1 > this.slots * maxLoadFactor) this.grow();
    this.put(hashOf(bucket, key));
  }

  private put(hash: Uint32Array): void {
    const at = this.placeOf(hash);
    if (this.words[at + 3] === 0) this.size++;
    this.words.set(hash, at);
  }

  private grow(): void {
    const old = this.words;
    this.words = new Uint32Array(old.length * 2);
    this.size = 0;
    for (let at = 0; at < old.length; at += wordsPerKey) {
      if (old[at + 3] !== 0) this.put(old.subarray(at, at + wordsPerKey));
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
