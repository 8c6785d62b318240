/**
 * A latency histogram. Its fixed bounds double from 0.25 ms to 16 s, so recording a sample is very cheap, and
 * histograms of different nodes or periods can be added.
 */

/**
 * `counts[i]` is the number of samples above the previous bound and at most `latencyBoundsMs[i]`. The last element
 * counts the samples above all bounds.
 */
export type LatencySnapshot = { readonly counts: readonly number[]; readonly sumMs: number };

/**
 * A timestamp as a small integer, which needs no heap allocation. It wraps every 37 hours, so only differences are
 * meaningful.
 */
export type Moment = number;

const momentsPerMs = 16;
const firstBoundMoments = 4;
const firstBoundBits = 2;
const boundCount = 17;

export const latencyBoundsMs: readonly number[] = Array.from(
  { length: boundCount },
  (_, at) => (firstBoundMoments / momentsPerMs) * 2 ** at,
);

export const momentOf = (nowMs: number): Moment => (nowMs * momentsPerMs) | 0;

/** Never negative, even if the clock goes backwards. */
const between = (since: Moment, until: Moment): number => Math.max(0, (until - since) | 0);

export const msBetween = (since: Moment, until: Moment): number => between(since, until) / momentsPerMs;

export class LatencyCounts {
  private readonly counts: number[] = new Array(boundCount + 1).fill(0);
  private sumMoments = 0;

  note(since: Moment, now: Moment): void {
    const took = between(since, now);
    this.sumMoments += took;
    const place = took <= firstBoundMoments ? 0 : 32 - Math.clz32(took - 1) - firstBoundBits;
    const at = Math.min(place, boundCount);
    this.counts[at] = (this.counts[at] as number) + 1;
  }

  get figures(): LatencySnapshot {
    return { counts: [...this.counts], sumMs: this.sumMoments / momentsPerMs };
  }
}
