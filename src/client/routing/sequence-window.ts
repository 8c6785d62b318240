/**
 * The sequence numbers with which shards deduplicate a client's writes. One counter serves the whole client, but each
 * shard keeps its own session for the client. So settled writes are tracked per shard: a shard without a leader must
 * not make the sessions in other shards grow.
 *
 * Invariants:
 * 1. Sequences start at 1 and are never reused.
 * 2. `ackedBelow(shard)` never decreases, and no write to that shard with a lower sequence is ever sent again. Nodes
 *    forget the responses below it and permanently refuse such writes.
 * 3. A shard's window, from its lowest unsettled sequence on, has at most `maxSpan` logged writes. A node keeps at
 *    least that many responses per session, so it never forgets one that a retry may need.
 * 4. A split may move a write to another shard than the one it was numbered for, and the new shard inherits the
 *    sessions of its parent. So `ackedBelow` of the shards involved waits for their writes that were unsettled then.
 */
import { assert, type ShardId, withItem } from '../../base/index.js';

/** Must be less than the number of responses that a node keeps per session. */
export const maxSpan = 4000;
const compactAt = 1024;

class ShardWindow {
  /** The sequences in ascending order. The one at `head` is the lowest unsettled one. */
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
    this.taken = withItem(this.taken, sequence);
  }

  settle(sequence: number): void {
    assert(this.lowest !== undefined && sequence >= this.lowest, 'a sequence number must be settled only once');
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
  /** The unsettled sequences of `oldShards` from the time when they had other ring ranges. */
  private old = new ShardWindow();
  /** Undefined means all shards. */
  private oldShards: ReadonlySet<ShardId> | undefined;
  /** An upper bound of the number of responses that a node keeps in one session for the sequences of that time. */
  private oldSpan = 0;

  /** The sequence that the next write gets. */
  get nextSequence(): number {
    return this.next;
  }

  hasCapacity(shard: ShardId): boolean {
    const oldSpan = this.waitsForOld(shard) ? this.oldSpan : 0;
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

  /** Records that the write was answered or permanently abandoned. */
  settle(shard: ShardId, sequence: number): void {
    const window = this.shards.get(shard);
    if (window !== undefined && sequence >= (window.lowest ?? this.next)) window.settle(sequence);
    else this.old.settle(sequence);
  }

  /** The shard's lowest unsettled sequence, or the next one when all are settled. */
  ackedBelow(shard: ShardId): number {
    return (this.waitsForOld(shard) ? this.old : this.shards.get(shard))?.lowest ?? this.next;
  }

  private waitsForOld(shard: ShardId): boolean {
    return this.old.span > 0 && (this.oldShards?.has(shard) ?? true);
  }

  /** Must be called when the ring ranges of these shards, by default all, have changed. */
  noteNewArcs(changed?: ReadonlySet<ShardId>): void {
    const { old, oldSpan } = this;
    const earlier = old.span > 0 ? this.oldShards : [];
    this.oldShards = changed && earlier && new Set([...earlier, ...changed]);
    // `ackedBelow` relies on `old` being older than the windows of all `oldShards`, those of earlier splits too.
    const shards = [...(this.oldShards ?? this.shards.keys())];
    const windows = shards.flatMap((shard) => this.shards.get(shard) ?? []);
    const span = windows.reduce((most, window) => Math.max(most, window.span), 0);
    this.oldSpan = span + (old.span > 0 ? oldSpan : 0);
    this.old = new ShardWindow();
    const unsettled = [old, ...windows].flatMap((window) => window.unsettled);
    for (const sequence of unsettled.sort((one, other) => one - other)) this.old.take(sequence);
    for (const shard of shards) this.shards.delete(shard);
  }
}
