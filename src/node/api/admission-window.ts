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
const maxQuietResizes = 3;

export class AdmissionWindow {
  /** The weight in progress. */
  load = 0;
  size: number;
  /** The requests that have ended since the last `resize`, and the time that they were in progress. */
  private ended = 0;
  private totalDurationMs = 0;
  /** The lowest mean duration during the current backlog. */
  private baseMs = Number.POSITIVE_INFINITY;
  private factor = growthFactor;
  private quietResizes = 0;
  private endedSinceStall = 0;

  constructor(
    readonly minSize: number,
    private readonly maxSize: number,
  ) {
    this.size = minSize;
  }

  noteDuration(durationMs: number): void {
    if (durationMs >= minTimedOutMs) return;
    this.ended++;
    this.endedSinceStall++;
    this.totalDurationMs += durationMs;
  }

  /** The requests from before the backlog are not timed. While only they end, nothing shows that growth would help. */
  noteUntimed(): void {
    this.factor = 1;
    this.endedSinceStall++;
    this.quietResizes = 0;
  }

  /** Called periodically while requests wait. A node whose event loop lags gains nothing from a larger window. */
  resize(isLoopLagging: boolean): void {
    if (this.ended > 0) {
      const meanMs = this.totalDurationMs / this.ended;
      this.baseMs = Math.min(this.baseMs, meanMs);
      const isSlow = meanMs > Math.min(this.baseMs + maxExtraDelayMs, maxMeanDurationMs);
      this.factor = isSlow ? shrinkFactor : growthFactor;
      this.quietResizes = 0;
    } else if (++this.quietResizes > maxQuietResizes) this.factor = growthFactor;
    this.ended = 0;
    this.totalDurationMs = 0;
    const size = this.size * (isLoopLagging ? shrinkFactor : this.factor);
    this.size = Math.max(this.minSize, Math.min(this.maxSize, Math.round(size)));
  }

  /**
   * Takes out requests that wait for a shard that is down. If they filled the window while the node had time to spare, it
   * doubles, so that the wait behind a burst of them grows only with the logarithm of its size.
   */
  removeStalled(weight: number, isLoopLagging: boolean): void {
    const isIdle = !isLoopLagging && this.endedSinceStall < weight / 8;
    if (isIdle && 2 * weight > this.size) this.size = Math.min(this.maxSize, 2 * this.size);
    if (weight > 0) this.endedSinceStall = 0;
    this.load -= weight;
  }

  /** Called when no request waits or is in progress. */
  reset(): void {
    this.size = this.minSize;
  }

  /** Called when the queue has drained. The next backlog may be of another kind of request. */
  forgetDurations(): void {
    this.factor = growthFactor;
    this.baseMs = Number.POSITIVE_INFINITY;
    this.endedSinceStall = 0;
    this.ended = 0;
    this.totalDurationMs = 0;
  }
}
