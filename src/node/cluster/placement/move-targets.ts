/**
 * Decides which nodes can receive a replica now, from their gossip and the sizes of the shards. It is kept only in
 * memory, so a new manager may try a node once more that its predecessor has given up on.
 */
import type { Clock, NodeId, ShardId } from '../../../base/index.js';
import type { FreeSpace } from '../../../protocol/ring/index.js';
import type { NodeWatch } from '../node-watch.js';

/** A node's gossip may take this long to show the space that a new replica uses. */
const gossipDelayMs = 15_000;
/** Planned moves wait this long for a node that is starting or restarting, before the plan does without it. */
const maxAbsenceMs = 30_000;
/** Moves wait this long for a live node's first report of its disk. */
const maxMetadataWaitMs = 5000;
const minBackoffMs = 30_000;
const maxBackoffMs = 16 * 60_000;

export type MoveTargetsDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly nodeWatch: NodeWatch;
  readonly shardBytes: (shardId: ShardId) => number;
};

export const isReachable = (nodeWatch: NodeWatch, node: NodeId): boolean =>
  ['alive', 'suspect'].includes(nodeWatch.livenessOf(node).state);

/** Why the node cannot store data now, if its gossip shows a reason. */
export function unavailableReason(nodeWatch: NodeWatch, node: NodeId): string | undefined {
  if (!isReachable(nodeWatch, node)) return `${node} does not respond`;
  return nodeWatch.livenessOf(node).metadata?.diskRoom === 'full' ? `the disk of ${node} is full` : undefined;
}

export class MoveTargets implements FreeSpace {
  /** For each node, when a shard was last known to be on its way there. */
  private readonly arrivals = new Map<NodeId, Map<ShardId, number>>();
  private readonly backoffs = new Map<NodeId, { readonly sinceMs: number; readonly forMs: number }>();

  constructor(private readonly deps: MoveTargetsDeps) {}

  shardBytes(shardId: ShardId): number {
    return this.deps.shardBytes(shardId);
  }

  /** A replica on its way counts in full, although the node's gossip may already include a part of it. */
  spareBytes(node: NodeId): number {
    if (this.lastingUnavailableReason(node) !== undefined) return 0;
    const { diskSpareBytes = Number.POSITIVE_INFINITY } = this.deps.nodeWatch.livenessOf(node).metadata ?? {};
    return Math.max(0, diskSpareBytes - this.arrivingBytes(node));
  }

  /** The free space without that of the nodes on which a move got stuck lately. */
  readonly preferredSpace: FreeSpace = {
    shardBytes: (shardId) => this.shardBytes(shardId),
    spareBytes: (node) => (this.isBackingOff(node) ? 0 : this.spareBytes(node)),
  };

  hasSpaceFor(node: NodeId, shardId: ShardId): boolean {
    return this.shardBytes(shardId) < this.spareBytes(node);
  }

  /** The reason to give for a node that does not receive a replica. */
  rejectionReason(node: NodeId): string {
    const fallbackReason = this.isBackingOff(node)
      ? `a move to ${node} got stuck`
      : `${node} has too little free space`;
    return this.lastingUnavailableReason(node) ?? fallbackReason;
  }

  private lastingUnavailableReason(node: NodeId): string | undefined {
    const { nodeWatch } = this.deps;
    const isExpectedBack = !isReachable(nodeWatch, node) && nodeWatch.livenessOf(node).durationMs < maxAbsenceMs;
    return isExpectedBack ? undefined : unavailableReason(nodeWatch, node);
  }

  /** Whether the node runs and has reported its disk. */
  isReadyToReceive(node: NodeId): boolean {
    const { metadata, durationMs } = this.deps.nodeWatch.livenessOf(node);
    return isReachable(this.deps.nodeWatch, node) && (metadata !== undefined || durationMs >= maxMetadataWaitMs);
  }

  recordArriving(shardId: ShardId, node: NodeId): void {
    this.arrivals.getOrInsert(node, new Map()).set(shardId, this.deps.clock.nowMs());
  }

  /**
   * Keeps replicas away from the target of a stuck move, for longer after each failure in a row. Otherwise a shard that
   * is larger than estimated would fill the same disk again as soon as its last attempt has been deleted.
   */
  backOff(node: NodeId): void {
    const nowMs = this.deps.clock.nowMs();
    const lastBackoff = this.backoffs.get(node);
    const durationMs = lastBackoff === undefined ? minBackoffMs : lastBackoff.forMs * (this.isBackingOff(node) ? 1 : 2);
    this.backoffs.set(node, { sinceMs: nowMs, forMs: Math.min(durationMs, maxBackoffMs) });
  }

  recordArrived(shardId: ShardId, node: NodeId): void {
    if (this.arrivals.get(node)?.has(shardId) === true) this.backoffs.delete(node);
  }

  private isBackingOff(node: NodeId): boolean {
    const backoff = this.backoffs.get(node);
    return backoff !== undefined && this.deps.clock.nowMs() < backoff.sinceMs + backoff.forMs;
  }

  arrivingBytes(node: NodeId): number {
    const arrivals = this.arrivals.get(node);
    let bytes = 0;
    for (const [shardId, atMs] of arrivals ?? []) {
      if (this.deps.clock.nowMs() - atMs > gossipDelayMs) arrivals?.delete(shardId);
      else bytes += this.shardBytes(shardId);
    }
    return bytes;
  }
}
