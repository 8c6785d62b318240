/**
 * Paces bulk work that an operator waits for, such as a snapshot transfer or a backup. Unlike `BackgroundPacer`, it runs
 * at full speed on an idle node, and pauses only as much as the foreground needs.
 *
 * Invariants:
 * 1. The event loop gets a turn after every slice, so a foreground operation waits for one slice at most.
 * 2. Every foreground operation buys a pause, but the work always keeps its minimum share of the time.
 */
import { type Clock, pause } from '../clock.js';

/** The work keeps the event loop for this long before it yields. */
const sliceMs = 1;
/** About as long as a write takes, so that an operation that meets the work finishes without meeting it again. */
const pauseMsPerOperation = 4;
/** A long slice has probably waited for the disk or the network, and has not used the processor. */
const maxPauseMs = 60;

/** Returns a counter of foreground operations, which never falls. */
export type ForegroundCounter = () => number;

/** What long-running work calls between its slices. */
export type Pacer = { pace(): Promise<void> };

/** Paces one job, which starts at construction. Call `pace` after every few hundred microseconds of work. */
export class ForegroundPacer implements Pacer {
  private resumedAtMs: number;
  /** The part of the time since `resumedAtMs` in which the job did not work. */
  private waitedMs = 0;
  private lastForegroundCount: number;

  /** `minShare` is the share of the time that the job keeps under full load. */
  constructor(
    private readonly clock: Clock,
    private readonly foregroundCount: ForegroundCounter,
    private readonly minShare = 0.1,
  ) {
    this.lastForegroundCount = foregroundCount();
    this.resumedAtMs = clock.nowMs();
  }

  /**
   * Counts a wait for another paced job as a pause. If it counted as work, the two ends of a transfer would lengthen
   * each other's pauses.
   */
  recordWait(waitedMs: number): void {
    this.waitedMs += waitedMs;
  }

  async pace(): Promise<void> {
    const workedMs = this.clock.nowMs() - this.resumedAtMs - this.waitedMs;
    if (workedMs < sliceMs) return;
    // Operations that arrive during a pause count towards the next one, so the pauses grow under a steady load.
    const foregroundCount = this.foregroundCount();
    const neededPauseMs = (foregroundCount - this.lastForegroundCount) * pauseMsPerOperation;
    this.lastForegroundCount = foregroundCount;
    const pauseMs = Math.min(neededPauseMs, workedMs / this.minShare - workedMs, maxPauseMs) - this.waitedMs;
    if (pauseMs > 0) await pause(this.clock, pauseMs);
    else await new Promise<void>((resolve) => this.clock.defer(resolve));
    this.resumedAtMs = this.clock.nowMs();
    this.waitedMs = 0;
  }
}
