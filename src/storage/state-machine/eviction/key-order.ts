/**
 * The eviction order of one bucket's keys in one shard, tracked in bounded memory. It does no I/O.
 *
 * A key is *ranked* by the policy, *cold*, *leased*, or unknown. Cold keys are evicted before ranked ones. A key is
 * cold if it was not used since tracking began, or if the policy dropped it for lack of memory. Unknown keys count as
 * cold; the owner of this object finds them in the engine.
 *
 * Invariants:
 * 1. Ranked and cold keys take at most `maxMemoryBytes`, plus one key of each kind. Leased keys are bounded by the
 *    shard's lease table.
 * 2. What is known of a key may be stale. So a victim carries its revision, and is evicted only if it still has that
 *    revision.
 */
import { mapKey } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { itemOverheadBytes, newPolicy } from './policies.js';
import { Item, itemHash, Line, type Policy } from './policy.js';

/** A key with its observed revision and the bytes that it counts towards the bucket's quota. */
export type SizedKey = { readonly key: Buffer; readonly revision: number; readonly bytes: number };

/** The share of the memory that is reserved for cold keys. */
const coldPart = 0.25;

class KnownKey extends Item {
  constructor(
    readonly name: string,
    hash: number,
    bytes: number,
    public revision: number,
  ) {
    super(hash, bytes);
  }
}

/** The memory needed to track a key of this length. */
export const memoryOfKey = ({ length }: { readonly length: number }): number => length + itemOverheadBytes;

export class KeyOrder {
  private readonly policy: Policy;
  private readonly known = new Map<string, KnownKey>();
  private readonly cold = new Line();
  private readonly leased = new Line();
  private rankedMemoryBytes = 0;
  private coldMemoryBytes = 0;

  /** `keysThere` returns the number of the bucket's keys in the shard, without victims whose eviction is in flight. */
  constructor(
    readonly policyName: EvictionPolicy,
    public maxMemoryBytes: number,
    private readonly keysThere: () => number,
  ) {
    this.policy = newPolicy(policyName);
  }

  get memoryBytes(): number {
    return this.rankedMemoryBytes + this.coldMemoryBytes;
  }

  /** The memory left for further cold keys. */
  get coldCapacityBytes(): number {
    return coldPart * this.maxMemoryBytes - this.coldMemoryBytes;
  }

  /** The size of the leased keys found so far, which cannot be evicted. */
  get leasedBytes(): number {
    return this.leased.bytes;
  }

  /** Whether the next victims are unknown keys, which must first be found in the engine. */
  get lacksColdKeys(): boolean {
    return this.cold.size === 0 && this.keysThere() > this.known.size;
  }

  has(key: Buffer): boolean {
    return this.known.has(mapKey(key));
  }

  /** Returns 0 for an unknown key. */
  bytesOf(key: Buffer): number {
    return this.known.get(mapKey(key))?.bytes ?? 0;
  }

  noteWritten({ key, revision, bytes }: SizedKey): void {
    const known = this.known.get(mapKey(key));
    if (known === undefined) this.rank(newKey({ key, revision, bytes }));
    else {
      known.revision = revision;
      known.resize(bytes);
      this.use(known);
    }
  }

  noteRead(read: SizedKey): void {
    if (!this.policy.countsReads) return;
    const known = this.known.get(mapKey(read.key));
    if (known === undefined) this.rank(newKey(read));
    else if (known.line !== this.leased) this.use(known);
  }

  noteGone(key: Buffer): void {
    const known = this.known.get(mapKey(key));
    if (known !== undefined) this.forget(known);
  }

  /** Adds unknown keys that were found in the engine. They are evicted in the order in which they were written. */
  noteCold(found: readonly SizedKey[]): void {
    for (const each of found.toSorted((one, other) => one.revision - other.revision)) {
      if (!this.has(each.key)) this.chill(newKey(each));
    }
  }

  /** Notes that a victim is attached to a lease. It is not chosen again until it is rewritten. */
  noteLeased(victim: SizedKey): void {
    const known = newKey(victim);
    this.known.set(known.name, known);
    this.leased.push(known);
  }

  /** Returns the next victim among the known keys, and forgets it. */
  takeVictim(): SizedKey | undefined {
    const victim = (this.cold.oldest ?? this.policy.takeVictim()) as KnownKey | undefined;
    if (victim === undefined) return undefined;
    this.forget(victim);
    return { key: Buffer.from(victim.name, 'latin1'), revision: victim.revision, bytes: victim.bytes };
  }

  private use(known: KnownKey): void {
    if (known.line !== this.cold && known.line !== this.leased) this.policy.use(known);
    else {
      this.forget(known);
      this.rank(known);
    }
  }

  private rank(known: KnownKey): void {
    const memoryBytes = memoryOfKey(known.name);
    this.known.set(known.name, known);
    this.makeSpace(memoryBytes);
    this.rankedMemoryBytes += memoryBytes;
    this.policy.add(known);
  }

  private makeSpace(memoryBytes: number): void {
    while (this.rankedMemoryBytes + memoryBytes > (1 - coldPart) * this.maxMemoryBytes) {
      const given = this.policy.takeVictim() as KnownKey | undefined;
      if (given === undefined) return;
      // The key that the policy dropped is kept as cold only if all keys are known. Otherwise cold keys would never run
      // out, and the engine would never be searched for unknown keys.
      const areAllKnown = this.keysThere() <= this.known.size;
      this.forget(given);
      if (areAllKnown && this.coldCapacityBytes > 0) this.chill(given);
    }
  }

  private chill(known: KnownKey): void {
    this.known.set(known.name, known);
    this.cold.push(known);
    this.coldMemoryBytes += memoryOfKey(known.name);
  }

  private forget(known: KnownKey): void {
    const { line, name } = known;
    if (line === this.cold) this.coldMemoryBytes -= memoryOfKey(name);
    else if (line !== this.leased) this.rankedMemoryBytes -= memoryOfKey(name);
    line?.remove(known);
    this.known.delete(name);
  }
}

const newKey = ({ key, revision, bytes }: SizedKey): KnownKey =>
  new KnownKey(mapKey(key), itemHash(key), bytes, revision);
