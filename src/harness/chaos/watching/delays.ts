/** How long watchers went without hearing of writes that had been acknowledged. */
import type { Fault } from '../availability.js';
import { Copy } from '../judges/index.js';
import { byKey, type Hearing, type Operation, revisionOf } from '../operation.js';
import { type Spread, spread } from '../unavailability.js';

/** A watcher has not heard of a write yet, nor of anything newer under that key. */
export type Delay = { readonly fromMs: number; readonly toMs: number; readonly host: string };

/** Of one watcher, all that it was told. While it is away, or begins anew, nothing is counted. */
export function delaysOf(writes: readonly Operation[], heard: readonly Hearing[]): Delay[] {
  const delays: Delay[] = [];
  const waiting = byKey(writes.filter(({ outcome }) => outcome.kind === 'ok' && outcome.found !== false));
  for (const ofKey of waiting.values()) ofKey.sort((a, b) => revisionOf(b) - revisionOf(a));
  const copy = new Copy();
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
      // Whoever begins is not told of what has gone.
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

/** By kind of fault, of each fault the longest delay that fell into it. Who is cut off from the majority by it can hear nothing. */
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
