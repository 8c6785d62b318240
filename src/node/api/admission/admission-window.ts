/**
 * The adaptive limit on the requests in progress. A small window keeps the requests of a slow node within their timeouts.
 * A large one is needed while requests wait for a distant region, or for a shard that is down.
 */

/**
 * As in TCP Vegas, the window shrinks while its requests take this much longer than they did at best, since they then
 * only wait for each other. It is half of the time after which the node's own client resends them.
 */
const maxExtraDelayMs = 200;
const maxMeanDurationMs = 1000;
/** A request that took this long has probably timed out at a shard that is down, which says nothing about the node. */
const minTimedOutMs = 4500;
const growthFactor = 1.08;
const shrinkFactor = 0.8;
/** After this many resizes without the end of a request, the requests are waiting for something outside the node. */
const maxIdleResizes = 3;

export class AdmissionWindow {
  /** The weight in progress. */
  load = 0;
  size: number;
  /** The requests that have ended since the last `resize`, and the time that they were in progress. */
  private completedCount = 0;
  private totalDurationMs = 0;
  /** The lowest mean duration during the current backlog. */
  private lowestMeanDurationMs = Number.POSITIVE_INFINITY;
  private resizeFactor = growthFactor;
  private idleResizes = 0;
  private completedSinceStall = 0;

  constructor(
    readonly minSize: number,
    private readonly maxSize: number,
  ) {
    this.size = minSize;
  }

  recordDuration(durationMs: number): void {
    if (durationMs >= minTimedOutMs) return;
    this.completedCount++;
    this.completedSinceStall++;
    this.totalDurationMs += durationMs;
  }

  /** The requests from before the backlog are not timed. While only they end, nothing shows that growth would help. */
  recordUntimed(): void {
    this.resizeFactor = 1;
    this.completedSinceStall++;
    this.idleResizes = 0;
  }

  /** Called periodically while requests wait. A node whose event loop lags gains nothing from a larger window. */
  resize(isLoopLagging: boolean): void {
    if (this.completedCount > 0) {
      const meanMs = this.totalDurationMs / this.completedCount;
      this.lowestMeanDurationMs = Math.min(this.lowestMeanDurationMs, meanMs);
      const isSlow = meanMs > Math.min(this.lowestMeanDurationMs + maxExtraDelayMs, maxMeanDurationMs);
      this.resizeFactor = isSlow ? shrinkFactor : growthFactor;
      this.idleResizes = 0;
    } else if (++this.idleResizes > maxIdleResizes) this.resizeFactor = growthFactor;
    this.completedCount = 0;
    this.totalDurationMs = 0;
    const size = this.size * (isLoopLagging ? shrinkFactor : this.resizeFactor);
    this.size = Math.max(this.minSize, Math.min(this.maxSize, Math.round(size)));
  }

  /**
   * Takes out requests that wait for a shard that is down. If they filled the window while the node had time to spare, it
   * doubles, so that the wait behind a burst of them grows only with the logarithm of its size.
   */
  removeStalled(weight: number, isLoopLagging: boolean): void {
    const isIdle = !isLoopLagging && this.completedSinceStall < weight / 8;
    if (isIdle && 2 * weight > this.size) this.size = Math.min(this.maxSize, 2 * this.size);
    if (weight > 0) this.completedSinceStall = 0;
    this.load -= weight;
  }

  /** Called when no request waits or is in progress. */
  reset(): void {
    this.size = this.minSize;
  }

  /** Called when the queue has drained. The next backlog may be of another kind of request. */
  resetDurations(): void {
    this.resizeFactor = growthFactor;
    this.lowestMeanDurationMs = Number.POSITIVE_INFINITY;
    this.completedSinceStall = 0;
    this.completedCount = 0;
    this.totalDurationMs = 0;
  }
}
