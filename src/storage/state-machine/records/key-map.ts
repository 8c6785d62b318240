/**
 * A map keyed by bucket and key. Hot path: it makes no string of a key. The key's bytes are not copied, and must not
 * change.
 */
import type { BucketId } from '../../../base/index.js';
import { hashOf } from './key-hash.js';

type Slot<T> = { readonly bucketId: BucketId; key: Buffer; value: T; next: Slot<T> | undefined };

/** V8 stores integers up to this value without allocating. */
const smallMask = 2 ** 30 - 1;

function isOf<T>(slot: Slot<T>, bucketId: BucketId, key: Buffer): boolean {
  const own = slot.key;
  if (slot.bucketId !== bucketId || own.length !== key.length) return false;
  for (let at = 0; at < own.length; at++) if (own[at] !== key[at]) return false;
  return true;
}

function slotIn<T>(first: Slot<T> | undefined, bucketId: BucketId, key: Buffer): Slot<T> | undefined {
  let slot = first;
  while (slot !== undefined && !isOf(slot, bucketId, key)) slot = slot.next;
  return slot;
}

export class KeyMap<T> {
  /** Entries by hash. Colliding entries are chained. */
  private readonly slots = new Map<number, Slot<T>>();

  constructor(private readonly hash: (bucketId: BucketId, key: Buffer) => number = hashOf) {}

  get isEmpty(): boolean {
    return this.slots.size === 0;
  }

  get(bucketId: BucketId, key: Buffer): T | undefined {
    if (this.slots.size === 0) return undefined;
    return slotIn(this.slots.get(this.hash(bucketId, key) & smallMask), bucketId, key)?.value;
  }

  /** The map retains this `key` buffer, and releases any earlier buffer of the same key. */
  set(bucketId: BucketId, key: Buffer, value: T): void {
    const hash = this.hash(bucketId, key) & smallMask;
    const first = this.slots.get(hash);
    const slot = slotIn(first, bucketId, key);
    if (slot === undefined) {
      this.slots.set(hash, { bucketId, key, value, next: first });
      return;
    }
    slot.key = key;
    slot.value = value;
  }

  /** Returns the removed value. */
  delete(bucketId: BucketId, key: Buffer): T | undefined {
    const hash = this.hash(bucketId, key) & smallMask;
    let before: Slot<T> | undefined;
    for (let slot = this.slots.get(hash); slot !== undefined; before = slot, slot = slot.next) {
      if (!isOf(slot, bucketId, key)) continue;
      if (before !== undefined) before.next = slot.next;
      else if (slot.next === undefined) this.slots.delete(hash);
      else this.slots.set(hash, slot.next);
      return slot.value;
    }
    return undefined;
  }

  *values(): IterableIterator<T> {
    for (const first of this.slots.values()) {
      for (let slot: Slot<T> | undefined = first; slot !== undefined; slot = slot.next) yield slot.value;
    }
  }
}
