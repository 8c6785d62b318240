/**
 * Chooses the node to ask about a shard: its leader, if this node knows it or has a hint, and otherwise its replicas in
 * rotation. A node that recently failed to respond is skipped, because hints may still name a dead leader, and each
 * request to it costs a timeout.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';

/** What this node knows about shards without asking. */
export type LeaderLocations = {
  /** Returns undefined if this node has no replica of the shard, or knows no leader. */
  leaderOf(shardId: ShardId): NodeId | undefined;
  replicasOf(shardId: ShardId): readonly NodeId[];
  /** Registers a callback for leader changes of the shards that have a replica on this node. */
  followLeaders(tell: (shardId: ShardId) => void): void;
};

/** The backoff before a node that turned out not to be the leader is asked again. */
const backoffMs = 50;

export class Leaders {
  private readonly told = new Map<ShardId, NodeId>();
  private readonly wrong = new Map<ShardId, { readonly node: NodeId; readonly untilMs: number }>();
  private turn = 0;

  constructor(
    private readonly homes: LeaderLocations,
    private readonly clock: Clock,
    /** Whether the node recently failed to respond. */
    private readonly isResting: (node: NodeId) => boolean,
  ) {}

  /** Returns undefined if there is no node to ask at the moment. */
  of(shardId: ShardId): NodeId | undefined {
    const wrong = this.wrong.get(shardId);
    const wasWrong = wrong !== undefined && this.clock.nowMs() < wrong.untilMs;
    const thought = this.knownOf(shardId);
    const isDoubted = thought === undefined || this.isResting(thought) || (wasWrong && wrong.node === thought);
    if (!isDoubted) return thought;
    if (wasWrong) return undefined;
    const others = this.homes.replicasOf(shardId).filter((node) => !this.isResting(node));
    return others[this.turn++ % others.length];
  }

  /** The node that is known to lead all these shards, if there is one. */
  ofAll(shardIds: readonly ShardId[]): NodeId | undefined {
    const [first, ...others] = shardIds.map((shardId) => this.knownOf(shardId));
    return first !== undefined && !this.isResting(first) && others.every((node) => node === first) ? first : undefined;
  }

  private knownOf(shardId: ShardId): NodeId | undefined {
    return this.homes.leaderOf(shardId) ?? this.told.get(shardId);
  }

  /** Records that the node does not lead the shard, or did not respond. `leader` is its leader hint, if it gave one. */
  noteWrong(shardId: ShardId, node: NodeId, leader: NodeId | undefined): void {
    this.wrong.set(shardId, { node, untilMs: this.clock.nowMs() + backoffMs });
    if (leader !== undefined && leader !== node) this.told.set(shardId, leader);
    else this.told.delete(shardId);
  }

  noteRight(shardId: ShardId, node: NodeId): void {
    if (this.told.get(shardId) !== node) this.told.set(shardId, node);
  }
}
