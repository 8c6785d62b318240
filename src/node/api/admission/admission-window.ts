/**
 * The adaptive limit on the requests in progress. A small window keeps the requests of a slow node within their timeouts.
 * A large one is needed while requests wait for a distant region, or for a shard that is down.
 */
import { type Clock, LatencyBaseline } from '../../../base/index.js';

/**
 * As in TCP Vegas, the window shrinks while its requests take this much longer than they did at best, since they then
 * only wait for each other. It is half of the time after which the node's own client resends them.
 */
const maxExtraDelayMs = 200;
const maxMeanDurationMs = 1000;
/** A request that took this long has probably timed out at a shard that is down, which says nothing about the node. */
const minTimedOutMs = 4500;
/** Below its initial size, the window holds what completes in this time. More would only wait at the leaders. */
const saturatedDurationMs = 750;
/** One in this many requests is sampled, so that the others read no clock. */
const sampleInterval = 16;
const growthFactor = 1.08;
const shrinkFactor = 0.8;
/** After this many resizes without the end of a request, the requests are waiting for something outside the node. */
const maxIdleResizes = 3;

export type WindowSample = { readonly startedMs: number; readonly earlierWeight: number };

export class AdmissionWindow {
  /** The weight in progress. */
  load = 0;
  size: number;
  /** How long the requests that ended last were in progress. */
  meanDurationMs = 0;
  /** The weight of all requests that have ended. */
  completedWeight = 0;
  private readonly baseline = new LatencyBaseline();
  private admittedCount = 0;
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
    private readonly minSaturatedSize: number,
  ) {
    this.size = minSize;
  }

  /** The initial size, or less while the cluster is saturated. */
  get baseSize(): number {
    return Math.min(this.minSize, this.size);
  }

  /** Called for each admitted request. */
  beginSample(clock: Clock): WindowSample | undefined {
    if (this.minSaturatedSize >= this.minSize || ++this.admittedCount % sampleInterval !== 0) return undefined;
    return { startedMs: clock.nowMs(), earlierWeight: this.completedWeight };
  }

  /** Applies Little's law. The initial windows of all nodes together can be more than a slow leader serves in time. */
  endSample(
    { startedMs, earlierWeight }: WindowSample,
    nowMs: number,
    isShardDown: () => boolean,
    weight: number,
  ): void {
    const durationMs = nowMs - startedMs;
    if (durationMs >= minTimedOutMs) return;
    const targetMs = Math.max(saturatedDurationMs, this.baseline.allowedMs);
    const completedPerMs = (this.completedWeight - earlierWeight) / Math.max(1, durationMs);
    const size = Math.max(this.minSaturatedSize, Math.ceil(completedPerMs * targetMs));
    // Requests end in batches, so one sample can overstate the rate many times. The window about doubles per round.
    if (durationMs <= targetMs)
      this.size = Math.max(this.size, Math.min(this.minSize, size, this.size + sampleInterval * weight, 2 * this.size));
    else if (size < this.size && !isShardDown()) this.size = size;
    const earlierSize = this.baseline.record(startedMs, nowMs, this.completedWeight, targetMs);
    this.size = Math.max(this.size, Math.min(this.minSize, earlierSize));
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
      this.meanDurationMs = meanMs;
      this.lowestMeanDurationMs = Math.min(this.lowestMeanDurationMs, meanMs);
      const isSlow = meanMs > Math.min(this.lowestMeanDurationMs + maxExtraDelayMs, maxMeanDurationMs);
      // Below its initial size, the window follows the samples.
      this.resizeFactor = isSlow || this.size < this.minSize ? shrinkFactor : growthFactor;
      this.idleResizes = 0;
    } else if (++this.idleResizes > maxIdleResizes) this.resizeFactor = growthFactor;
    this.completedCount = 0;
    this.totalDurationMs = 0;
    const size = this.size * (isLoopLagging ? shrinkFactor : this.resizeFactor);
    this.size = Math.max(this.baseSize, Math.min(this.maxSize, Math.round(size)));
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
    this.meanDurationMs = 0;
    this.resizeFactor = growthFactor;
    this.lowestMeanDurationMs = Number.POSITIVE_INFINITY;
    this.completedSinceStall = 0;
    this.completedCount = 0;
    this.totalDurationMs = 0;
  }
}
