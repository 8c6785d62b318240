/**
 * A map keyed by bucket and key. Hot path: it makes no string of a key. The key's bytes are not copied, and must not
 * change.
 */
import type { BucketId } from '../../../base/index.js';
import { hashKey } from './key-hash.js';

type Slot<T> = { readonly bucketId: BucketId; key: Buffer; value: T; next: Slot<T> | undefined };

/** V8 stores integers up to this value without allocating. */
const smallIntegerMask = 2 ** 30 - 1;

function matchesKey<T>(slot: Slot<T>, bucketId: BucketId, key: Buffer): boolean {
  const slotKey = slot.key;
  if (slot.bucketId !== bucketId || slotKey.length !== key.length) return false;
  for (let i = 0; i < slotKey.length; i++) if (slotKey[i] !== key[i]) return false;
  return true;
}

function findSlot<T>(firstSlot: Slot<T> | undefined, bucketId: BucketId, key: Buffer): Slot<T> | undefined {
  let slot = firstSlot;
  while (slot !== undefined && !matchesKey(slot, bucketId, key)) slot = slot.next;
  return slot;
}

export class KeyMap<T> {
  /** Entries by hash. Colliding entries are chained. */
  private readonly slots = new Map<number, Slot<T>>();

  constructor(private readonly hash: (bucketId: BucketId, key: Buffer) => number = hashKey) {}

  get isEmpty(): boolean {
    return this.slots.size === 0;
  }

  get(bucketId: BucketId, key: Buffer): T | undefined {
    if (this.slots.size === 0) return undefined;
    return findSlot(this.slots.get(this.hash(bucketId, key) & smallIntegerMask), bucketId, key)?.value;
  }

  /** The map retains this `key` buffer, and releases any earlier buffer of the same key. */
  set(bucketId: BucketId, key: Buffer, value: T): void {
    const hash = this.hash(bucketId, key) & smallIntegerMask;
    const firstSlot = this.slots.get(hash);
    const slot = findSlot(firstSlot, bucketId, key);
    if (slot === undefined) {
      this.slots.set(hash, { bucketId, key, value, next: firstSlot });
      return;
    }
    slot.key = key;
    slot.value = value;
  }

  /** Returns the removed value. */
  delete(bucketId: BucketId, key: Buffer): T | undefined {
    const hash = this.hash(bucketId, key) & smallIntegerMask;
    let previousSlot: Slot<T> | undefined;
    for (let slot = this.slots.get(hash); slot !== undefined; previousSlot = slot, slot = slot.next) {
      if (!matchesKey(slot, bucketId, key)) continue;
      if (previousSlot !== undefined) previousSlot.next = slot.next;
      else if (slot.next === undefined) this.slots.delete(hash);
      else this.slots.set(hash, slot.next);
      return slot.value;
    }
    return undefined;
  }

  *values(): IterableIterator<T> {
    for (const firstSlot of this.slots.values()) {
      for (let slot: Slot<T> | undefined = firstSlot; slot !== undefined; slot = slot.next) yield slot.value;
    }
  }
}
