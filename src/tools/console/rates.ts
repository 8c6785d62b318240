/** From what nodes have counted since they started to what they do a second, and how long it takes. Pure. */
import { latencyBoundsMs } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { SurveyedNode } from '../health/index.js';

export type Counted = { readonly atMs: number; readonly nodes: readonly SurveyedNode[] };

/** By `latencyBoundsMs`: how many took how long. Empty: the node does not tell. */
type Counts = readonly number[];

type Done = {
  readonly reads: number;
  readonly writes: number;
  readonly readTimes: Counts;
  readonly writeTimes: Counts;
};

/** `reads` and `writes` a second; the times are of all that were done since the last look. */
export type Rate = Done;

export const addCounts = (all: readonly Counts[]): Counts =>
  (all.find(({ length }) => length > 0) ?? []).map((_, at) => all.reduce((sum, counts) => sum + (counts[at] ?? 0), 0));

const sumOf = (counts: Counts): number => counts.reduce((sum, count) => sum + count, 0);

/** Reads have a level. An older node counts only what buckets with a leader do. */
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

/** By node. One that is new, silent or has started again since is left out. */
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
 * Within how many milliseconds this part of them was done; null: there were none. Between two bounds it is as if they were spread evenly.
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
