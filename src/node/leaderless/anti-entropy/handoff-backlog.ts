/**
 * Metrics of the hinted handoff backlog: the fallback replicas that wait for handoff, the replicas that are still
 * incomplete, and how long each group has made no progress.
 */
import type { Clock } from '../../../base/index.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { StoredReplica } from '../replicas/stored-replica.js';

export type HandoffBacklogParts = {
  readonly clock: Clock;
  readonly copies: Iterable<Pick<StoredReplica, 'shardId' | 'isWhole'>> & { readonly size: number };
  readonly places: Pick<PreferenceList, 'isReplica'>;
};

/** Measures how long a count has been above 0 without decreasing. */
class StallTimer {
  private last = 0;
  private sinceMs = 0;

  note(count: number, nowMs: number): void {
    if (count < this.last || this.last === 0) this.sinceMs = nowMs;
    this.last = count;
  }

  forMs(nowMs: number): number {
    return this.last === 0 ? 0 : Math.round(nowMs - this.sinceMs);
  }
}

export class HandoffBacklog {
  private readonly guests = new StallTimer();
  private readonly incomplete = new StallTimer();

  constructor(private readonly parts: HandoffBacklogParts) {}

  /**
   * Counts the fallback replicas and the incomplete replicas. A change between two samples is dated to the later one.
   */
  look(): { readonly guests: number; readonly incomplete: number } {
    const { clock, copies, places } = this.parts;
    let [guests, incomplete] = [0, 0];
    for (const { shardId, isWhole } of copies) {
      if (!places.isReplica(shardId)) guests++;
      else if (!isWhole) incomplete++;
    }
    const nowMs = clock.nowMs();
    this.guests.note(guests, nowMs);
    this.incomplete.note(incomplete, nowMs);
    return { guests, incomplete };
  }

  get counters() {
    const { guests, incomplete } = this.look();
    const nowMs = this.parts.clock.nowMs();
    return {
      leaderlessCopies: this.parts.copies.size,
      leaderlessGuests: guests,
      leaderlessGuestsWaitMs: this.guests.forMs(nowMs),
      leaderlessIncomplete: incomplete,
      leaderlessIncompleteWaitMs: this.incomplete.forMs(nowMs),
    };
  }
}
