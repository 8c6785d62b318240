/**
 * Pauses this node's writes for the snapshots of scans. Any application may request those, so the pauses are rationed.
 *
 * Invariants:
 * 1. Writes are paused for at most `maxPauseMs` at a time and, beyond that, for at most `pausedShare` of the time.
 * 2. Snapshots that are taken at the same time share one pause.
 * 3. A backup never waits for a scan: its hold replaces a scan's (`WriteBarrier`), whose attempt then fails.
 */
import { type Clock, RingraftError, type Timer } from '../../../base/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { isHeldForBackup, releaseHolds, scansCut } from './write-barrier.js';

export const maxPauseMs = 500;
export const pausedShare = 0.1;
/** A pause that had to end sooner would probably be in vain. */
const minPauseMs = 100;

/** One snapshot's part in a pause. */
export type Pause = {
  /** Whether the shards have been paused without interruption. */
  readonly isIntact: () => boolean;
  readonly end: () => void;
};

export class ScanPauses {
  private readonly pauses = new Set<Pause>();
  /** How long writes may be paused, as of `countedMs`. */
  private creditMs = maxPauseMs;
  private countedMs: number;
  private timer: Timer | undefined;
  private pausedMs = 0;
  private refused = 0;

  constructor(
    private readonly clock: Clock,
    private readonly groups: RaftGroups,
  ) {
    this.countedMs = clock.nowMs();
  }

  get counters(): Readonly<Record<string, number>> {
    return { scanPausedMs: Math.round(this.pausedMs), scanPausesRefused: this.refused };
  }

  private count(): void {
    const nowMs = this.clock.nowMs();
    const passedMs = nowMs - this.countedMs;
    this.countedMs = nowMs;
    if (this.pauses.size > 0) this.pausedMs += passedMs;
    const earnedMs = this.pauses.size > 0 ? -passedMs : (passedMs * pausedShare) / (1 - pausedShare);
    // A pause exceeds its credit only if the process stalled, which would have delayed the writes anyway.
    this.creditMs = Math.max(0, Math.min(maxPauseMs, this.creditMs + earnedMs));
  }

  /** Throws BUSY unless a pause may begin now. */
  admit(): void {
    this.count();
    if (this.creditMs >= minPauseMs) return;
    this.refused++;
    const share = `${100 * pausedShare} % of the time`;
    throw new RingraftError(
      'BUSY',
      `too many read snapshots: they may pause a node's writes for at most ${share}; retry later`,
    );
  }

  /** Throws BUSY. The groups must lead. */
  begin(groups: readonly Group[]): Pause {
    this.admit();
    if (groups.some(isHeldForBackup)) throw new RingraftError('BUSY', 'a backup is starting; retry shortly');
    for (const group of groups) if (!group.isHeld) group.hold = { cut: scansCut, term: group.raft.currentTerm };
    const holds = groups.map(({ hold }) => hold);
    const pause: Pause = {
      isIntact: () => this.pauses.has(pause) && groups.every((group, at) => group.hold === holds[at] && group.isHeld),
      end: () => {
        if (this.pauses.size === 1 && this.pauses.has(pause)) this.endAll();
        else this.pauses.delete(pause);
      },
    };
    this.pauses.add(pause);
    this.timer ??= this.clock.after(this.creditMs, () => this.endAll());
    return pause;
  }

  private endAll(): void {
    this.count();
    this.pauses.clear();
    this.timer?.cancel();
    this.timer = undefined;
    releaseHolds(this.groups, scansCut);
  }
}
