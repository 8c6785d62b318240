/**
 * Puts a new number for the failover log (`src/protocol/wire/failover-log.ts`) into the first entry that a leadership proposes.
 *
 * Invariant: from feature level 15 on, an entry of a leadership is committed only behind the entry with that leadership's number.
 */
import { type Clock, type Random, supports } from '../../../base/index.js';
import { withFailoverNumber } from '../../../protocol/wire/index.js';
import type { Raft } from '../../../raft/index.js';

export type SpanOpenerParts = { readonly random: Random; readonly clock: Pick<Clock, 'wallMs'> };

export class SpanOpener {
  /** The term whose number is in the log; 0: the next entry carries a new one. */
  private openedTerm = 0;

  constructor(private readonly parts: SpanOpenerParts) {}

  /** Proposes an encoded batch of commands. Hot. */
  propose(raft: Raft, data: Buffer, featureLevel: number): ReturnType<Raft['propose']> {
    if (this.openedTerm === raft.currentTerm || !supports(featureLevel, 'lineage')) return raft.propose(data);
    const proposed = raft.propose(withFailoverNumber(data, this.draw(raft.currentTerm)));
    if (typeof proposed !== 'string') this.openedTerm = proposed.term;
    return proposed;
  }

  /** A machine that is resumed from a snapshot with its memory may go on leading in the same term, but has lost its connections. */
  onConnectionLost(): void {
    this.openedTerm = 0;
  }

  /** Never 0. The time is mixed in because a resumed machine has its unused random bytes again. */
  draw(_term: number): number {
    const { random, clock } = this.parts;
    return (random.nextU32() ^ clock.wallMs()) >>> 0 || 1;
  }
}
