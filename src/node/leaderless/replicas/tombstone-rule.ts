/**
 * When marks of what was deleted may go. A mark keeps older writes from coming back; so it has to stay while one may still come that it would
 * have to meet. No age says that. It follows from what every node of the cluster has told, those that are away included: without a word of
 * one of them nothing is forgotten.
 */

import type { Entry } from '../crdt/entry.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { covers } from '../crdt/version-vector.js';

/** What a node tells of a shard. All of it is of one moment, and on its disk. */
export type ToldOfShard = {
  /**
   * Whatever the node writes from now on is later, and it takes no parcel any more that holds a write from before, unless its giver has that on
   * its disk. Microseconds, by the clock that writes are stamped with.
   */
  readonly untilUs: number;
  /** When the node began to write under its present actor; without a copy of the shard: when it let go of the last one, or started. */
  readonly sinceUs: number;
  /** undefined: the node has no copy of the shard. */
  readonly clock: NodeClock | undefined;
};

type IsForgettable = (mark: Entry) => boolean;

const nothing: IsForgettable = () => false;

/** `own`: the clock of the copy that would forget. `told`: the newest word of every node, this one included. */
export function forgettable(own: NodeClock, told: readonly ToldOfShard[]): IsForgettable {
  let untilUs = Number.POSITIVE_INFINITY;
  for (const one of told) untilUs = Math.min(untilUs, one.untilUs);
  // What an earlier actor lost in a crash may be on its way still. All take it for late from now on.
  const isSettled = told.every(
    ({ sinceUs, clock }) => sinceUs <= untilUs && (clock === undefined || own.includes(clock)),
  );
  if (!isSettled || told.length === 0) return nothing;
  const clocks = told.flatMap(({ clock }) => clock ?? []);
  // Who has not had the deletion may count on from what was deleted.
  return ({ actor, number, timeUs }) =>
    timeUs <= untilUs && clocks.every((clock) => covers(clock.baseNow, actor, number) || clock.has(actor, number));
}
