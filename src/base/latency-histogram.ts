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
export type CompactTimestamp = number;

const ticksPerMs = 16;
const firstBoundTicks = 4;
const firstBoundTicksLog2 = 2;
const boundCount = 17;

export const latencyBoundsMs: readonly number[] = Array.from(
  { length: boundCount },
  (_, index) => (firstBoundTicks / ticksPerMs) * 2 ** index,
);

export const compactTimestampOf = (nowMs: number): CompactTimestamp => (nowMs * ticksPerMs) | 0;

/** Never negative, even if the clock goes backwards. */
const ticksBetween = (start: CompactTimestamp, end: CompactTimestamp): number => Math.max(0, (end - start) | 0);

export const msBetween = (start: CompactTimestamp, end: CompactTimestamp): number =>
  ticksBetween(start, end) / ticksPerMs;

export class FixedLatencyHistogram {
  private readonly counts: number[] = new Array(boundCount + 1).fill(0);
  private sumTicks = 0;

  record(start: CompactTimestamp, now: CompactTimestamp): void {
    const elapsedTicks = ticksBetween(start, now);
    this.sumTicks += elapsedTicks;
    const uncappedIndex = elapsedTicks <= firstBoundTicks ? 0 : 32 - Math.clz32(elapsedTicks - 1) - firstBoundTicksLog2;
    const index = Math.min(uncappedIndex, boundCount);
    this.counts[index] = (this.counts[index] as number) + 1;
  }

  get stats(): LatencySnapshot {
    return { counts: [...this.counts], sumMs: this.sumTicks / ticksPerMs };
  }
}
