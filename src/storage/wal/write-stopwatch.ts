/**
 * Separates the disk's share of a log write from the waits for the event loop. While a tick is overdue, the process is busy or
 * has no CPU, and could not see the write complete.
 */

/** Timers are this late even in a process that has enough CPU. */
const timerSlackMs = 5;

export class WriteStopwatch {
  /** The time from the start of the write to the last tick in which no tick was overdue. */
  observedMs = 0;
  private gapStartMs = 0;
  private maxGapMs = Number.POSITIVE_INFINITY;
  private lastOverdueMs = 0;
  private secondLastOverdueMs = 0;

  start(nowMs: number): void {
    this.gapStartMs = nowMs;
    this.observedMs = 0;
    this.lastOverdueMs = 0;
    this.secondLastOverdueMs = 0;
  }

  onTick(nowMs: number, nextTickInMs: number): void {
    this.secondLastOverdueMs = this.lastOverdueMs;
    this.lastOverdueMs = this.overdueMs(nowMs);
    this.observedMs += nowMs - this.gapStartMs - this.lastOverdueMs;
    this.gapStartMs = nowMs;
    this.maxGapMs = nextTickInMs + timerSlackMs;
  }

  /** How long the result may have waited for the process. A write that outlasts two more ticks was not delayed by a late one. */
  doubtfulMs(nowMs: number): number {
    return this.secondLastOverdueMs + this.lastOverdueMs + this.overdueMs(nowMs);
  }

  private overdueMs(nowMs: number): number {
    return Math.max(0, nowMs - this.gapStartMs - this.maxGapMs);
  }
}
