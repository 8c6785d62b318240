/**
 * Holds background work back while the machine has no core to spare. Pauses alone do not protect requests on a small
 * machine: a compaction, another node and a backup's compression each take a core without the job's knowledge, and a
 * request then waits in the run queue at each of its steps.
 *
 * Invariant: jobs wait only on credit, which they earn by working for more than `minShare` of their time. So they keep
 * that share on a machine that is always saturated, and a job whose pauses leave it less is not slowed further.
 */
import { type Clock, pause } from '../clock.js';

/** Whether a core stays free for requests if the calling thread goes on running. */
export type SpareCoreProbe = () => boolean;

const minShare = 0.2;
/** Enough for a few jobs to sit out a compaction. */
const maxCreditMs = 20_000;
/** Each probe wakes the process, so the intervals grow. Their sum is far below the timeouts of a job's peers. */
const probeIntervalsMs = [1, 1, 1, 1, 2, 2, 2, 4, 4, 8, 16, 32, 64];

/** A node that has had no request for this long is idle, and its jobs may take every core. */
const idleAfterMs = 50;

export class CoreGate {
  private creditMs = 0;
  private lastForegroundMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly hasSpareCore: SpareCoreProbe,
  ) {}

  recordForeground(): void {
    this.lastForegroundMs = this.clock.nowMs();
  }

  /** Whether jobs must `pass` before their next slice. */
  get isActive(): boolean {
    return this.clock.nowMs() - this.lastForegroundMs < idleAfterMs;
  }

  /** The arguments tell how the job has spent its time since it last passed. */
  async pass(workedMs: number, pausedMs: number): Promise<void> {
    this.creditMs = Math.min(maxCreditMs, this.creditMs + Math.max(0, workedMs / minShare - workedMs - pausedMs));
    for (const intervalMs of probeIntervalsMs) {
      if (this.creditMs < intervalMs || this.hasSpareCore()) return;
      const dueMs = this.clock.nowMs() + intervalMs;
      this.creditMs -= intervalMs;
      await pause(this.clock, intervalMs);
      this.creditMs -= this.clock.nowMs() - dueMs;
    }
  }
}
