/**
 * Tells latency from saturation, for a window that shrinks while requests are slow. Fewer requests shorten a queue, but
 * not a slow route. A round ends with the first sampled request that began in it, so it completes about one window.
 */

/** Mean durations that differ by less than this fraction count as equal. */
const durationTolerance = 0.1;
/** A round with this fraction of the requests would have been faster if they waited for each other. */
const shrunkFraction = 0.8;
/** Requests that take this multiple of the baseline are queueing after all. */
const maxSlowdownFactor = 1.25;
const headroomFactor = 1.5;

export class LatencyBaseline {
  private baselineMs = 0;
  private readonly round = { startedMs: Number.NEGATIVE_INFINITY, earlierCompleted: 0, samples: 0, totalMs: 0 };
  /** The largest of the latest rounds that were equally slow. */
  private slowRound: { readonly completed: number; readonly meanMs: number } | undefined;

  /** The duration that the window must allow for, or 0. */
  get allowedMs(): number {
    return headroomFactor * this.baselineMs;
  }

  /**
   * `totalCompleted` includes the requests that are not sampled. Above `targetMs`, the window shrinks. Returns the size
   * from which it has shrunk in vain, or 0.
   */
  record(startedMs: number, nowMs: number, totalCompleted: number, targetMs: number): number {
    const round = this.round;
    const slowRound = this.slowRound;
    round.samples++;
    round.totalMs += nowMs - startedMs;
    if (startedMs < round.startedMs) return 0;
    const meanMs = round.totalMs / round.samples;
    const completed = totalCompleted - round.earlierCompleted;
    round.startedMs = nowMs;
    round.earlierCompleted = totalCompleted;
    round.samples = 0;
    round.totalMs = 0;
    this.baselineMs = meanMs > maxSlowdownFactor * this.baselineMs ? 0 : Math.min(this.baselineMs, meanMs);
    const isEquallySlow = slowRound !== undefined && Math.abs(meanMs - slowRound.meanMs) < durationTolerance * meanMs;
    if (meanMs <= targetMs) this.slowRound = undefined;
    else if (!isEquallySlow || completed > slowRound.completed) this.slowRound = { completed, meanMs };
    else if (completed <= shrunkFraction * slowRound.completed) {
      this.baselineMs = meanMs;
      return slowRound.completed;
    }
    return 0;
  }
}
