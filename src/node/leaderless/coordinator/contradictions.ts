/**
 * Detects replicas that contradict each other during a read. The content of a replica is determined by the dots that it
 * has seen. So if A holds an entry that B has dropped, and A has seen every dot that B has, one of them is damaged.
 * Without this check, a replica that lost a value would cause its deletion everywhere.
 */

import { isCountWithTtl } from '../crdt/counts.js';
import type { CrdtObject } from '../crdt/crdt-object.js';
import { type CrdtEntry, findEntry } from '../crdt/entry.js';
import { covers, emptyVector, joinVectors, uncoveredBy, type VersionVector } from '../crdt/version-vector.js';

/**
 * A replica's object for one key. `seenDots` is what the replica has seen in addition to the object's context. `isComplete` is
 * true for a complete replica.
 */
export type ReplicaObject = {
  readonly object: CrdtObject;
  readonly seenDots: VersionVector;
  readonly isComplete: boolean;
};

/** The wall clocks of nodes normally differ by less than this. */
const clockSkewMarginMs = 60_000;

/**
 * Whether the entry stays the same as time passes. Tombstones, counts with a TTL, and entries that have expired or soon
 * will do not. For `nowMs` see `HybridClock.fastestWallClockMs`.
 */
export const isTimeInvariant = (entry: CrdtEntry, nowMs: number): boolean =>
  !entry.isDeleted &&
  !isCountWithTtl(entry) &&
  (entry.expiresAtMs === 0 || entry.expiresAtMs > nowMs + clockSkewMarginMs);

export const dotsSeenBy = ({ object, seenDots }: ReplicaObject): VersionVector => joinVectors(seenDots, object.context);

/** Whether `view` has seen every dot that `otherView` has. */
export const hasSeenAllOf = (view: ReplicaObject, otherView: ReplicaObject): boolean =>
  uncoveredBy(dotsSeenBy(otherView), dotsSeenBy(view)).size === 0;

function isContradicted(view: ReplicaObject, views: readonly ReplicaObject[], nowMs: number): boolean {
  const seenDots = dotsSeenBy(view);
  const isLost = (entry: CrdtEntry): boolean =>
    isTimeInvariant(entry, nowMs) &&
    covers(seenDots, entry.actor, entry.number) &&
    findEntry(view.object.entries, entry) === undefined;
  return views.some(
    (otherView) => otherView.isComplete && otherView.object.entries.some(isLost) && hasSeenAllOf(otherView, view),
  );
}

/**
 * Clears the causal history of each contradicted replica, so that a merge uses its entries but infers no deletion from
 * it. Returns `views` itself if there is no contradiction.
 */
export function withoutContradictions<View extends ReplicaObject>(
  views: readonly View[],
  nowMs: number,
): readonly View[] {
  const contradictedViews = new Set(views.filter((view) => view.isComplete && isContradicted(view, views, nowMs)));
  if (contradictedViews.size === 0) return views;
  const withoutContext = ({ entries }: CrdtObject): CrdtObject => ({ entries, context: emptyVector });
  return views.map((view) =>
    contradictedViews.has(view) ? { ...view, object: withoutContext(view.object), seenDots: emptyVector } : view,
  );
}
