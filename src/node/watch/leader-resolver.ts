/**
 * Chooses the node to ask about a shard: its leader, if this node knows it or has a hint, and otherwise its replicas in
 * rotation. A node that recently failed to respond is skipped, because hints may still name a dead leader, and each
 * request to it costs a timeout.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';
import type { ChangeFeedResponse } from '../../protocol/wire/index.js';

/** What this node knows about shards without asking. */
export type LeaderLocations = {
  /** Returns undefined if this node has no replica of the shard, or knows no leader. */
  leaderOf(shardId: ShardId): NodeId | undefined;
  replicasOf(shardId: ShardId): readonly NodeId[];
  /** Registers a callback for leader changes of the shards that have a replica on this node. */
  setLeaderListener(listener: (shardId: ShardId) => void): void;
};

/** The backoff before a node that turned out not to be the leader is asked again. */
const notLeaderBackoffMs = 50;

export class LeaderResolver {
  private readonly leaderHints = new Map<ShardId, NodeId>();
  private readonly recentNotLeaderByShard = new Map<ShardId, { readonly node: NodeId; readonly untilMs: number }>();
  private replicaRotation = 0;

  constructor(
    private readonly locations: LeaderLocations,
    private readonly clock: Clock,
    /** Whether the node recently failed to respond. */
    private readonly isBackedOff: (node: NodeId) => boolean,
  ) {}

  /** Returns undefined if there is no node to ask at the moment. */
  nodeToAskFor(shardId: ShardId): NodeId | undefined {
    const notLeader = this.recentNotLeaderByShard.get(shardId);
    const wasRejected = notLeader !== undefined && this.clock.nowMs() < notLeader.untilMs;
    const presumedLeader = this.knownLeaderOf(shardId);
    const isSuspect =
      presumedLeader === undefined ||
      this.isBackedOff(presumedLeader) ||
      (wasRejected && notLeader.node === presumedLeader);
    if (!isSuspect) return presumedLeader;
    if (wasRejected) return undefined;
    const candidates = this.locations.replicasOf(shardId).filter((node) => !this.isBackedOff(node));
    return candidates[this.replicaRotation++ % candidates.length];
  }

  /** Groups shards by the node to ask. Shards for which there is none at the moment are left out. */
  groupByNodeToAsk(shardIds: Iterable<ShardId>): Map<NodeId, ShardId[]> {
    const shardsByNode = new Map<NodeId, ShardId[]>();
    for (const shardId of shardIds) {
      const node = this.nodeToAskFor(shardId);
      if (node === undefined) continue;
      const nodeShards = shardsByNode.get(node);
      if (nodeShards === undefined) shardsByNode.set(node, [shardId]);
      else nodeShards.push(shardId);
    }
    return shardsByNode;
  }

  /** The node that is known to lead all these shards, if there is one. */
  commonLeaderOf(shardIds: readonly ShardId[]): NodeId | undefined {
    const [firstLeader, ...otherLeaders] = shardIds.map((shardId) => this.knownLeaderOf(shardId));
    return firstLeader !== undefined &&
      !this.isBackedOff(firstLeader) &&
      otherLeaders.every((node) => node === firstLeader)
      ? firstLeader
      : undefined;
  }

  private knownLeaderOf(shardId: ShardId): NodeId | undefined {
    return this.locations.leaderOf(shardId) ?? this.leaderHints.get(shardId);
  }

  /** Learns from a node's response, or from its silence, whether it leads the shards that it was asked about. */
  recordResponse(node: NodeId, shardIds: readonly ShardId[], response: ChangeFeedResponse | undefined): void {
    for (const shardId of shardIds) {
      const notLedIndex = response?.notLed.indexOf(shardId) ?? -1;
      if (response !== undefined && notLedIndex < 0) {
        this.leaderHints.set(shardId, node);
        continue;
      }
      this.recentNotLeaderByShard.set(shardId, { node, untilMs: this.clock.nowMs() + notLeaderBackoffMs });
      const leader = response?.leaders[notLedIndex];
      if (leader && leader !== node) this.leaderHints.set(shardId, leader as NodeId);
      else this.leaderHints.delete(shardId);
    }
  }
}
