/**
 * Detects whether the event loop's thread competes with other processes for a core. Linux counts the nanoseconds that a
 * thread has run and has waited in a run queue (Documentation/scheduler/sched-stats.rst). Other systems never report
 * contention.
 */
import { readFileSync } from 'node:fs';
import type { Clock } from '../../base/index.js';

const sampleIntervalMs = 250;
/** The thread is contended if it has waited for more than this share of the time that it has run. */
const maxWaitShare = 0.3;

/** The two counters come first. For a process, the file describes the main thread. */
const readSchedulerStatistics = (): string => readFileSync('/proc/self/schedstat', 'latin1');

export class CpuContention {
  private lastSampleMs = Number.NEGATIVE_INFINITY;
  private ranNs = Number.NaN;
  private waitedNs = Number.NaN;
  private wasContended = false;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly readStatistics: () => string = readSchedulerStatistics,
  ) {}

  /** Describes the time between the last two samples. A sample is taken only on request. */
  get isContended(): boolean {
    const nowMs = this.clock.nowMs();
    if (nowMs - this.lastSampleMs < sampleIntervalMs) return this.wasContended;
    this.lastSampleMs = nowMs;
    const [ranNs = Number.NaN, waitedNs = Number.NaN] = this.readCounters();
    this.wasContended = waitedNs - this.waitedNs > maxWaitShare * (ranNs - this.ranNs);
    this.ranNs = ranNs;
    this.waitedNs = waitedNs;
    return this.wasContended;
  }

  private readCounters(): readonly number[] {
    try {
      return this.readStatistics().split(' ').map(Number);
    } catch {
      return [];
    }
  }
}
