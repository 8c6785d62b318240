/**
 * Which copies of a key are damaged, by what all of them have shown, a moment after another. Pure.
 *
 * Copies that differ need not be damaged: a write may be on its way. But what a copy holds follows from the events that it has seen. So one that
 * has an entry, and has seen all that another one had seen when that one had the entry no more, contradicts it: one of the two is wrong. And an
 * event has written the same everywhere.
 */
import type { NodeId } from '../../../base/index.js';
import { hasSeenAllOf, isLasting, seenBy } from '../coordinator/contradictions.js';
import type { CopyView } from '../coordinator/reads.js';
import { encodeObject } from '../crdt/crdt-object.js';
import { type Entry, findEntry } from '../crdt/entry.js';
import { covers, noContext } from '../crdt/version-vector.js';
import { hashOfObject } from './key-digest.js';

/**
 * `open`: they differ, and may become equal by themselves. `damaged`: they will not. `odd`: copies that contradict a majority of all replicas;
 * none: there is no majority.
 */
export type KeyVerdict =
  | { readonly state: 'equal' | 'open' }
  | { readonly state: 'damaged'; readonly odd: readonly NodeId[] };

const noKey = Buffer.alloc(0);
const nameOfEntry = ({ actor, number, kind, field, member }: Entry): string =>
  JSON.stringify([actor, number, kind, field, member]);

/** What each copy shows of one entry: how it reads, `gone` where its event was seen. Whoever has not seen that is left out. */
function showings(wanted: Entry, views: readonly CopyView[], nowMs: number): Showings {
  const found = new Map<string, CopyView[]>();
  for (const view of views) {
    const held = findEntry(view.object.entries, wanted);
    const entry = held !== undefined && isLasting(held, nowMs) ? held : undefined;
    if (entry === undefined && !covers(seenBy(view), wanted.actor, wanted.number)) continue;
    const text = entry && encodeObject({ entries: [entry], context: noContext }).toString('latin1');
    const shown = text ?? gone;
    found.set(shown, [...(found.get(shown) ?? []), view]);
  }
  return found;
}

type Showings = ReadonlyMap<string, readonly CopyView[]>;
const gone = 'gone';

/** `before`: what the same copies showed a moment ago. */
function isContradiction(now: Showings, before: Showings): boolean {
  const texts = [...now.keys()].filter((text) => text !== gone);
  if (texts.length > 1) return true;
  const holders = now.get(texts[0] ?? gone) ?? [];
  const without = before.get(gone) ?? [];
  if (texts.length === 0 || !now.has(gone)) return false;
  return holders.some((holder) => without.some((other) => hasSeenAllOf(holder, other)));
}

export function judgeKey(
  before: readonly CopyView[],
  now: readonly CopyView[],
  replicas: number,
  nowMs: number,
): KeyVerdict {
  if (new Set(now.map(({ object }) => hashOfObject(noKey, object, nowMs))).size < 2) return { state: 'equal' };
  const entries = new Map<string, Entry>();
  for (const { object } of now) {
    for (const entry of object.entries) if (isLasting(entry, nowMs)) entries.set(nameOfEntry(entry), entry);
  }
  const odd = new Set<NodeId>();
  let isDamaged = false;
  for (const entry of entries.values()) {
    const shown = showings(entry, now, nowMs);
    if (shown.size < 2 || !isContradiction(shown, showings(entry, before, nowMs))) continue;
    isDamaged = true;
    const sides = [...shown.values()].sort((one, other) => other.length - one.length);
    if (2 * (sides[0]?.length ?? 0) <= replicas) continue;
    for (const { node } of sides.slice(1).flat()) odd.add(node);
  }
  return isDamaged ? { state: 'damaged', odd: [...odd].sort() } : { state: 'open' };
}

/** Copies that have not seen yet what another one had written a while ago. */
export function lateOnes(before: readonly CopyView[], now: readonly CopyView[]): readonly NodeId[] {
  const entries = before.flatMap(({ object }) => object.entries);
  const isLate = (view: CopyView): boolean => {
    const seen = seenBy(view);
    return entries.some(
      (entry) => !covers(seen, entry.actor, entry.number) && findEntry(view.object.entries, entry) === undefined,
    );
  };
  return now.filter(isLate).map(({ node }) => node);
}
