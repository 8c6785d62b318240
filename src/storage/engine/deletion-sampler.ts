/**
 * Samples deleted keys to find ranges with many tombstones. Both engines keep a tombstone for each deleted key until
 * its range is compacted, and an iterator must step over them to reach the next key, even over those past the end of
 * its range.
 */

/**
 * Sampling intervals, in deletions. They are prime, so that kinds of keys that are deleted alternately (data and index)
 * are all sampled.
 */
const samplingIntervals = [17, 37, 79, 163, 331, 673, 1361, 2729, 5471, 10_949];
const maxSamples = 2048;
/** A prefix of this length locates a key precisely enough. */
const maxSampledKeyBytes = 64;

/** A deleted key, or its prefix, that represents `count` deletions. */
export type DeletionSample = { readonly key: Buffer; readonly count: number };

export class DeletionSampler {
  private samples: DeletionSample[] = [];
  private intervalIndex = 0;
  private deletionsUntilSample = samplingIntervals[0] as number;
  /** The approximate number of deletions since the last `drain`. */
  count = 0;

  /**
   * Counts a deletion that is not written yet. If it is sampled, returns the sample, to be passed to `add` after the
   * write.
   */
  sample(key: Buffer): DeletionSample | undefined {
    if (--this.deletionsUntilSample > 0) return undefined;
    const count = samplingIntervals[this.intervalIndex] as number;
    this.deletionsUntilSample = count;
    return { key: Buffer.from(key.subarray(0, maxSampledKeyBytes)), count };
  }

  add(samples: readonly DeletionSample[]): void {
    for (const sample of samples) {
      this.samples.push(sample);
      this.count += sample.count;
    }
    while (this.samples.length > maxSamples) this.downsample();
  }

  /** Merges neighbouring samples in pairs, and lowers the sampling rate. */
  private downsample(): void {
    const { samples } = this;
    samples.sort(compareByKey);
    const mergedSamples: DeletionSample[] = [];
    for (let i = 0; i < samples.length; i += 2) {
      const { key, count } = samples[i] as DeletionSample;
      mergedSamples.push({ key, count: count + (samples[i + 1]?.count ?? 0) });
    }
    this.samples = mergedSamples;
    this.intervalIndex = Math.min(this.intervalIndex + 1, samplingIntervals.length - 1);
  }

  /** The samples in key order. */
  get sortedSamples(): readonly DeletionSample[] {
    return this.samples.sort(compareByKey);
  }

  /** Returns the samples in key order, and resets the sampler. */
  drain(): readonly DeletionSample[] {
    const drainedSamples = this.sortedSamples;
    this.samples = [];
    this.intervalIndex = 0;
    this.count = 0;
    return drainedSamples;
  }
}

const compareByKey = (a: DeletionSample, b: DeletionSample): number => Buffer.compare(a.key, b.key);
