/**
 * The keys that a consumer has delivered with a value. If its bucket is replaced, no marker says which of them are gone.
 *
 * Invariant: the keys of all consumers of a node fit into one limit. Beyond it, the consumer with the most forgets its keys.
 */
import type { ConsumerEntry } from './entries.js';

/** The approximate memory of a key in a map, without its characters. */
const keyOverheadBytes = 64;

export type KnownKeysPool = { readonly trackers: Set<ConsumerKnownKeys>; freeBytes: number };

export class ConsumerKnownKeys {
  /** For each key, the number of the listing during or after which it was last delivered. */
  private readonly listingByKey = new Map<string, number>();
  private listingNumber = 0;
  private bytes = 0;

  constructor(private readonly pool: KnownKeysPool) {
    pool.trackers.add(this);
  }

  get hasDiscardedKeys(): boolean {
    return !this.pool.trackers.has(this);
  }

  /** The keys that have not been delivered since `beginListing`. */
  get unlistedKeys(): string[] {
    const keys: string[] = [];
    for (const [key, listingNumber] of this.listingByKey) if (listingNumber < this.listingNumber) keys.push(key);
    return keys;
  }

  beginListing(): void {
    this.listingNumber++;
  }

  record(entries: readonly ConsumerEntry[]): void {
    const { listingByKey, pool } = this;
    if (this.hasDiscardedKeys) return;
    for (const { op, key } of entries) {
      const { size } = listingByKey;
      if (op === 'put') listingByKey.set(key, this.listingNumber);
      else listingByKey.delete(key);
      this.charge((listingByKey.size - size) * (keyOverheadBytes + key.length));
    }
    while (pool.freeBytes < 0)
      [...pool.trackers]
        .reduce((largest, tracker) => (tracker.bytes > largest.bytes ? tracker : largest))
        .discardKeys();
  }

  private charge(bytes: number): void {
    this.bytes += bytes;
    this.pool.freeBytes -= bytes;
  }

  /** Idempotent. */
  discardKeys(): void {
    this.pool.trackers.delete(this);
    this.listingByKey.clear();
    this.charge(-this.bytes);
  }
}
