/** Measures watcher lag: the time from a write's acknowledgement until a watcher receives it. */

import { groupByKey, type RecordedOperation, revisionOf } from '../../../../src/tools/checker/index.js';
import type { TimedFault } from '../availability.js';
import { type DurationPercentiles, percentilesOf } from '../availability-summary.js';
import { WatcherState } from '../checkers/index.js';
import type { ReceivedWatchEvent } from '../operation-kinds.js';

/** An interval in which a watcher had received neither a write nor a newer change of its key. */
export type WatchDelay = { readonly fromMs: number; readonly toMs: number; readonly host: string };

/**
 * Computes the delays of one watcher from all its events. Time spent disconnected or restarting from scratch is not
 * counted.
 */
export function delaysOf(
  writes: readonly RecordedOperation[],
  watchEvents: readonly ReceivedWatchEvent[],
): WatchDelay[] {
  const delays: WatchDelay[] = [];
  const undeliveredByKey = groupByKey(writes.filter(({ outcome }) => outcome.kind === 'ok' && outcome.found !== false));
  for (const keyWrites of undeliveredByKey.values()) keyWrites.sort((a, b) => revisionOf(b) - revisionOf(a));
  const localCopy = new WatcherState();
  let isCaughtUp = false;
  let listeningSinceMs = 0;
  for (const watchEvent of watchEvents) {
    localCopy.apply(watchEvent);
    const { call, key, host, endMs } = watchEvent;
    if (call.what === 'begin' || call.what === 'reset') isCaughtUp = false;
    if (call.what === 'goOn') listeningSinceMs = endMs;
    if (call.what === 'caughtUp' && !isCaughtUp) {
      isCaughtUp = true;
      listeningSinceMs = endMs;
      // A watcher that starts from scratch receives no events for keys that are already gone.
      for (const [pendingKey, writes] of undeliveredByKey) {
        undeliveredByKey.set(
          pendingKey,
          writes.filter((write) => write.endMs > endMs),
        );
      }
    }
    const keyWrites = undeliveredByKey.get(key);
    for (let write = keyWrites?.at(-1); write !== undefined; write = keyWrites?.at(-1)) {
      if (revisionOf(write) > revisionOf(watchEvent)) break;
      keyWrites?.pop();
      const fromMs = Math.max(write.endMs, listeningSinceMs);
      if (isCaughtUp && endMs > fromMs) delays.push({ fromMs, toMs: endMs, host });
    }
  }
  return delays;
}

/**
 * Summarizes the longest delay within each fault, by fault kind. Watchers on the minority side are ignored, because
 * they can receive nothing.
 */
export function delaysByKind(
  faults: readonly TimedFault[],
  delays: readonly WatchDelay[],
): Readonly<Record<string, DurationPercentiles>> {
  const longestByKind = new Map<string, number[]>();
  for (const { kind, fromMs, toMs, sides } of faults) {
    const longestDelaysMs = longestByKind.get(kind) ?? [];
    longestByKind.set(kind, longestDelaysMs);
    let longestMs = 0;
    for (const delay of delays) {
      if (delay.fromMs > toMs || delay.toMs < fromMs || sides[delay.host] === 'minority') continue;
      longestMs = Math.max(longestMs, delay.toMs - delay.fromMs);
    }
    longestDelaysMs.push(longestMs);
  }
  return Object.fromEntries(
    [...longestByKind].map(([kind, longestDelaysMs]) => [kind, percentilesOf(longestDelaysMs) as DurationPercentiles]),
  );
}
