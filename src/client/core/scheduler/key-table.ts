/**
 * A hash table of entries by bucket and key, with chaining. Every call adds and removes an entry. A `Map` would need a
 * string for each key, and has the garbage collection cost that `RequestIdTable` describes.
 */
export type KeyEntry<Self> = {
  readonly bucket: string;
  readonly key: Buffer;
  readonly hash: number;
  next: Self | undefined;
};

const minSlots = 1024;

/** FNV-1a, folded to a small integer. */
export function hashOfBytes(seed: number, bytes: Buffer, start: number, end: number): number {
  let hash = seed | 0;
  for (let index = start; index < end; index++) hash = Math.imul(hash ^ (bytes[index] as number), 0x01000193);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}

export class KeyTable<Entry extends KeyEntry<Entry>> {
  size = 0;
  private slots = new Array<Entry | undefined>(minSlots).fill(undefined);

  /** A random `seed` keeps users' keys from colliding by design. */
  constructor(private readonly seed: number) {}

  hashOf(key: Buffer): number {
    return hashOfBytes(this.seed, key, 0, key.length);
  }

  find(bucket: string, key: Buffer, hash: number): Entry | undefined {
    let entry = this.slots[hash & (this.slots.length - 1)];
    while (entry !== undefined && !(entry.hash === hash && entry.bucket === bucket && entry.key.equals(key))) {
      entry = entry.next;
    }
    return entry;
  }

  add(entry: Entry): void {
    if (++this.size > this.slots.length) this.resize(4 * this.slots.length);
    this.insertIntoChain(entry);
  }

  /** Does nothing if the entry is not in the table. */
  remove(entry: Entry): void {
    const index = entry.hash & (this.slots.length - 1);
    let previous = this.slots[index];
    if (previous === entry) this.slots[index] = entry.next;
    else {
      while (previous !== undefined && previous.next !== entry) previous = previous.next;
      if (previous === undefined) return;
      previous.next = entry.next;
    }
    entry.next = undefined;
    if (--this.size * 64 < this.slots.length && this.slots.length > 16 * minSlots) this.resize(this.slots.length / 4);
  }

  private insertIntoChain(entry: Entry): void {
    const index = entry.hash & (this.slots.length - 1);
    entry.next = this.slots[index];
    this.slots[index] = entry;
  }

  private resize(length: number): void {
    const { slots } = this;
    this.slots = new Array<Entry | undefined>(length).fill(undefined);
    for (let entry of slots) {
      while (entry !== undefined) {
        const { next } = entry;
        this.insertIntoChain(entry);
        entry = next;
      }
    }
  }
}
