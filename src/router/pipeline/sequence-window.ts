/**
 * The sequence numbers with which shards deduplicate a client's writes. One counter serves the whole client, but each
 * shard keeps its own session for the client. So settled writes are tracked per shard: a shard without a leader must
 * not make the sessions in other shards grow.
 *
 * Invariants:
 * 1. Sequences start at 1 and are never reused.
 * 2. `ackedBelow(shard)` never decreases, and no write to that shard with a lower sequence is ever sent again. Nodes
 *    forget the responses below it and permanently refuse such writes.
 * 3. A shard's window, from its lowest unsettled sequence on, has at most `maxSequenceWindowSize` logged writes. A node keeps at
 *    least that many responses per session, so it never forgets one that a retry may need.
 * 4. A split may move a write to another shard than the one it was numbered for, and the new shard inherits the
 *    sessions of its parent. So `ackedBelow` of the shards involved waits for their writes that were unsettled then.
 */
import { type Random, randomId, type ShardId } from '../../base/index.js';
import { maxSequenceWindowSize, OpenSequences } from '../../protocol/calls/index.js';

/**
 * A client id is 8 random bytes as a latin1 string. It identifies the session in which a client numbers its writes.
 * Writes are deduplicated by (client id, sequence), so it must be unique.
 */
export const newClientId = (random: Random): string => randomId(random).toString('latin1');

export class SequenceWindow {
  private next = 1;
  private readonly shards = new Map<ShardId, OpenSequences>();
  /** The unsettled sequences of `preSplitShards` from the time when they had other ring ranges. */
  private preSplitWindow = new OpenSequences();
  /** Undefined means all shards. */
  private preSplitShards: ReadonlySet<ShardId> | undefined;
  /** An upper bound of the number of responses that a node keeps in one session for the sequences of that time. */
  private preSplitSpan = 0;

  /** The sequence that the next write gets. */
  get nextSequence(): number {
    return this.next;
  }

  hasCapacity(shard: ShardId): boolean {
    const preSplitSpan = this.waitsForPreSplit(shard) ? this.preSplitSpan : 0;
    return (this.shards.get(shard)?.span ?? 0) + preSplitSpan < maxSequenceWindowSize;
  }

  allocate(shard: ShardId): number {
    let window = this.shards.get(shard);
    if (window === undefined) {
      window = new OpenSequences();
      this.shards.set(shard, window);
    }
    const sequence = this.next++;
    window.add(sequence);
    return sequence;
  }

  /** Records that the write was answered or permanently abandoned. */
  settle(shard: ShardId, sequence: number): void {
    const window = this.shards.get(shard);
    if (window !== undefined && sequence >= (window.lowest ?? this.next)) window.settle(sequence);
    else this.preSplitWindow.settle(sequence);
  }

  /** The shard's lowest unsettled sequence, or the next one when all are settled. */
  ackedBelow(shard: ShardId): number {
    return (this.waitsForPreSplit(shard) ? this.preSplitWindow : this.shards.get(shard))?.lowest ?? this.next;
  }

  private waitsForPreSplit(shard: ShardId): boolean {
    return this.preSplitWindow.span > 0 && (this.preSplitShards?.has(shard) ?? true);
  }

  /** Must be called when the ring ranges of these shards, by default all, have changed. */
  onArcsChanged(changedShards?: ReadonlySet<ShardId>): void {
    const { preSplitWindow, preSplitSpan } = this;
    const previousShards = preSplitWindow.span > 0 ? this.preSplitShards : [];
    this.preSplitShards = changedShards && previousShards && new Set([...previousShards, ...changedShards]);
    // `ackedBelow` relies on `preSplitWindow` being older than the windows of all `preSplitShards`, those of earlier splits too.
    const shards = [...(this.preSplitShards ?? this.shards.keys())];
    const windows = shards.flatMap((shard) => this.shards.get(shard) ?? []);
    const span = windows.reduce((max, window) => Math.max(max, window.span), 0);
    this.preSplitSpan = span + (preSplitWindow.span > 0 ? preSplitSpan : 0);
    this.preSplitWindow = new OpenSequences();
    const unsettled = [preSplitWindow, ...windows].flatMap((window) => window.unsettled);
    for (const sequence of unsettled.sort((left, right) => left - right)) this.preSplitWindow.add(sequence);
    for (const shard of shards) this.shards.delete(shard);
  }
}
