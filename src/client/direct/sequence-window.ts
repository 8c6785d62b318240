/**
 * The sequence numbers of one client's writes. They are numbered over the whole client, but every shard keeps its own
 * session of a client, so what is settled is counted by shard: a shard without a leader must not make the sessions of
 * the others grow.
 *
 * Invariants:
 * 1. Sequences start at 1, and none is given out twice.
 * 2. `ackedBelow(shard)` never falls, and no write of that shard with a sequence below it is ever sent again. Nodes
 *    forget their answers below it and refuse such writes for good.
 * 3. At most `maxSpan` sequences of a shard lie from its lowest unsettled one on: as many answers as a node remembers
 *    of one session, so that it never forgets one that may still be asked for.
 * 4. A write may come to belong to another shard than the one it was numbered for, when an arc is cut; the other shard then goes on with
 *    the sessions of the first. So all shards wait for the writes that are unsettled at that moment.
 */
import { assert, type ShardId } from '../../base/index.js';

/** Below the number of answers that a node keeps of one session. */
export const maxSpan = 4000;
const compactAt = 1024;

class ShardWindow {
  /** Ascending; the first of them from `head` on is unsettled. */
  private taken: number[] = [];
  private head = 0;
  private readonly settled = new Set<number>();

  get lowest(): number | undefined {
    return this.taken[this.head];
  }

  get span(): number {
    return this.taken.length - this.head;
  }

  get unsettled(): readonly number[] {
    return this.taken.slice(this.head).filter((sequence) => !this.settled.has(sequence));
  }

  take(sequence: number): void {
    this.taken.push(sequence);
  }

  settle(sequence: number): void {
    assert(this.lowest !== undefined && sequence >= this.lowest, 'a sequence settles once');
    if (sequence !== this.lowest) {
      this.settled.add(sequence);
      return;
    }
    do this.head++;
    while (this.settled.size > 0 && this.settled.delete(this.taken[this.head] as number));
    if (this.head === this.taken.length) {
      this.taken = [];
      this.head = 0;
    } else if (this.head >= compactAt && this.head * 2 >= this.taken.length) {
      this.taken = this.taken.slice(this.head);
      this.head = 0;
    }
  }
}

export class SequenceWindow {
  private next = 1;
  private readonly shards = new Map<ShardId, ShardWindow>();
  /** Of all shards, what was given out before `newFrom` and is unsettled: their arcs were others then. */
  private old = new ShardWindow();
  private newFrom = 1;
  /** Answers that nodes remember of one session from before `newFrom`, at most. */
  private oldSpan = 0;

  /** The sequence that the next write gets. */
  get nextSequence(): number {
    return this.next;
  }

  hasRoom(shard: ShardId): boolean {
    const oldSpan = this.old.span > 0 ? this.oldSpan : 0;
    return (this.shards.get(shard)?.span ?? 0) + oldSpan < maxSpan;
  }

  take(shard: ShardId): number {
    let window = this.shards.get(shard);
    if (window === undefined) {
      window = new ShardWindow();
      this.shards.set(shard, window);
    }
    const sequence = this.next++;
    window.take(sequence);
    return sequence;
  }

  /** The write was answered, or given up for ever. */
  settle(shard: ShardId, sequence: number): void {
    const window = sequence < this.newFrom ? this.old : this.shards.get(shard);
    assert(window !== undefined, 'a sequence belongs to a shard');
    window.settle(sequence);
  }

  /** The shard's lowest unsettled sequence, or the next one when all are settled. */
  ackedBelow(shard: ShardId): number {
    return this.old.lowest ?? this.shards.get(shard)?.lowest ?? this.next;
  }

  /** The shards have other arcs than before. */
  noteNewArcs(): void {
    const { old, oldSpan } = this;
    const windows = [...this.shards.values()];
    const span = windows.reduce((most, window) => Math.max(most, window.span), 0);
    this.oldSpan = span + (old.span > 0 ? oldSpan : 0);
    this.old = new ShardWindow();
    const unsettled = [old, ...windows].flatMap((window) => window.unsettled);
    for (const sequence of unsettled.sort((one, other) => one - other)) this.old.take(sequence);
    this.newFrom = this.next;
    this.shards.clear();
  }
}
