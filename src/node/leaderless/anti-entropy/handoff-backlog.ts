/**
 * Metrics of the hinted handoff backlog: the fallback replicas that wait for handoff, the replicas that are still
 * incomplete, and how long each group has made no progress.
 */
import type { Clock } from '../../../base/index.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { StoredReplica } from '../replicas/stored-replica.js';

export type HandoffBacklogDeps = {
  readonly clock: Clock;
  readonly localReplicas: Iterable<Pick<StoredReplica, 'shardId' | 'isComplete'>> & { readonly size: number };
  readonly preferenceList: Pick<PreferenceList, 'isHolder'>;
};

/** Measures how long a count has been above 0 without decreasing. */
class StallTimer {
  private lastCount = 0;
  private sinceMs = 0;

  record(count: number, nowMs: number): void {
    if (count < this.lastCount || this.lastCount === 0) this.sinceMs = nowMs;
    this.lastCount = count;
  }

  stalledMs(nowMs: number): number {
    return this.lastCount === 0 ? 0 : Math.round(nowMs - this.sinceMs);
  }
}

export class HandoffBacklog {
  private readonly fallbackTimer = new StallTimer();
  private readonly incompleteTimer = new StallTimer();

  constructor(private readonly deps: HandoffBacklogDeps) {}

  /**
   * Counts the fallback replicas and the incomplete replicas. A change between two samples is dated to the later one.
   */
  sample(): { readonly fallbackCount: number; readonly incompleteCount: number } {
    const { clock, localReplicas, preferenceList } = this.deps;
    let [fallbackCount, incompleteCount] = [0, 0];
    for (const { shardId, isComplete } of localReplicas) {
      if (!preferenceList.isHolder(shardId)) fallbackCount++;
      else if (!isComplete) incompleteCount++;
    }
    const nowMs = clock.nowMs();
    this.fallbackTimer.record(fallbackCount, nowMs);
    this.incompleteTimer.record(incompleteCount, nowMs);
    return { fallbackCount, incompleteCount };
  }

  get counters() {
    const { fallbackCount, incompleteCount } = this.sample();
    const nowMs = this.deps.clock.nowMs();
    return {
      leaderlessCopies: this.deps.localReplicas.size,
      leaderlessGuests: fallbackCount,
      leaderlessGuestsWaitMs: this.fallbackTimer.stalledMs(nowMs),
      leaderlessIncomplete: incompleteCount,
      leaderlessIncompleteWaitMs: this.incompleteTimer.stalledMs(nowMs),
    };
  }
}
