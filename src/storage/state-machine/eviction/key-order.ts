/**
 * In which order the keys of one bucket are to leave one shard, as far as bounded memory knows them. Pure.
 *
 * A key is *ranked* by the policy, *cold*, *leased* or unknown here. Cold keys go before ranked ones. They were not used since this order
 * began, or the policy gave them up for want of memory. Unknown keys are as cold: whoever owns the order finds them in the engine.
 *
 * Invariants:
 * 1. Ranked and cold keys take no more than `maxMemoryBytes`, and one key each. Leased ones are bounded by the shard's table of leases.
 * 2. What is known of a key may be outdated. So a victim names its revision, and goes only if it still has that.
 */
import { mapKey } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { itemOverheadBytes, newPolicy } from './policies.js';
import { Item, itemHash, Line, type Policy } from './policy.js';

/** A key as it was seen, and what it counts for in its bucket. */
export type SizedKey = { readonly key: Buffer; readonly revision: number; readonly bytes: number };

/** Of the memory. */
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

/** What a key of so many bytes takes here. */
export const memoryOfKey = ({ length }: { readonly length: number }): number => length + itemOverheadBytes;

export class KeyOrder {
  private readonly policy: Policy;
  private readonly known = new Map<string, KnownKey>();
  private readonly cold = new Line();
  private readonly leased = new Line();
  private rankedMemoryBytes = 0;
  private coldMemoryBytes = 0;

  /** `keysThere`: how many the shard has of the bucket, without victims that are on their way out. */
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

  /** For cold keys that are yet to be found. */
  get coldRoomBytes(): number {
    return coldPart * this.maxMemoryBytes - this.coldMemoryBytes;
  }

  /** What cannot be evicted, as far as it was come upon. */
  get leasedBytes(): number {
    return this.leased.bytes;
  }

  /** Whether unknown keys are the next to go. */
  get lacksColdKeys(): boolean {
    return this.cold.size === 0 && this.keysThere() > this.known.size;
  }

  has(key: Buffer): boolean {
    return this.known.has(mapKey(key));
  }

  /** 0: it is unknown. */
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

  /** Unknown keys that the engine has. They go in the order in which they were written. */
  noteCold(found: readonly SizedKey[]): void {
    for (const each of found.toSorted((one, other) => one.revision - other.revision)) {
      if (!this.has(each.key)) this.chill(newKey(each));
    }
  }

  /** A victim hangs on a lease: it is none again before it is written anew. */
  noteLeased(victim: SizedKey): void {
    const known = newKey(victim);
    this.known.set(known.name, known);
    this.leased.push(known);
  }

  /** The next to go among those that are known, which it is no more. */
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
    this.makeRoom(memoryBytes);
    this.rankedMemoryBytes += memoryBytes;
    this.policy.add(known);
  }

  private makeRoom(memoryBytes: number): void {
    while (this.rankedMemoryBytes + memoryBytes > (1 - coldPart) * this.maxMemoryBytes) {
      const given = this.policy.takeVictim() as KnownKey | undefined;
      if (given === undefined) return;
      // Else the cold keys would never run out, and unknown ones never be looked for.
      const areAllKnown = this.keysThere() <= this.known.size;
      this.forget(given);
      if (areAllKnown && this.coldRoomBytes > 0) this.chill(given);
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
