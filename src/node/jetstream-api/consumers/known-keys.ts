/**
 * The keys that a consumer has delivered with a value. If its bucket is replaced, no marker says which of them are gone.
 *
 * Invariant: the keys of all consumers of a node fit into one limit. Beyond it, the consumer with the most forgets its keys.
 */
import type { Entry } from './entries.js';

/** The approximate memory of a key in a map, without its characters. */
const keyOverheadBytes = 64;

export type KnownKeysPool = { readonly members: Set<KnownKeys>; freeBytes: number };

export class KnownKeys {
  /** For each key, the number of the listing during or after which it was last delivered. */
  private readonly listings = new Map<string, number>();
  private listing = 0;
  private bytes = 0;

  constructor(private readonly pool: KnownKeysPool) {
    pool.members.add(this);
  }

  get isForgotten(): boolean {
    return !this.pool.members.has(this);
  }

  /** The keys that have not been delivered since `beginListing`. */
  get unlisted(): string[] {
    const keys: string[] = [];
    for (const [key, listing] of this.listings) if (listing < this.listing) keys.push(key);
    return keys;
  }

  beginListing(): void {
    this.listing++;
  }

  note(entries: readonly Entry[]): void {
    const { listings, pool } = this;
    if (this.isForgotten) return;
    for (const { op, key } of entries) {
      const { size } = listings;
      if (op === 'put') listings.set(key, this.listing);
      else listings.delete(key);
      this.charge((listings.size - size) * (keyOverheadBytes + key.length));
    }
    while (pool.freeBytes < 0)
      [...pool.members].reduce((one, other) => (other.bytes > one.bytes ? other : one)).forget();
  }

  private charge(bytes: number): void {
    this.bytes += bytes;
    this.pool.freeBytes -= bytes;
  }

  /** Idempotent. */
  forget(): void {
    this.pool.members.delete(this);
    this.listings.clear();
    this.charge(-this.bytes);
  }
}
