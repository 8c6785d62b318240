/**
 * Holds background work back while the machine has no core to spare. Pauses alone do not protect requests on a small
 * machine: a compaction, another node and a backup's compression each take a core without the job's knowledge, and a
 * request then waits in the run queue at each of its steps.
 *
 * Invariant: jobs wait only on a common credit, which they earn by working for more than `minShare` of their time. So
 * on average they keep that share, or what their pauses leave if that is less, even if no core is ever spare.
 */
import { type Clock, pause } from '../clock.js';

/** Whether a core stays free for requests if the calling thread goes on running. */
export type SpareCoreProbe = () => boolean;

const minShare = 1 / 8;
/** The rest of a longer slice was spent waiting, and earns nothing. So an overloaded machine is not slowed further. */
const maxSliceWorkMs = 3;
/** Enough for a few jobs to sit out a compaction. */
const maxCreditMs = 20_000;
/** Each probe wakes the process, so the intervals grow. Their sum is far below the timeouts of a job's peers. */
const probeIntervalsMs = [1, 1, 1, 1, 2, 2, 2, 4, 4, 8, 16, 32, 64];
/** How long a request, or a wait for a core, counts as recent. */
const recentMs = 50;

export class CoreGate {
  private creditMs = 0;
  private lastForegroundMs = Number.NEGATIVE_INFINITY;
  private lastWaitMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly clock: Clock,
    private readonly hasSpareCore: SpareCoreProbe,
  ) {}

  recordForeground(): void {
    this.lastForegroundMs = this.clock.nowMs();
  }

  /** Whether jobs must `pass` before their next slice. Those of a node without requests may take every core. */
  get isActive(): boolean {
    return this.clock.nowMs() - this.lastForegroundMs < recentMs;
  }

  get hasDelayedRecently(): boolean {
    return this.clock.nowMs() - this.lastWaitMs < recentMs;
  }

  /** The arguments tell how the job has spent its time since it last passed. */
  async pass(workedMs: number, pausedMs: number): Promise<void> {
    const earnedMs = Math.min(workedMs, maxSliceWorkMs) / minShare - workedMs - pausedMs;
    this.creditMs = Math.min(maxCreditMs, this.creditMs + Math.max(0, earnedMs));
    for (const intervalMs of probeIntervalsMs) {
      if (this.creditMs < intervalMs || this.hasSpareCore()) return;
      const dueMs = this.clock.nowMs() + intervalMs;
      this.creditMs -= intervalMs;
      await pause(this.clock, intervalMs);
      this.lastWaitMs = this.clock.nowMs();
      // A process that was frozen must not owe that time afterwards.
      this.creditMs = Math.max(0, this.creditMs - Math.max(0, this.lastWaitMs - dueMs));
    }
  }
}
