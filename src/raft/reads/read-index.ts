/**
 * ReadIndex: linearizable reads without log entries (thesis §6.4).
 *
 * Invariant: every batch of reads has its own heartbeat round, started after the reads arrived. Only responses to that
 * round or a later one release them (tests/unit/pitfalls.md 27).
 */
import { append, assert } from '../../base/index.js';
import type { ReadState } from '../types.js';

type ReadIndexRound = { readonly round: number; readonly index: number; readonly contexts: readonly unknown[] };

const emptyList: readonly never[] = [];

export class ReadIndexQueue {
  private newReads: unknown[] = [];
  private rounds: ReadIndexRound[] = [];
  /** Confirmed reads that the host has not taken yet. */
  private confirmedReads: ReadState[] = [];
  /** Reads that will never be confirmed. */
  private droppedReads: unknown[] = [];

  add(context: unknown): void {
    this.newReads.push(context);
  }

  /** Whether any read still waits for confirmation. */
  get hasUnconfirmedReads(): boolean {
    return this.newReads.length > 0 || this.rounds.length > 0;
  }

  get hasNewReads(): boolean {
    return this.newReads.length > 0;
  }

  /** Whether there is something for the host to take. */
  get hasResults(): boolean {
    return this.confirmedReads.length > 0 || this.droppedReads.length > 0;
  }

  /** Assigns the reads that arrived since the last round to this round. */
  beginRound(round: number, commitIndex: number): void {
    const previous = this.rounds.at(-1);
    assert(previous === undefined || round > previous.round, 'every batch of reads has its own round');
    assert(previous === undefined || commitIndex >= previous.index, 'a later read never has a lower index');
    this.rounds.push({ round, index: commitIndex, contexts: this.newReads });
    this.newReads = [];
  }

  /** Releases the reads of all rounds up to `round`, which a quorum has acknowledged. */
  confirm(round: number): void {
    let releasedCount = 0;
    for (; releasedCount < this.rounds.length; releasedCount++) {
      const pendingRound = this.rounds[releasedCount] as ReadIndexRound;
      if (pendingRound.round > round) break;
      for (const context of pendingRound.contexts) this.confirmedReads.push({ context, index: pendingRound.index });
    }
    if (releasedCount > 0) this.rounds.splice(0, releasedCount);
  }

  /** Drops all waiting reads. Called when this replica becomes leader or steps down. */
  dropAll(): void {
    for (const { contexts } of this.rounds) append(this.droppedReads, contexts);
    append(this.droppedReads, this.newReads);
    this.newReads = [];
    this.rounds = [];
  }

  takeConfirmed(): readonly ReadState[] {
    if (this.confirmedReads.length === 0) return emptyList;
    const confirmedReads = this.confirmedReads;
    this.confirmedReads = [];
    return confirmedReads;
  }

  takeDropped(): readonly unknown[] {
    if (this.droppedReads.length === 0) return emptyList;
    const droppedReads = this.droppedReads;
    this.droppedReads = [];
    return droppedReads;
  }

  /** Removes and returns every read whose result the host has not taken. */
  takeAll(): readonly unknown[] {
    const contexts: unknown[] = this.takeConfirmed().map(({ context }) => context);
    this.dropAll();
    append(contexts, this.takeDropped());
    return contexts;
  }
}
