/**
 * ReadIndex: linearizable reads without log entries (thesis §6.4).
 *
 * Invariant: every batch of reads has its own heartbeat round, started after the reads arrived. Only responses to that
 * round or a later one release them (docs/internals/pitfalls.md 27).
 */
import { append } from '../base/index.js';
import type { ReadState } from './types.js';

type Round = { readonly round: number; readonly index: number; readonly contexts: readonly unknown[] };

const nothing: readonly never[] = [];

export class ReadIndexQueue {
  private arrived: unknown[] = [];
  private rounds: Round[] = [];
  /** Confirmed reads that the host has not taken yet. */
  private answered: ReadState[] = [];
  /** Reads that will never be confirmed. */
  private dropped: unknown[] = [];

  add(context: unknown): void {
    this.arrived.push(context);
  }

  /** Whether any read still waits for confirmation. */
  get isWaiting(): boolean {
    return this.arrived.length > 0 || this.rounds.length > 0;
  }

  get hasArrived(): boolean {
    return this.arrived.length > 0;
  }

  /** Whether there is something for the host to take. */
  get hasAnswers(): boolean {
    return this.answered.length > 0 || this.dropped.length > 0;
  }

  /** Assigns the reads that arrived since the last round to this round. */
  begin(round: number, commitIndex: number): void {
    this.rounds.push({ round, index: commitIndex, contexts: this.arrived });
    this.arrived = [];
  }

  /** Releases the reads of all rounds up to `round`, which a quorum has acknowledged. */
  confirm(round: number): void {
    let released = 0;
    for (; released < this.rounds.length; released++) {
      const waiting = this.rounds[released] as Round;
      if (waiting.round > round) break;
      for (const context of waiting.contexts) this.answered.push({ context, index: waiting.index });
    }
    if (released > 0) this.rounds.splice(0, released);
  }

  /** Drops all waiting reads. Called when this replica becomes leader or steps down. */
  drop(): void {
    for (const { contexts } of this.rounds) append(this.dropped, contexts);
    append(this.dropped, this.arrived);
    this.arrived = [];
    this.rounds = [];
  }

  takeAnswered(): readonly ReadState[] {
    if (this.answered.length === 0) return nothing;
    const answered = this.answered;
    this.answered = [];
    return answered;
  }

  takeDropped(): readonly unknown[] {
    if (this.dropped.length === 0) return nothing;
    const dropped = this.dropped;
    this.dropped = [];
    return dropped;
  }

  /** Removes and returns every read whose result the host has not taken. */
  takeAll(): readonly unknown[] {
    const contexts: unknown[] = this.takeAnswered().map(({ context }) => context);
    this.drop();
    append(contexts, this.takeDropped());
    return contexts;
  }
}
