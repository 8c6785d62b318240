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
import { bytesToMapKey } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { itemOverheadBytes, newPolicy } from './policies.js';
import { EvictionItem, EvictionQueue, type EvictionStrategy, itemHash } from './policy.js';

/** A key with its observed revision and the bytes that it counts towards the bucket's quota. */
export type SizedKey = { readonly key: Buffer; readonly revision: number; readonly bytes: number };

/** The share of the memory that is reserved for cold keys. */
const coldMemoryShare = 0.25;

class TrackedKey extends EvictionItem {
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

export class EvictionOrder {
  private readonly policy: EvictionStrategy;
  private readonly tracked = new Map<string, TrackedKey>();
  private readonly coldKeys = new EvictionQueue();
  private readonly leasedKeys = new EvictionQueue();
  private policyKeysMemoryBytes = 0;
  private coldMemoryBytes = 0;

  /** `storedKeyCount` returns the number of the bucket's keys in the shard, without victims whose eviction is in flight. */
  constructor(
    readonly policyName: EvictionPolicy,
    public maxMemoryBytes: number,
    private readonly storedKeyCount: () => number,
  ) {
    this.policy = newPolicy(policyName);
  }

  get memoryBytes(): number {
    return this.policyKeysMemoryBytes + this.coldMemoryBytes;
  }

  /** The memory left for further cold keys. */
  get coldCapacityBytes(): number {
    return coldMemoryShare * this.maxMemoryBytes - this.coldMemoryBytes;
  }

  /** The size of the leased keys found so far, which cannot be evicted. */
  get leasedBytes(): number {
    return this.leasedKeys.bytes;
  }

  /** Whether the next victims are unknown keys, which must first be found in the engine. */
  get needsColdKeys(): boolean {
    return this.coldKeys.size === 0 && this.storedKeyCount() > this.tracked.size;
  }

  has(key: Buffer): boolean {
    return this.tracked.has(bytesToMapKey(key));
  }

  /** Returns 0 for an unknown key. */
  bytesOf(key: Buffer): number {
    return this.tracked.get(bytesToMapKey(key))?.bytes ?? 0;
  }

  recordWrite({ key, revision, bytes }: SizedKey): void {
    const tracked = this.tracked.get(bytesToMapKey(key));
    if (tracked === undefined) this.addToPolicy(newTrackedKey({ key, revision, bytes }));
    else {
      tracked.revision = revision;
      tracked.resize(bytes);
      this.recordUse(tracked);
    }
  }

  recordRead(sizedKey: SizedKey): void {
    if (!this.policy.countsReads) return;
    const tracked = this.tracked.get(bytesToMapKey(sizedKey.key));
    if (tracked === undefined) this.addToPolicy(newTrackedKey(sizedKey));
    else if (tracked.queue !== this.leasedKeys) this.recordUse(tracked);
  }

  recordRemoval(key: Buffer): void {
    const tracked = this.tracked.get(bytesToMapKey(key));
    if (tracked !== undefined) this.untrack(tracked);
  }

  /** Adds unknown keys that were found in the engine. They are evicted in the order in which they were written. */
  addColdKeys(foundKeys: readonly SizedKey[]): void {
    for (const sizedKey of foundKeys.toSorted((a, b) => a.revision - b.revision)) {
      if (!this.has(sizedKey.key)) this.markCold(newTrackedKey(sizedKey));
    }
  }

  /** Notes that a victim is attached to a lease. It is not chosen again until it is rewritten. */
  markLeased(victim: SizedKey): void {
    const tracked = newTrackedKey(victim);
    this.tracked.set(tracked.name, tracked);
    this.leasedKeys.push(tracked);
  }

  /** Returns the next victim among the known keys, and forgets it. */
  takeVictim(): SizedKey | undefined {
    const victim = (this.coldKeys.oldest ?? this.policy.takeVictim()) as TrackedKey | undefined;
    if (victim === undefined) return undefined;
    this.untrack(victim);
    return { key: Buffer.from(victim.name, 'latin1'), revision: victim.revision, bytes: victim.bytes };
  }

  private recordUse(tracked: TrackedKey): void {
    if (tracked.queue !== this.coldKeys && tracked.queue !== this.leasedKeys) this.policy.recordUse(tracked);
    else {
      this.untrack(tracked);
      this.addToPolicy(tracked);
    }
  }

  private addToPolicy(tracked: TrackedKey): void {
    const memoryBytes = memoryOfKey(tracked.name);
    this.tracked.set(tracked.name, tracked);
    this.untrackUntilFits(memoryBytes);
    this.policyKeysMemoryBytes += memoryBytes;
    this.policy.add(tracked);
  }

  private untrackUntilFits(memoryBytes: number): void {
    while (this.policyKeysMemoryBytes + memoryBytes > (1 - coldMemoryShare) * this.maxMemoryBytes) {
      const droppedKey = this.policy.takeVictim() as TrackedKey | undefined;
      if (droppedKey === undefined) return;
      // The key that the policy dropped is kept as cold only if all keys are known. Otherwise cold keys would never run
      // out, and the engine would never be searched for unknown keys.
      const areAllTracked = this.storedKeyCount() <= this.tracked.size;
      this.untrack(droppedKey);
      if (areAllTracked && this.coldCapacityBytes > 0) this.markCold(droppedKey);
    }
  }

  private markCold(tracked: TrackedKey): void {
    this.tracked.set(tracked.name, tracked);
    this.coldKeys.push(tracked);
    this.coldMemoryBytes += memoryOfKey(tracked.name);
  }

  private untrack(tracked: TrackedKey): void {
    const { queue, name } = tracked;
    if (queue === this.coldKeys) this.coldMemoryBytes -= memoryOfKey(name);
    else if (queue !== this.leasedKeys) this.policyKeysMemoryBytes -= memoryOfKey(name);
    queue?.remove(tracked);
    this.tracked.delete(name);
  }
}

const newTrackedKey = ({ key, revision, bytes }: SizedKey): TrackedKey =>
  new TrackedKey(bytesToMapKey(key), itemHash(key), bytes, revision);
