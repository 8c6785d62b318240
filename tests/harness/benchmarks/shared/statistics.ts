/** Summary statistics, and how they are printed. */
export type PercentileSummary = {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
};

/** Percentiles use the nearest rank, without interpolation. */
export function summaryOf(values: readonly number[]): PercentileSummary {
  const sorted = [...values].sort((a, b) => a - b);
  const percentile = (share: number): number => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN;
  return { count: sorted.length, p50: percentile(0.5), p99: percentile(0.99), max: percentile(1) };
}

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

export const sumOf = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);

/** Adds up the counts that have the same name. */
export function sumByName(counts: readonly (readonly [name: string, count: number])[]): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const [name, count] of counts) sums[name] = (sums[name] ?? 0) + count;
  return sums;
}

export const formatMs = (value: number): string =>
  Number.isNaN(value) ? '-' : `${value.toFixed(value < 10 ? 1 : 0)} ms`;
export const formatSeconds = (ms: number): string => (Number.isNaN(ms) ? '-' : `${(ms / 1000).toFixed(2)} s`);
export const roundTo = (value: number, digits = 1): number => Number(value.toFixed(digits));

export const formatErrors = (errors: Readonly<Record<string, number>>): string =>
  Object.entries(errors)
    .map(([code, count]) => `${code} ${count}`)
    .join(', ') || 'none';
