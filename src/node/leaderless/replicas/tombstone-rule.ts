/**
 * The rule for when a tombstone can be collected. A tombstone keeps older writes from coming back, so it must stay
 * while such a write can still arrive. No fixed grace period guarantees that. The rule uses a report from every node of
 * the cluster, and collects nothing while one is unreachable.
 */

import type { CrdtEntry } from '../crdt/entry.js';
import type { NodeClock } from '../crdt/node-clock.js';
import { covers } from '../crdt/version-vector.js';

/** One node's report on a shard. All of it describes one moment, and is on that node's disk. */
export type StabilityReport = {
  /**
   * All future writes of the node are later than this time. The node also rejects update batches with earlier writes,
   * unless the sender has those on disk. In microseconds, by the clock that stamps writes.
   */
  readonly untilUs: number;
  /**
   * When the node's current actor started. Without a replica of the shard: when the node removed the last one, or else
   * when it started.
   */
  readonly sinceUs: number;
  /** Undefined if the node has no replica of the shard. */
  readonly clock: NodeClock | undefined;
};

type IsCollectable = (tombstone: CrdtEntry) => boolean;

const neverCollectable: IsCollectable = () => false;

/**
 * `localClock` is the clock of the replica that holds the tombstones. `reports` has the latest report of every node, this one
 * included.
 */
export function collectableRule(localClock: NodeClock, reports: readonly StabilityReport[]): IsCollectable {
  let untilUs = Number.POSITIVE_INFINITY;
  for (const report of reports) untilUs = Math.min(untilUs, report.untilUs);
  // Writes that an earlier actor lost in a crash may still be in flight. Once `untilUs` has passed the start of the
  // current actor, every node rejects them as late.
  const isStable = reports.every(
    ({ sinceUs, clock }) => sinceUs <= untilUs && (clock === undefined || localClock.includes(clock)),
  );
  if (!isStable || reports.length === 0) return neverCollectable;
  const clocks = reports.flatMap(({ clock }) => clock ?? []);
  // Every replica must have the deletion, or it could keep incrementing the deleted count.
  return ({ actor, number: counter, timeUs }) =>
    timeUs <= untilUs && clocks.every((clock) => covers(clock.liveBase, actor, counter) || clock.has(actor, counter));
}
