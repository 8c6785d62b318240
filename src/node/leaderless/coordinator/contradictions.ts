/**
 * Detects replicas that contradict each other during a read. The content of a replica is determined by the dots that it
 * has seen. So if A holds an entry that B has dropped, and A has seen every dot that B has, one of them is damaged.
 * Without this check, a replica that lost a value would cause its deletion everywhere.
 */

import { isRenewable } from '../crdt/counts.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import { type Entry, findEntry } from '../crdt/entry.js';
import { beyond, covers, joined, noContext, type VersionVector } from '../crdt/version-vector.js';

/**
 * A replica's object for one key. `seen` is what the replica has seen in addition to the object's context. `isWhole` is
 * true for a complete replica.
 */
export type Shown = { readonly object: CrdtObject; readonly seen: VersionVector; readonly isWhole: boolean };

/** The wall clocks of nodes normally differ by less than this. */
const aboutNowMs = 60_000;

/**
 * Whether the entry stays the same as time passes. Tombstones, counts with a TTL, and entries that have expired or soon
 * will do not. For `nowMs` see `HybridClock.latestMs`.
 */
export const isLasting = (entry: Entry, nowMs: number): boolean =>
  !entry.isDeleted && !isRenewable(entry) && (entry.expiresAtMs === 0 || entry.expiresAtMs > nowMs + aboutNowMs);

export const seenBy = ({ object, seen }: Shown): VersionVector => joined(seen, object.context);

/** Whether `one` has seen every dot that `other` has. */
export const hasSeenAllOf = (one: Shown, other: Shown): boolean => beyond(seenBy(other), seenBy(one)).size === 0;

function isContradicted(one: Shown, all: readonly Shown[], nowMs: number): boolean {
  const seen = seenBy(one);
  const isLost = (entry: Entry): boolean =>
    isLasting(entry, nowMs) &&
    covers(seen, entry.actor, entry.number) &&
    findEntry(one.object.entries, entry) === undefined;
  return all.some((other) => other.isWhole && other.object.entries.some(isLost) && hasSeenAllOf(other, one));
}

/**
 * Clears the causal history of each contradicted replica, so that a merge uses its entries but infers no deletion from
 * it. Returns `all` itself if there is no contradiction.
 */
export function believable<One extends Shown>(all: readonly One[], nowMs: number): readonly One[] {
  const doubtful = new Set(all.filter((one) => one.isWhole && isContradicted(one, all, nowMs)));
  if (doubtful.size === 0) return all;
  const withoutContext = ({ entries }: CrdtObject): CrdtObject => ({ entries, context: noContext });
  return all.map((one) => (doubtful.has(one) ? { ...one, object: withoutContext(one.object), seen: noContext } : one));
}
