/**
 * A streaming estimate of the 95th percentile of response times. A slower sample raises it a little and any other
 * sample lowers it much less, so it settles where 95 % of the samples are below it.
 */
const percentile = 0.95;
const stepFraction = 0.2;
const initialMs = 20;
const minMs = 0.5;

export class LatencyEstimate {
  ms = initialMs;

  note(sampleMs: number): void {
    const step = this.ms * stepFraction;
    this.ms = Math.max(minMs, this.ms + (sampleMs > this.ms ? step * percentile : step * (percentile - 1)));
  }
}
