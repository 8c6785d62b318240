/** Summary statistics. Percentiles use the nearest rank, without interpolation. */
export type PercentileSummary = {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
};

export function summaryOf(values: readonly number[]): PercentileSummary {
  const sorted = [...values].sort((a, b) => a - b);
  const percentile = (share: number): number => sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? Number.NaN;
  return { count: sorted.length, p50: percentile(0.5), p99: percentile(0.99), max: percentile(1) };
}

export const formatMs = (value: number): string =>
  Number.isNaN(value) ? '-' : `${value.toFixed(value < 10 ? 1 : 0)} ms`;
export const formatSeconds = (ms: number): string => (Number.isNaN(ms) ? '-' : `${(ms / 1000).toFixed(2)} s`);
export const roundTo = (value: number, digits = 1): number => Number(value.toFixed(digits));

export const formatErrors = (errors: Readonly<Record<string, number>>): string =>
  Object.entries(errors)
    .map(([code, count]) => `${code} ${count}`)
    .join(', ') || 'none';
