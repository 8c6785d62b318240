/** Derives throughput, error rates and latency percentiles from the nodes' cumulative counters. Pure. */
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

/** See `ChartSample`. */
type RequestTotals = Readonly<Record<'scans' | 'other' | 'failed' | 'refused', number>>;

/** The numbers are per second. The histograms cover the operations since the previous poll. */
export type NodeTrafficRates = OperationTotals & RequestTotals;

export const addHistograms = (histograms: readonly LatencyHistogramCounts[]): LatencyHistogramCounts =>
  (histograms.find(({ length }) => length > 0) ?? []).map((_, index) =>
    histograms.reduce((sum, counts) => sum + (counts[index] ?? 0), 0),
  );

const sumOf = (counts: LatencyHistogramCounts): number => counts.reduce((sum, count) => sum + count, 0);

/** Returns a node's cumulative reads and writes. The histograms of reads are those that have a consistency level. */
function operationTotalsOf({ latencies }: NodeStatus): OperationTotals {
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

/** A node of release 0.6 counts no scans, and only some failures. */
export const countsAllRequests = ({ counters }: NodeStatus): boolean => counters.rangeReads !== undefined;

function requestTotalsOf({ counters }: NodeStatus): RequestTotals {
  const { rangeReads: scans = 0, apiOtherRequests: other = 0, apiFailures: failed = 0, refused = 0 } = counters;
  return { scans, other, failed, refused };
}

/** A node that has lost its data directory counts its incarnations anew, so the uptime is compared too. */
export const hasRestarted = (before: NodeStatus, after: NodeStatus): boolean =>
  before.incarnation !== after.incarnation || after.uptimeMs < before.uptimeMs;

const subtractHistograms = (after: LatencyHistogramCounts, before: LatencyHistogramCounts): LatencyHistogramCounts =>
  after.map((count, index) => count - (before[index] ?? 0));

/** Returns the rates by node. A node that is new, unresponsive or restarted since `before` is omitted. */
export function ratesBetween(before: CounterSnapshot, after: CounterSnapshot): ReadonlyMap<string, NodeTrafficRates> {
  const rates = new Map<string, NodeTrafficRates>();
  if (after.atMs <= before.atMs) return rates;
  const earlierStatuses = new Map(before.nodes.map(({ id, status }) => [id, status]));
  for (const { id, status } of after.nodes) {
    const previousStatus = earlierStatuses.get(id);
    if (status === undefined || previousStatus === undefined || hasRestarted(previousStatus, status)) continue;
    // A survey ends late if another node is silent, so the node's own uptime tells best how far apart its counters are.
    const seconds = (status.uptimeMs - previousStatus.uptimeMs || after.atMs - before.atMs) / 1000;
    const [requests, previousRequests] = [requestTotalsOf(status), requestTotalsOf(previousStatus)];
    const [current, previous] = [operationTotalsOf(status), operationTotalsOf(previousStatus)];
    rates.set(id, {
      reads: (current.reads - previous.reads) / seconds,
      writes: (current.writes - previous.writes) / seconds,
      scans: (requests.scans - previousRequests.scans) / seconds,
      other: (requests.other - previousRequests.other) / seconds,
      failed: (requests.failed - previousRequests.failed) / seconds,
      refused: (requests.refused - previousRequests.refused) / seconds,
      readTimes: subtractHistograms(current.readTimes, previous.readTimes),
      writeTimes: subtractHistograms(current.writeTimes, previous.writeTimes),
    });
  }
  return rates;
}

/** Sums the requests per second of all nodes, unrounded, so that a single one shows. Null if no rate is known. */
export const requestRate = (rates: ReadonlyMap<string, NodeTrafficRates>, kind: keyof RequestTotals): number | null =>
  rates.size === 0 ? null : [...rates.values()].reduce((total, rate) => total + rate[kind], 0);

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
