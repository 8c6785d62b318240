/**
 * Pauses this node's writes for the snapshots of scans. Any application may request those, so the pauses are rationed.
 *
 * Invariants:
 * 1. Writes are paused for at most `maxPauseMs` at a time and, beyond that, for at most `maxPausedFraction` of the time.
 * 2. Snapshots that are taken at the same time share one pause.
 * 3. A backup never waits for a scan: its hold replaces a scan's (`WriteBarrier`), whose attempt then fails.
 */
import { type Clock, RingraftError, type Timer } from '../../../base/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { isPausedForBackup, resumePausedWrites, scanHoldId } from './write-barrier.js';

export const maxPauseMs = 500;
export const maxPausedFraction = 0.1;
/** A pause that had to end sooner would probably be in vain. */
const minPauseMs = 100;

/** One snapshot's part in a pause. */
export type ScanPause = {
  /** Whether the shards have been paused without interruption. */
  readonly isIntact: () => boolean;
  readonly end: () => void;
};

export class ScanWritePauses {
  private readonly pauses = new Set<ScanPause>();
  /** How long writes may be paused, as of `budgetUpdatedMs`. */
  private pauseBudgetMs = maxPauseMs;
  private budgetUpdatedMs: number;
  private timer: Timer | undefined;
  private pausedMs = 0;
  private refusedPauses = 0;

  constructor(
    private readonly clock: Clock,
    private readonly groups: RaftGroups,
  ) {
    this.budgetUpdatedMs = clock.nowMs();
  }

  get counters(): Readonly<Record<string, number>> {
    return { scanPausedMs: Math.round(this.pausedMs), scanPausesRefused: this.refusedPauses };
  }

  private updatePauseBudget(): void {
    const nowMs = this.clock.nowMs();
    const elapsedMs = nowMs - this.budgetUpdatedMs;
    this.budgetUpdatedMs = nowMs;
    if (this.pauses.size > 0) this.pausedMs += elapsedMs;
    const earnedMs = this.pauses.size > 0 ? -elapsedMs : (elapsedMs * maxPausedFraction) / (1 - maxPausedFraction);
    // A pause exceeds its credit only if the process stalled, which would have delayed the writes anyway.
    this.pauseBudgetMs = Math.max(0, Math.min(maxPauseMs, this.pauseBudgetMs + earnedMs));
  }

  /** Throws BUSY unless a pause may begin now. */
  checkPauseBudget(): void {
    this.updatePauseBudget();
    if (this.pauseBudgetMs >= minPauseMs) return;
    this.refusedPauses++;
    const shareText = `${100 * maxPausedFraction} % of the time`;
    throw new RingraftError(
      'BUSY',
      `too many read snapshots: they may pause a node's writes for at most ${shareText}; retry later`,
    );
  }

  /** Throws BUSY. The groups must lead. */
  begin(groups: readonly RaftGroup[]): ScanPause {
    this.checkPauseBudget();
    if (groups.some(isPausedForBackup)) throw new RingraftError('BUSY', 'a backup is starting; retry shortly');
    for (const group of groups)
      if (!group.areWritesPaused) group.writePause = { cut: scanHoldId, term: group.raft.currentTerm };
    const holds = groups.map(({ writePause }) => writePause);
    const pause: ScanPause = {
      isIntact: () =>
        this.pauses.has(pause) &&
        groups.every((group, index) => group.writePause === holds[index] && group.areWritesPaused),
      end: () => {
        if (this.pauses.size === 1 && this.pauses.has(pause)) this.endAll();
        else this.pauses.delete(pause);
      },
    };
    this.pauses.add(pause);
    this.timer ??= this.clock.after(this.pauseBudgetMs, () => this.endAll());
    return pause;
  }

  private endAll(): void {
    this.updatePauseBudget();
    this.pauses.clear();
    this.timer?.cancel();
    this.timer = undefined;
    resumePausedWrites(this.groups, scanHoldId);
  }
}
