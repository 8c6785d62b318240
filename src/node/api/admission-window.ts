/**
 * The adaptive limit on the requests in progress. A small window keeps the requests of a slow node within their timeouts.
 * A large one is needed while requests wait for a distant region, or for a shard that is down.
 */

/** The window shrinks while its requests take longer on average, since they then mostly wait for each other. */
const maxMeanDurationMs = 1000;
/** A request that took this long has probably timed out at a shard that is down, which says nothing about the node. */
const minTimedOutMs = 4500;
const growthFactor = 1.08;

export class AdmissionWindow {
  /** The weight in progress. */
  load = 0;
  size: number;
  /** The requests that have ended since the last `resize`, and the time that they were in progress. */
  private ended = 0;
  private totalDurationMs = 0;
  /** Slow requests end rarely, so the last verdict holds until there is a new one. */
  private isSlow = false;

  constructor(
    readonly minSize: number,
    private readonly maxSize: number,
  ) {
    this.size = minSize;
  }

  noteDuration(durationMs: number): void {
    if (durationMs >= minTimedOutMs) return;
    this.ended++;
    this.totalDurationMs += durationMs;
  }

  /** Called periodically while requests wait. */
  resize(): void {
    if (this.ended > 0) this.isSlow = this.totalDurationMs / this.ended > maxMeanDurationMs;
    this.ended = 0;
    this.totalDurationMs = 0;
    const size = this.isSlow ? this.size / growthFactor : this.size * growthFactor;
    this.size = Math.max(this.minSize, Math.min(this.maxSize, Math.round(size)));
  }

  /** Called when no request waits or is in progress. */
  reset(): void {
    this.size = this.minSize;
    this.isSlow = false;
  }
}
