/**
 * Samples deleted keys to find ranges with many tombstones. Both engines keep a tombstone for each deleted key until
 * its range is compacted, and an iterator must step over them to reach the next key, even over those past the end of
 * its range.
 */

/**
 * Sampling intervals, in deletions. They are prime, so that kinds of keys that are deleted alternately (data and index)
 * are all sampled.
 */
const steps = [17, 37, 79, 163, 331, 673, 1361, 2729, 5471, 10_949];
const maxSamples = 2048;
/** A prefix of this length locates a key precisely enough. */
const maxSampleBytes = 64;

/** A deleted key, or its prefix, that represents `count` deletions. */
export type DeletionSample = { readonly key: Buffer; readonly count: number };

export class Deletions {
  private samples: DeletionSample[] = [];
  private step = 0;
  private untilNext = steps[0] as number;
  /** The approximate number of deletions since the last `take`. */
  count = 0;

  /**
   * Counts a deletion that is not written yet. If it is sampled, returns the sample, to be passed to `add` after the
   * write.
   */
  sample(key: Buffer): DeletionSample | undefined {
    if (--this.untilNext > 0) return undefined;
    const count = steps[this.step] as number;
    this.untilNext = count;
    return { key: Buffer.from(key.subarray(0, maxSampleBytes)), count };
  }

  add(samples: readonly DeletionSample[]): void {
    for (const sample of samples) {
      this.samples.push(sample);
      this.count += sample.count;
    }
    while (this.samples.length > maxSamples) this.thinOut();
  }

  /** Merges neighbouring samples in pairs, and lowers the sampling rate. */
  private thinOut(): void {
    const { samples } = this;
    samples.sort(inOrder);
    const halved: DeletionSample[] = [];
    for (let at = 0; at < samples.length; at += 2) {
      const { key, count } = samples[at] as DeletionSample;
      halved.push({ key, count: count + (samples[at + 1]?.count ?? 0) });
    }
    this.samples = halved;
    this.step = Math.min(this.step + 1, steps.length - 1);
  }

  /** The samples in key order. */
  get noted(): readonly DeletionSample[] {
    return this.samples.sort(inOrder);
  }

  /** Returns the samples in key order, and resets the sampler. */
  take(): readonly DeletionSample[] {
    const taken = this.noted;
    this.samples = [];
    this.step = 0;
    this.count = 0;
    return taken;
  }
}

const inOrder = (one: DeletionSample, other: DeletionSample): number => Buffer.compare(one.key, other.key);
