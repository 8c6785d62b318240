/** Estimates the ratio of two systems' throughput, and its confidence interval. */
import { highest, lowest } from '../../../src/base/index.js';
import { roundSignificant, sumOf } from './shared/statistics.js';
import { roundsPerBlock } from './slices.js';

export type RatioEstimate = {
  readonly throughput: number;
  /** The 95 % confidence interval. Absent if there were too few slices for one. */
  readonly interval?: readonly [low: number, high: number];
};

/** The throughput of two systems in each round of one repeat. */
export type PairedSlices = readonly [dividends: readonly number[], divisors: readonly number[]];

/** This share of the blocks is left out at each end, because a stall of the machine hits only one system's slice. */
const trimmedShare = 0.2;
/** The 97.5th percentile of Student's t distribution with 1, 2, 3 and 4 degrees of freedom. */
const firstTQuantiles = [12.706, 4.303, 3.182, 2.776];

/** Beyond the table, the approximation is within 0.5 %. */
const tQuantile = (degrees: number): number => firstTQuantiles[degrees - 1] ?? 1.96 + 2.4 / degrees + 3 / degrees ** 2;

/** The logarithm of the ratio in each block. It is infinite if only one of the systems answered. */
function logRatiosOf([dividends, divisors]: PairedSlices): readonly number[] {
  const blockSum = (rates: readonly number[], block: number): number =>
    sumOf(rates.slice(block * roundsPerBlock, (block + 1) * roundsPerBlock));
  return Array.from({ length: dividends.length / roundsPerBlock }, (_, block) =>
    Math.log(blockSum(dividends, block) / blockSum(divisors, block)),
  ).filter((logRatio) => !Number.isNaN(logRatio));
}

/** The trimmed mean, and its margin of error from the winsorized variance (Tukey and McLaughlin). */
function trimmedMeanOf(values: readonly number[]): { readonly mean: number; readonly margin: number } {
  const trimmedCount = Math.floor(values.length * trimmedShare);
  const kept = [...values].sort((a, b) => a - b).slice(trimmedCount, values.length - trimmedCount);
  const winsorized = values.map((value) => Math.min(Math.max(value, kept[0] as number), kept.at(-1) as number));
  const winsorizedMean = sumOf(winsorized) / winsorized.length;
  const squares = sumOf(winsorized.map((value) => (value - winsorizedMean) ** 2));
  const degrees = kept.length - 1;
  return {
    mean: sumOf(kept) / kept.length,
    margin: tQuantile(degrees) * Math.sqrt(squares / (kept.length * degrees)),
  };
}

/**
 * Estimates the ratio of two systems from their neighbouring slices. More slices cannot show how two clusters of one
 * system differ, so the interval is widened to include the ratio of every repeat. Returns undefined if the systems
 * answered in too few of the same blocks.
 */
export function estimateRatio(repeats: readonly PairedSlices[]): RatioEstimate | undefined {
  const logRatiosByRepeat = repeats.map(logRatiosOf);
  const { mean, margin } = trimmedMeanOf(logRatiosByRepeat.flat());
  if (!Number.isFinite(mean)) return undefined;
  const ratioAt = (logRatio: number): number => roundSignificant(Math.exp(logRatio));
  const bounds = [mean - margin, mean + margin, ...logRatiosByRepeat.map((values) => trimmedMeanOf(values).mean)];
  if (!bounds.every(Number.isFinite)) return { throughput: ratioAt(mean) };
  return { throughput: ratioAt(mean), interval: [ratioAt(lowest(bounds)), ratioAt(highest(bounds))] };
}
