/**
 * A streaming estimate of the 95th percentile of response times. A slower sample raises it a little and any other
 * sample lowers it much less, so it settles where 95 % of the samples are below it.
 */
const usualPart = 0.95;
const stepPart = 0.2;
const firstMs = 20;
const leastMs = 0.5;

export class LatencyEstimate {
  ms = firstMs;

  note(tookMs: number): void {
    const step = this.ms * stepPart;
    this.ms = Math.max(leastMs, this.ms + (tookMs > this.ms ? step * usualPart : step * (usualPart - 1)));
  }
}
