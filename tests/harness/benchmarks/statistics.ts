/** Statistics over repeats, and ratios between systems. */

export type MedianRange = { readonly median: number; readonly min: number; readonly max: number };

/** For an even number of values, the median is the mean of the middle two. */
export function medianRangeOf(values: readonly number[]): MedianRange {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const [low, high] = [sorted[(sorted.length - 1) >> 1] ?? Number.NaN, sorted[middle] ?? Number.NaN];
  return { median: (low + high) / 2, min: sorted[0] ?? Number.NaN, max: sorted.at(-1) ?? Number.NaN };
}

/** Returns undefined if the divisor is not positive or the ratio is not finite. */
export const ratioOf = (value: number, divisor: number): number | undefined =>
  divisor > 0 && Number.isFinite(value / divisor) ? value / divisor : undefined;

/** Rounds to four significant digits, which is enough for a comparison. */
export const roundSignificant = (value: number): number => (value === 0 ? 0 : Number(value.toPrecision(4)));
