/**
 * The interface of an eviction policy: an order of items from which the next victim is taken. Policies are
 * deterministic and do no I/O. Hot path: items are plain, mutable, and linked through their own fields.
 *
 * A policy has no capacity setting. It is asked for a victim when space runs out, so its size at that moment is the
 * capacity.
 */
import { crc32 } from 'node:zlib';
import { assert } from '../../../base/index.js';

export class EvictionItem {
  /** The policy owns these four fields. */
  queue: EvictionQueue | undefined;
  olderItem: EvictionItem | undefined;
  newerItem: EvictionItem | undefined;
  useCount = 0;

  /** `hash` is the hash of the key, by which a policy may remember the item after its eviction. */
  constructor(
    readonly hash: number,
    public bytes: number,
  ) {}

  resize(bytes: number): void {
    if (this.queue !== undefined) this.queue.bytes += bytes - this.bytes;
    this.bytes = bytes;
  }
}

/** The hash is the same in every process, and fits into a V8 small integer. */
export const itemHash = (key: Buffer): number => crc32(key) >>> 2;

/** A doubly linked FIFO queue of items. An item is in at most one queue. */
export class EvictionQueue {
  oldest: EvictionItem | undefined;
  private newest: EvictionItem | undefined;
  size = 0;
  bytes = 0;

  /** Moves the item from its current queue, if any, to the end of this one. */
  push(item: EvictionItem): void {
    item.queue?.remove(item);
    item.queue = this;
    item.olderItem = this.newest;
    if (this.newest === undefined) this.oldest = item;
    else this.newest.newerItem = item;
    this.newest = item;
    this.size++;
    this.bytes += item.bytes;
  }

  remove(item: EvictionItem): void {
    assert(item.queue === this, 'the item is not in this queue');
    if (item.olderItem === undefined) this.oldest = item.newerItem;
    else item.olderItem.newerItem = item.newerItem;
    if (item.newerItem === undefined) this.newest = item.olderItem;
    else item.newerItem.olderItem = item.olderItem;
    item.queue = undefined;
    item.olderItem = undefined;
    item.newerItem = undefined;
    this.size--;
    this.bytes -= item.bytes;
  }

  /** Removes and returns the oldest item. */
  shift(): EvictionItem | undefined {
    const { oldest } = this;
    if (oldest !== undefined) this.remove(oldest);
    return oldest;
  }
}

/** To remove an item other than by eviction, remove it from its `queue`. */
export type EvictionStrategy = {
  /** If false, the policy considers only writes and must not be notified of reads. */
  readonly countsReads: boolean;
  /** Adds an item that the policy does not track yet. */
  add(item: EvictionItem): void;
  /** Notes a read or a rewrite of a tracked item. */
  recordUse(item: EvictionItem): void;
  /** Removes and returns the next victim, or undefined if the policy is empty. */
  takeVictim(): EvictionItem | undefined;
};
