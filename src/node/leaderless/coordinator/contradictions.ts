/**
 * Copies that contradict one another. What a copy holds follows from the events that it has seen. So of a copy that has an entry, and one that has
 * it no more, one is damaged where the first has seen all that the second has seen. A copy that lost a value would else have it deleted everywhere.
 */

import { isRenewable } from '../crdt/counts.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import { type Entry, findEntry } from '../crdt/entry.js';
import { beyond, covers, joined, noContext, type VersionVector } from '../crdt/version-vector.js';

/** What a copy has of a key, and has seen beside the object's context; `isWhole`: a replica that has had all. */
export type Shown = { readonly object: CrdtObject; readonly seen: VersionVector; readonly isWhole: boolean };

/** Nodes' clocks differ by less, as a rule. */
const aboutNowMs = 60_000;

/** What a moment changes by itself is left out: what is over, or soon, counts with a TTL, and marks of deletions. `nowMs`: see `HybridClock.latestMs`. */
export const isLasting = (entry: Entry, nowMs: number): boolean =>
  !entry.isDeleted && !isRenewable(entry) && (entry.expiresAtMs === 0 || entry.expiresAtMs > nowMs + aboutNowMs);

export const seenBy = ({ object, seen }: Shown): VersionVector => joined(seen, object.context);

/** Whether the first has seen all that the second has. */
export const hasSeenAllOf = (one: Shown, other: Shown): boolean => beyond(seenBy(other), seenBy(one)).size === 0;

function isContradicted(one: Shown, all: readonly Shown[], nowMs: number): boolean {
  const seen = seenBy(one);
  const isLost = (entry: Entry): boolean =>
    isLasting(entry, nowMs) &&
    covers(seen, entry.actor, entry.number) &&
    findEntry(one.object.entries, entry) === undefined;
  return all.some((other) => other.isWhole && other.object.entries.some(isLost) && hasSeenAllOf(other, one));
}

/** The same, but that those which are contradicted say only what they have, and not what is gone. The list itself where none is. */
export function believable<One extends Shown>(all: readonly One[], nowMs: number): readonly One[] {
  const doubtful = new Set(all.filter((one) => one.isWhole && isContradicted(one, all, nowMs)));
  if (doubtful.size === 0) return all;
  const withoutContext = ({ entries }: CrdtObject): CrdtObject => ({ entries, context: noContext });
  return all.map((one) => (doubtful.has(one) ? { ...one, object: withoutContext(one.object), seen: noContext } : one));
}
