/** Derives throughput and latency percentiles from the nodes' cumulative counters. Pure. */
import { latencyBoundsMs } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { SurveyedNode } from '../health/index.js';

export type Counted = { readonly atMs: number; readonly nodes: readonly SurveyedNode[] };

/** A latency histogram with the bounds `latencyBoundsMs`. Empty if the node reports none. */
type Counts = readonly number[];

type Done = {
  readonly reads: number;
  readonly writes: number;
  readonly readTimes: Counts;
  readonly writeTimes: Counts;
};

/** `reads` and `writes` are per second. The histograms cover the operations since the previous poll. */
export type Rate = Done;

export const addCounts = (all: readonly Counts[]): Counts =>
  (all.find(({ length }) => length > 0) ?? []).map((_, at) => all.reduce((sum, counts) => sum + (counts[at] ?? 0), 0));

const sumOf = (counts: Counts): number => counts.reduce((sum, count) => sum + count, 0);

/**
 * Returns a node's cumulative reads and writes. The histograms of reads are those that have a consistency level. A node
 * of an older release has no histograms and does not count leaderless operations.
 */
function doneBy({ latencies, counters }: NodeStatus): Done {
  if (latencies === undefined) {
    const writes = (counters.puts ?? 0) + (counters.deletes ?? 0);
    return { reads: counters.gets ?? 0, writes, readTimes: [], writeTimes: [] };
  }
  const timesOf = (isRead: boolean): Counts =>
    addCounts(latencies.operations.filter(({ level }) => (level !== undefined) === isRead).map(({ counts }) => counts));
  const [readTimes, writeTimes] = [timesOf(true), timesOf(false)];
  return { reads: sumOf(readTimes), writes: sumOf(writeTimes), readTimes, writeTimes };
}

const difference = (after: Counts, before: Counts): Counts => after.map((count, at) => count - (before[at] ?? 0));

/** Returns the rates by node. A node that is new, unresponsive or restarted since `before` is omitted. */
export function ratesBetween(before: Counted, after: Counted): ReadonlyMap<string, Rate> {
  const seconds = (after.atMs - before.atMs) / 1000;
  const rates = new Map<string, Rate>();
  if (seconds <= 0) return rates;
  const earlier = new Map(before.nodes.map(({ id, status }) => [id, status]));
  for (const { id, status } of after.nodes) {
    const last = earlier.get(id);
    if (status === undefined || last === undefined || last.incarnation !== status.incarnation) continue;
    const [now, then] = [doneBy(status), doneBy(last)];
    rates.set(id, {
      reads: (now.reads - then.reads) / seconds,
      writes: (now.writes - then.writes) / seconds,
      readTimes: difference(now.readTimes, then.readTimes),
      writeTimes: difference(now.writeTimes, then.writeTimes),
    });
  }
  return rates;
}

/**
 * Returns the quantile `part` of a histogram in milliseconds, interpolating linearly between bounds. Returns null for
 * an empty histogram.
 */
export function msWithin(counts: Counts, part: number): number | null {
  const wanted = part * sumOf(counts);
  if (wanted === 0) return null;
  let passed = 0;
  for (const [at, count] of counts.entries()) {
    const [low, high] = [latencyBoundsMs[at - 1] ?? 0, latencyBoundsMs[at]];
    if (high === undefined) return low;
    if (passed + count >= wanted) return low + ((high - low) * (wanted - passed)) / count;
    passed += count;
  }
  return null;
}
