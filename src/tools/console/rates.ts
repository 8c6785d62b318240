/** Derives throughput and latency percentiles from the nodes' cumulative counters. Pure. */
import { latencyBoundsMs } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { SurveyedNode } from '../health/index.js';

export type CounterSnapshot = { readonly atMs: number; readonly nodes: readonly SurveyedNode[] };

/** A latency histogram with the bounds `latencyBoundsMs`. Empty if the node reports none. */
type LatencyHistogramCounts = readonly number[];

type OperationTotals = {
  readonly reads: number;
  readonly writes: number;
  readonly readTimes: LatencyHistogramCounts;
  readonly writeTimes: LatencyHistogramCounts;
};

/** `reads` and `writes` are per second. The histograms cover the operations since the previous poll. */
export type NodeTrafficRates = OperationTotals;

export const addHistograms = (histograms: readonly LatencyHistogramCounts[]): LatencyHistogramCounts =>
  (histograms.find(({ length }) => length > 0) ?? []).map((_, index) =>
    histograms.reduce((sum, counts) => sum + (counts[index] ?? 0), 0),
  );

const sumOf = (counts: LatencyHistogramCounts): number => counts.reduce((sum, count) => sum + count, 0);

/**
 * Returns a node's cumulative reads and writes. The histograms of reads are those that have a consistency level. A node
 * of an older release has no histograms and does not count leaderless operations.
 */
function operationTotalsOf({ latencies, counters }: NodeStatus): OperationTotals {
  if (latencies === undefined) {
    const writes = (counters.puts ?? 0) + (counters.deletes ?? 0);
    return { reads: counters.gets ?? 0, writes, readTimes: [], writeTimes: [] };
  }
  const latenciesOf = (isRead: boolean): LatencyHistogramCounts =>
    addHistograms(
      latencies.operations.filter(({ level }) => (level !== undefined) === isRead).map(({ counts }) => counts),
    );
  const [readLatencies, writeLatencies] = [latenciesOf(true), latenciesOf(false)];
  return {
    reads: sumOf(readLatencies),
    writes: sumOf(writeLatencies),
    readTimes: readLatencies,
    writeTimes: writeLatencies,
  };
}

const subtractHistograms = (after: LatencyHistogramCounts, before: LatencyHistogramCounts): LatencyHistogramCounts =>
  after.map((count, index) => count - (before[index] ?? 0));

/** Returns the rates by node. A node that is new, unresponsive or restarted since `before` is omitted. */
export function ratesBetween(before: CounterSnapshot, after: CounterSnapshot): ReadonlyMap<string, NodeTrafficRates> {
  const seconds = (after.atMs - before.atMs) / 1000;
  const rates = new Map<string, NodeTrafficRates>();
  if (seconds <= 0) return rates;
  const earlierStatuses = new Map(before.nodes.map(({ id, status }) => [id, status]));
  for (const { id, status } of after.nodes) {
    const previousStatus = earlierStatuses.get(id);
    if (status === undefined || previousStatus === undefined || previousStatus.incarnation !== status.incarnation)
      continue;
    const [current, previous] = [operationTotalsOf(status), operationTotalsOf(previousStatus)];
    rates.set(id, {
      reads: (current.reads - previous.reads) / seconds,
      writes: (current.writes - previous.writes) / seconds,
      readTimes: subtractHistograms(current.readTimes, previous.readTimes),
      writeTimes: subtractHistograms(current.writeTimes, previous.writeTimes),
    });
  }
  return rates;
}

/**
 * Returns the quantile `quantile` of a histogram in milliseconds, interpolating linearly between bounds. Returns null for
 * an empty histogram.
 */
export function quantileMs(counts: LatencyHistogramCounts, quantile: number): number | null {
  const targetRank = quantile * sumOf(counts);
  if (targetRank === 0) return null;
  let cumulativeCount = 0;
  for (const [index, count] of counts.entries()) {
    const [lowerMs, upperMs] = [latencyBoundsMs[index - 1] ?? 0, latencyBoundsMs[index]];
    if (upperMs === undefined) return lowerMs;
    if (cumulativeCount + count >= targetRank)
      return lowerMs + ((upperMs - lowerMs) * (targetRank - cumulativeCount)) / count;
    cumulativeCount += count;
  }
  return null;
}
