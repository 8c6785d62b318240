/**
 * A latency histogram in whole microseconds. It is exact up to 2,047, and within 0.1 % above that, since each doubling
 * has 1,024 buckets. It grows as needed, so there is no maximum latency. Unlike Node's own histogram, its counts can be
 * sent to another process and merged there.
 */
const precisionBits = 10;
const bucketsPerDoubling = 2 ** precisionBits;
const exactLimitMicros = 2 * bucketsPerDoubling;
/** The largest exact integer, about 285 years in microseconds. */
const maxValueMicros = Number.MAX_SAFE_INTEGER;
/**
 * `clz32` takes only 32 bits. A larger value is scaled down by `scaleDownBits` doublings, and its bucket is moved up to
 * match.
 */
const clzLimitMicros = 2 ** 31;
const scaleDownBits = 20;
/** The initial size covers about a second, which is enough for nearly every run. */
const initialBucketCount = bucketOf(2 ** 20);

export function bucketOf(micros: number): number {
  const value = Math.min(maxValueMicros, Math.max(0, Math.round(micros)));
  if (value < exactLimitMicros) return value;
  if (value >= clzLimitMicros)
    return scaleDownBits * bucketsPerDoubling + bucketOf(Math.floor(value / 2 ** scaleDownBits));
  const shift = 31 - Math.clz32(value) - precisionBits;
  return shift * bucketsPerDoubling + (value >>> shift);
}

/** Returns the largest latency that falls into a bucket. */
export function upperBoundOf(bucket: number): number {
  if (bucket < exactLimitMicros) return bucket;
  const shift = Math.floor(bucket / bucketsPerDoubling) - 1;
  return (bucket - shift * bucketsPerDoubling + 1) * 2 ** shift - 1;
}

/** A histogram in serializable form. */
export type HistogramCounts = {
  /** The non-empty buckets, in ascending order. */
  readonly buckets: readonly (readonly [bucket: number, count: number])[];
  readonly sumMicros: number;
  readonly maxMicros: number;
};

/** Summary statistics of latencies. All are 0 if there are no samples. */
export type LatencyMs = {
  readonly mean: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly max: number;
};

export class LatencyHistogram {
  private counts = new Float64Array(initialBucketCount);
  private total = 0;
  private sumMicros = 0;
  private maxMicros = 0;

  get count(): number {
    return this.total;
  }

  record(micros: number): void {
    if (Number.isNaN(micros)) throw new RangeError('the latency must be a number, not NaN');
    const roundedMicros = Math.round(micros);
    const bucket = bucketOf(roundedMicros);
    if (bucket >= this.counts.length) this.growTo(bucket);
    this.counts[bucket] = (this.counts[bucket] as number) + 1;
    this.total++;
    this.sumMicros += roundedMicros;
    if (roundedMicros > this.maxMicros) this.maxMicros = roundedMicros;
  }

  add({ buckets, sumMicros, maxMicros }: HistogramCounts): void {
    for (const [bucket, count] of buckets) {
      if (bucket >= this.counts.length) this.growTo(bucket);
      this.counts[bucket] = (this.counts[bucket] as number) + count;
      this.total += count;
    }
    this.sumMicros += sumMicros;
    this.maxMicros = Math.max(this.maxMicros, maxMicros);
  }

  private growTo(bucket: number): void {
    const grownCounts = new Float64Array(Math.max(bucket + 1, Math.ceil(this.counts.length * 1.5)));
    grownCounts.set(this.counts);
    this.counts = grownCounts;
  }

  reset(): void {
    this.counts.fill(0);
    this.total = 0;
    this.sumMicros = 0;
    this.maxMicros = 0;
  }

  /** Returns the nearest-rank percentile in microseconds, or 0 if there are no samples. */
  percentile(percent: number): number {
    return this.percentiles([percent])[0] as number;
  }

  /**
   * Computes several percentiles in one pass; `percents` must be ascending. The rank is multiplied before it is
   * divided: otherwise rounding would put the 99.9th percentile of 1,000 samples slightly above 999, at rank 1,000.
   */
  private percentiles(percents: readonly number[]): readonly number[] {
    if (this.total === 0) return percents.map(() => 0);
    let bucket = -1;
    let cumulativeCount = 0;
    return percents.map((percent) => {
      const rank = Math.max(1, Math.ceil((percent * this.total) / 100));
      while (cumulativeCount < rank) cumulativeCount += this.counts[++bucket] as number;
      return Math.min(upperBoundOf(bucket), this.maxMicros);
    });
  }

  latencyMs(): LatencyMs {
    const [p50, p90, p99, p999] = this.percentiles([50, 90, 99, 99.9]).map((micros) => micros / 1000) as [
      number,
      number,
      number,
      number,
    ];
    const mean = this.total === 0 ? 0 : this.sumMicros / this.total / 1000;
    return { mean, p50, p90, p99, p999, max: this.maxMicros / 1000 };
  }

  toCounts(): HistogramCounts {
    const buckets: [number, number][] = [];
    const lastBucket = Math.min(this.counts.length - 1, bucketOf(this.maxMicros));
    for (let bucket = 0; bucket <= lastBucket; bucket++) {
      const count = this.counts[bucket] as number;
      if (count > 0) buckets.push([bucket, count]);
    }
    return { buckets, sumMicros: this.sumMicros, maxMicros: this.maxMicros };
  }
}
