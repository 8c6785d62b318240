/** Measures watcher lag: the time from a write's acknowledgement until a watcher receives it. */
import type { Fault } from '../availability.js';
import { WatcherState } from '../judges/index.js';
import { byKey, type Operation, type ReceivedWatchEvent, revisionOf } from '../operation.js';
import { type Spread, spread } from '../unavailability.js';

/** An interval in which a watcher had received neither a write nor a newer change of its key. */
export type Delay = { readonly fromMs: number; readonly toMs: number; readonly host: string };

/**
 * Computes the delays of one watcher from all its events. Time spent disconnected or restarting from scratch is not
 * counted.
 */
export function delaysOf(writes: readonly Operation[], heard: readonly ReceivedWatchEvent[]): Delay[] {
  const delays: Delay[] = [];
  const waiting = byKey(writes.filter(({ outcome }) => outcome.kind === 'ok' && outcome.found !== false));
  for (const ofKey of waiting.values()) ofKey.sort((a, b) => revisionOf(b) - revisionOf(a));
  const copy = new WatcherState();
  let isWhole = false;
  let listensMs = 0;
  for (const hearing of heard) {
    copy.take(hearing);
    const { call, key, host, endMs } = hearing;
    if (call.what === 'begin' || call.what === 'reset') isWhole = false;
    if (call.what === 'goOn') listensMs = endMs;
    if (call.what === 'caughtUp' && !isWhole) {
      isWhole = true;
      listensMs = endMs;
      // A watcher that starts from scratch receives no events for keys that are already gone.
      for (const [name, writes] of waiting) {
        waiting.set(
          name,
          writes.filter((write) => write.endMs > endMs),
        );
      }
    }
    const ofKey = waiting.get(key);
    for (let write = ofKey?.at(-1); write !== undefined; write = ofKey?.at(-1)) {
      if (revisionOf(write) > revisionOf(hearing)) break;
      ofKey?.pop();
      const fromMs = Math.max(write.endMs, listensMs);
      if (isWhole && endMs > fromMs) delays.push({ fromMs, toMs: endMs, host });
    }
  }
  return delays;
}

/**
 * Summarizes the longest delay within each fault, by fault kind. Watchers on the minority side are ignored, because
 * they can receive nothing.
 */
export function delaysByKind(faults: readonly Fault[], delays: readonly Delay[]): Readonly<Record<string, Spread>> {
  const kinds = new Map<string, number[]>();
  for (const { kind, fromMs, toMs, sides } of faults) {
    const longest = kinds.get(kind) ?? [];
    kinds.set(kind, longest);
    let longestMs = 0;
    for (const delay of delays) {
      if (delay.fromMs > toMs || delay.toMs < fromMs || sides[delay.host] === 'minority') continue;
      longestMs = Math.max(longestMs, delay.toMs - delay.fromMs);
    }
    longest.push(longestMs);
  }
  return Object.fromEntries([...kinds].map(([kind, longest]) => [kind, spread(longest) as Spread]));
}
