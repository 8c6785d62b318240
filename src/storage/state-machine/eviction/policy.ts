/**
 * What a policy of eviction is: an order of items, from which the next to go is taken. Pure, and without randomness. Hot: items are plain
 * and mutable, and are linked through fields of their own.
 *
 * A policy knows no capacity. It is asked for a victim when there is no room, so what it holds then is what there is room for.
 */
import { crc32 } from 'node:zlib';
import { assert } from '../../../base/index.js';

export class Item {
  /** These four are the policy's. */
  line: Line | undefined;
  older: Item | undefined;
  newer: Item | undefined;
  uses = 0;

  /** `hash`: of its key, by which a policy may remember it after it went. */
  constructor(
    readonly hash: number,
    public bytes: number,
  ) {}

  resize(bytes: number): void {
    if (this.line !== undefined) this.line.bytes += bytes - this.bytes;
    this.bytes = bytes;
  }
}

/** The same in every process, and a small integer to V8. */
export const itemHash = (key: Buffer): number => crc32(key) >>> 2;

/** Items in the order in which they came here. An item is in one line at most. */
export class Line {
  oldest: Item | undefined;
  private newest: Item | undefined;
  size = 0;
  bytes = 0;

  /** Out of the line that it is in, and to the end of this one. */
  push(item: Item): void {
    item.line?.remove(item);
    item.line = this;
    item.older = this.newest;
    if (this.newest === undefined) this.oldest = item;
    else this.newest.newer = item;
    this.newest = item;
    this.size++;
    this.bytes += item.bytes;
  }

  remove(item: Item): void {
    assert(item.line === this, 'an item leaves the line that it is in');
    if (item.older === undefined) this.oldest = item.newer;
    else item.older.newer = item.newer;
    if (item.newer === undefined) this.newest = item.older;
    else item.newer.older = item.older;
    item.line = undefined;
    item.older = undefined;
    item.newer = undefined;
    this.size--;
    this.bytes -= item.bytes;
  }

  /** Takes the oldest out. */
  shift(): Item | undefined {
    const { oldest } = this;
    if (oldest !== undefined) this.remove(oldest);
    return oldest;
  }
}

/** An item that goes for another reason leaves its `line`, and the policy has it no more. */
export type Policy = {
  /** False: it goes by writes alone, and is not to be told of reads. */
  readonly countsReads: boolean;
  /** One that it does not have. */
  add(item: Item): void;
  /** One that it has was read, or written again. */
  use(item: Item): void;
  /** Takes out the one that is to go next; undefined: it has none. */
  takeVictim(): Item | undefined;
};
