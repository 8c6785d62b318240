/** Latencies in whole microseconds, in Node's HDR histograms. They are exact up to 2,047, and within 0.1 % above that. */
import { createHistogram, type Histogram, type RecordableHistogram } from 'node:perf_hooks';

/** Summary statistics of latencies. All are 0 if there are no samples. */
export type LatencyMs = {
  readonly mean: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
};

export function recordLatency(histogram: RecordableHistogram, ms: number): void {
  histogram.record(Math.round(ms * 1000));
}

export function mergeHistograms(histograms: readonly RecordableHistogram[]): RecordableHistogram {
  const merged = createHistogram();
  for (const histogram of histograms) merged.add(histogram);
  return merged;
}

export function latencyMsOf(histogram: Histogram): LatencyMs {
  const { count, mean, max } = histogram;
  if (count === 0) return { mean: 0, p50: 0, p90: 0, p99: 0, p999: 0, max: 0 };
  // Node rounds a percentile's rank to the closest one, which would hide the slowest of 600 samples from the p99.9.
  const msAt = (perMille: number): number =>
    histogram.percentile((100 * Math.ceil((perMille * count) / 1000)) / count) / 1000;
  return { mean: mean / 1000, p50: msAt(500), p90: msAt(900), p99: msAt(990), p999: msAt(999), max: max / 1000 };
}
