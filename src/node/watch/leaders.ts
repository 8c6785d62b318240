/**
 * Whom to ask about a shard: who leads it as far as this node knows, or has been told; else its replicas in turn. Whoever lets questions go
 * unanswered is asked when nobody else is left: others may still take a dead node for the leader, and each question to it costs its time.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';

/** What a node knows of shards by itself. */
export type ShardHomes = {
  /** undefined: this node has no replica of it, or knows of no leader. */
  leaderOf(shardId: ShardId): NodeId | undefined;
  replicasOf(shardId: ShardId): readonly NodeId[];
  /** `tell` is called with a shard that this node has a replica of, when another node leads it than before. */
  followLeaders(tell: (shardId: ShardId) => void): void;
};

/** Whoever was wrong is not asked again at once. */
const restMs = 50;

export class Leaders {
  private readonly told = new Map<ShardId, NodeId>();
  private readonly wrong = new Map<ShardId, { readonly node: NodeId; readonly untilMs: number }>();
  private turn = 0;

  constructor(
    private readonly homes: ShardHomes,
    private readonly clock: Clock,
    /** It left a question unanswered a moment ago. */
    private readonly isResting: (node: NodeId) => boolean,
  ) {}

  /** undefined: nobody at the moment. */
  of(shardId: ShardId): NodeId | undefined {
    const wrong = this.wrong.get(shardId);
    const wasWrong = wrong !== undefined && this.clock.nowMs() < wrong.untilMs;
    const thought = this.homes.leaderOf(shardId) ?? this.told.get(shardId);
    const isDoubted = thought === undefined || this.isResting(thought) || (wasWrong && wrong.node === thought);
    if (!isDoubted) return thought;
    if (wasWrong) return undefined;
    const others = this.homes.replicasOf(shardId).filter((node) => !this.isResting(node));
    return others[this.turn++ % others.length];
  }

  /** The node does not lead it, or does not answer. `leader`: who does, where it said so. */
  noteWrong(shardId: ShardId, node: NodeId, leader: NodeId | undefined): void {
    this.wrong.set(shardId, { node, untilMs: this.clock.nowMs() + restMs });
    if (leader !== undefined && leader !== node) this.told.set(shardId, leader);
    else this.told.delete(shardId);
  }

  noteRight(shardId: ShardId, node: NodeId): void {
    if (this.told.get(shardId) !== node) this.told.set(shardId, node);
  }
}
