/**
 * Decides which nodes can receive a replica now, from their gossip and the sizes of the shards. It is kept only in
 * memory, so a new manager may try a node once more that its predecessor has given up on.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';
import type { FreeSpace } from '../../protocol/ring/index.js';
import type { NodeFacts } from '../../protocol/wire/index.js';
import { defaultReserveBytes } from '../multiraft/index.js';
import type { NodeWatch } from './node-watch.js';

/** A node's gossip may take this long to show the space that a new replica uses. */
const gossipDelayMs = 15_000;
/** Planned moves wait this long for a node that is starting or restarting, before the plan does without it. */
const maxAbsenceMs = 30_000;
/** Moves wait this long for a live node's first report of its disk. */
const maxFactsWaitMs = 5000;
const minBackoffMs = 30_000;
const maxBackoffMs = 16 * 60_000;

export type MoveTargetsParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly watch: NodeWatch;
  readonly shardBytes: (shardId: ShardId) => number;
};

function reportedSpareBytes(facts: NodeFacts | undefined): number {
  if (facts?.diskSpareBytes !== undefined) return facts.diskSpareBytes;
  if (facts === undefined || facts.diskFreeBytes === null) return Number.POSITIVE_INFINITY;
  // Older nodes do not report their reserve. One that is not full has some space, even with a reserve below the default.
  return Math.max(1, facts.diskFreeBytes - defaultReserveBytes(facts.diskFreeBytes + (facts.diskUsedBytes ?? 0)));
}

export const isReachable = (watch: NodeWatch, node: NodeId): boolean =>
  ['alive', 'suspect'].includes(watch.sightOf(node).state);

/** Why the node cannot store data now, if its gossip shows a reason. */
export function faultOf(watch: NodeWatch, node: NodeId): string | undefined {
  if (!isReachable(watch, node)) return `${node} does not respond`;
  return watch.sightOf(node).facts?.diskRoom === 'full' ? `the disk of ${node} is full` : undefined;
}

export class MoveTargets implements FreeSpace {
  /** For each node, when a shard was last known to be on its way there. */
  private readonly arrivals = new Map<NodeId, Map<ShardId, number>>();
  private readonly backoffs = new Map<NodeId, { readonly sinceMs: number; readonly forMs: number }>();

  constructor(private readonly parts: MoveTargetsParts) {}

  shardBytes(shardId: ShardId): number {
    return this.parts.shardBytes(shardId);
  }

  /** A replica on its way counts in full, although the node's gossip may already include a part of it. */
  spareBytes(node: NodeId): number {
    if (this.lastingFaultOf(node) !== undefined) return 0;
    return Math.max(0, reportedSpareBytes(this.parts.watch.sightOf(node).facts) - this.arrivingBytes(node));
  }

  /** The free space without that of the nodes on which a move got stuck lately. */
  readonly preferred: FreeSpace = {
    shardBytes: (shardId) => this.shardBytes(shardId),
    spareBytes: (node) => (this.isBackingOff(node) ? 0 : this.spareBytes(node)),
  };

  hasSpaceFor(node: NodeId, shardId: ShardId): boolean {
    return this.shardBytes(shardId) < this.spareBytes(node);
  }

  /** The reason to give for a node that does not receive a replica. */
  describeLack(node: NodeId): string {
    const other = this.isBackingOff(node) ? `a move to ${node} got stuck` : `${node} has too little free space`;
    return this.lastingFaultOf(node) ?? other;
  }

  private lastingFaultOf(node: NodeId): string | undefined {
    const { watch } = this.parts;
    const isExpected = !isReachable(watch, node) && watch.sightOf(node).forMs < maxAbsenceMs;
    return isExpected ? undefined : faultOf(watch, node);
  }

  /** Whether the node runs and has reported its disk. */
  isReady(node: NodeId): boolean {
    const { facts, forMs } = this.parts.watch.sightOf(node);
    return isReachable(this.parts.watch, node) && (facts !== undefined || forMs >= maxFactsWaitMs);
  }

  noteArriving(shardId: ShardId, node: NodeId): void {
    this.arrivals.set(node, (this.arrivals.get(node) ?? new Map()).set(shardId, this.parts.clock.nowMs()));
  }

  /**
   * Keeps replicas away from the target of a stuck move, for longer after each failure in a row. Otherwise a shard that
   * is larger than estimated would fill the same disk again as soon as its last attempt has been deleted.
   */
  backOff(node: NodeId): void {
    const nowMs = this.parts.clock.nowMs();
    const last = this.backoffs.get(node);
    const forMs = last === undefined ? minBackoffMs : last.forMs * (this.isBackingOff(node) ? 1 : 2);
    this.backoffs.set(node, { sinceMs: nowMs, forMs: Math.min(forMs, maxBackoffMs) });
  }

  noteArrived(shardId: ShardId, node: NodeId): void {
    if (this.arrivals.get(node)?.has(shardId) === true) this.backoffs.delete(node);
  }

  private isBackingOff(node: NodeId): boolean {
    const backoff = this.backoffs.get(node);
    return backoff !== undefined && this.parts.clock.nowMs() < backoff.sinceMs + backoff.forMs;
  }

  arrivingBytes(node: NodeId): number {
    const arrivals = this.arrivals.get(node);
    let bytes = 0;
    for (const [shardId, atMs] of arrivals ?? []) {
      if (this.parts.clock.nowMs() - atMs > gossipDelayMs) arrivals?.delete(shardId);
      else bytes += this.shardBytes(shardId);
    }
    return bytes;
  }
}
