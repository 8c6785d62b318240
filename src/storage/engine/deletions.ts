/**
 * Where keys were deleted. Both engines keep a mark for each until its range is compacted, and whoever looks for the next key walks
 * over the marks, also over those behind the end of what he asked for. A sample tells where they are many.
 */

/** One deletion of so many is noted. Primes: what is deleted in turns, as data and index are, is met in all its kinds. */
const steps = [17, 37, 79, 163, 331, 673, 1361, 2729, 5471, 10_949];
const maxSamples = 2048;
/** Says well enough where a key is. */
const maxSampleBytes = 64;

/** A deleted key, or its beginning, which stands for so many. */
export type DeletionSample = { readonly key: Buffer; readonly count: number };

export class Deletions {
  private samples: DeletionSample[] = [];
  private step = 0;
  private untilNext = steps[0] as number;
  /** About how many there were since `take`. */
  count = 0;

  /** Of a deletion that is not written yet: the sample, if it is to be one, for `add`. */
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

  /** Every other sample stands for its neighbour too, and fewer are taken. */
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

  /** In order of keys. */
  get noted(): readonly DeletionSample[] {
    return this.samples.sort(inOrder);
  }

  /** The same, and forgets them. */
  take(): readonly DeletionSample[] {
    const taken = this.noted;
    this.samples = [];
    this.step = 0;
    this.count = 0;
    return taken;
  }
}

const inOrder = (one: DeletionSample, other: DeletionSample): number => Buffer.compare(one.key, other.key);
