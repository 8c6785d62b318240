/** What a fault did to the writes of one client. Pure. */
import { highest } from '../../../../src/base/index.js';

export type TimedWrite = {
  readonly shard: number;
  readonly sentMs: number;
  /** Infinity unless the write has succeeded. */
  readonly acknowledgedMs: number;
  /** Why an unacknowledged write has failed. Undefined while it is pending. */
  readonly error?: string | undefined;
};

export type TimeWindow = { readonly fromMs: number; readonly toMs: number };

export const sentIn = (writes: readonly TimedWrite[], { fromMs, toMs }: TimeWindow): readonly TimedWrite[] =>
  writes.filter(({ sentMs }) => sentMs >= fromMs && sentMs < toMs);

/** Zero if there are no writes. */
export const successShareOf = (writes: readonly TimedWrite[]): number =>
  writes.filter(({ acknowledgedMs }) => acknowledgedMs < Infinity).length / Math.max(1, writes.length);

/** The longest time without an acknowledgement. Infinite if there was none since the final window began. */
function pauseOf(writes: readonly TimedWrite[], faultMs: number, window: TimeWindow, endedMs: number): number {
  const timesMs = writes.map(({ acknowledgedMs }) => acknowledgedMs).filter((ms) => ms >= faultMs && ms <= endedMs);
  if (!timesMs.some((ms) => ms >= window.fromMs)) return Infinity;
  timesMs.sort((a, b) => a - b).push(endedMs);
  return highest(timesMs.map((ms, index) => ms - (timesMs[index - 1] ?? faultMs)));
}

/** The fault lasted from `faultMs` to `endedMs`. Writes that were sent after the final `window` count only for pauses. */
export function outcomeOf(writes: readonly TimedWrite[], faultMs: number, window: TimeWindow, endedMs: number) {
  const errors: Record<string, number> = {};
  for (const { acknowledgedMs, error = 'PENDING' } of sentIn(writes, { fromMs: faultMs, toMs: window.toMs }))
    if (acknowledgedMs === Infinity) errors[error] = (errors[error] ?? 0) + 1;
  const shards = [...new Set(writes.map(({ shard }) => shard))];
  const writesByShard = shards.map((shard) => writes.filter((write) => write.shard === shard));
  return {
    pauseMs: pauseOf(writes, faultMs, window, endedMs),
    /** With spread leaders, the other shards hide the pause of one. */
    shardPauseMs: highest([writes, ...writesByShard].map((part) => pauseOf(part, faultMs, window, endedMs))),
    successShare: successShareOf(sentIn(writes, window)),
    errors,
  };
}
