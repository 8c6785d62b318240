/**
 * Puts a new number for the failover log (`src/protocol/wire/failover-log.ts`) into the first entry that a leader
 * proposes in its term.
 *
 * Invariant: no entry of a leadership is committed before the entry with that leadership's number.
 */
import type { Clock, Random } from '../../../base/index.js';
import { withFailoverNumber } from '../../../protocol/wire/index.js';
import type { Raft } from '../../../raft/index.js';

export type FailoverStamperDeps = { readonly random: Random; readonly clock: Pick<Clock, 'wallMs'> };

export class FailoverStamper {
  /** The term whose failover number is in the log. With 0, the next entry carries a new number. */
  private stampedTerm = 0;

  constructor(private readonly deps: FailoverStamperDeps) {}

  /** Proposes an encoded batch of commands. Hot path. */
  propose(raft: Raft, data: Buffer): ReturnType<Raft['propose']> {
    if (this.stampedTerm === raft.currentTerm) return raft.propose(data);
    const proposeResult = raft.propose(withFailoverNumber(data, this.drawFailoverNumber(raft.currentTerm)));
    if (typeof proposeResult !== 'string') this.stampedTerm = proposeResult.term;
    return proposeResult;
  }

  /**
   * Makes the next entry carry a new failover number. A lost connection may mean that the machine was resumed from a
   * memory snapshot, and so keeps leading in the same term with an older history.
   */
  onConnectionLost(): void {
    this.stampedTerm = 0;
  }

  /**
   * Draws a nonzero number. The time is mixed in because a resumed machine repeats its buffered random bytes. The term
   * is passed only for the mutant that returns it, which shows that a term would not do.
   */
  drawFailoverNumber(_term: number): number {
    const { random, clock } = this.deps;
    return (random.nextU32() ^ clock.wallMs()) >>> 0 || 1;
  }
}
