/**
 * The health model: a pure function from the cluster map and the nodes' reports to the margin of each shard. Readiness,
 * the verdict, rolling restarts and alerts are views of it.
 *
 * Invariants:
 * 1. A node may be stopped only if each of its shards keeps a majority of caught-up voters without it, and enough complete
 *    leaderless replicas for the quorums. What no restart could keep, such as a single replica, is exempt.
 * 2. A node's readiness does not depend on the lag of another node.
 * 3. If the cluster is ready, any one node may be stopped.
 */
import { lowest, majorityOf, type NodeId, type ShardId } from '../../base/index.js';
import { type ClusterMap, isMoving, LeaderlessPlacement, leaderlessShards, type MapShard } from '../wire/index.js';
import { maxQuorumOf } from './leaderless-quorums.js';
import {
  type ExcludedReplica,
  incompleteLeaderlessReason,
  lagReasonFromLeader,
  type ReplicaReason,
  selfReportedLagReason,
} from './replica-health.js';
import type { ReplicaReport, SurveyedNode } from './reports.js';
import { isServing, type ShardHealth, shardHealth, type VoterSet } from './shard-health.js';

export type NotReadyReason = ReplicaReason | { readonly type: 'notInMap' };

/** A shard that would lose its majority, its free space or its leaderless quorum without a node. `others` says why. */
export type StopBlocker = {
  readonly type: 'majority' | 'space' | 'copies';
  readonly shard: ShardId;
  readonly others: readonly ExcludedReplica[];
};

const includesVoterNode = ({ caughtUp, excluded }: VoterSet, id: string): boolean =>
  caughtUp.some((node) => node === id) || excluded.some(({ node }) => node === id);

function freeSpaceBlocker(nodeId: string, { shard, withSpace, voterSets }: ShardHealth): StopBlocker | undefined {
  if (withSpace.length !== 1 || withSpace[0] !== nodeId) return undefined;
  const diskFullNodes = new Set(voterSets.flatMap(({ caughtUp }) => caughtUp).filter((node) => node !== nodeId));
  const others = [...diskFullNodes].map((node): ExcludedReplica => ({ node, reason: { type: 'diskFull' } }));
  return others.length === 0 ? undefined : { type: 'space', shard: shard.id, others };
}

export class ClusterHealth {
  /** In the order of the map. */
  readonly shards: readonly ShardHealth[];
  /** Undefined if the cluster has no system shard. */
  readonly system: ShardHealth | undefined;
  /** The system shard and all others. */
  readonly allShards: readonly ShardHealth[];
  private readonly nodesById: ReadonlyMap<string, SurveyedNode>;
  private readonly reportsByShard = new Map<ShardId, readonly ReplicaReport[]>();

  /** `nodes` are the survey of all nodes of the map. */
  constructor(
    readonly map: ClusterMap,
    readonly nodes: readonly SurveyedNode[],
  ) {
    this.nodesById = new Map(nodes.map((node) => [node.id, node]));
    for (const { id, status: node } of nodes) {
      if (node === undefined) continue;
      for (const replica of node.shards) {
        this.reportsByShard.set(replica.shardId, [...this.reportsOf(replica.shardId), { id, node, replica }]);
      }
    }
    this.shards = map.shards.map((shard) => this.evaluateShard(shard));
    this.system = map.system.replicas.length === 0 ? undefined : this.evaluateShard(map.system);
    this.allShards = this.system === undefined ? this.shards : [this.system, ...this.shards];
  }

  private reportsOf(shard: ShardId): readonly ReplicaReport[] {
    return this.reportsByShard.get(shard) ?? [];
  }

  isUp(id: string): boolean {
    return this.nodesById.get(id)?.state === 'up';
  }

  private evaluateShard(shard: MapShard): ShardHealth {
    const reportsByShard = this.reportsOf(shard.id);
    const awaitsFirstElection =
      shard.isSplitting === true && !reportsByShard.some(({ replica }) => replica.role === 'leader');
    // Until its first election, a shard that is being split off depends on the shard that it comes from.
    const parentShard = awaitsFirstElection ? this.map.shards.find(({ id }) => id === shard.split?.from) : undefined;
    if (parentShard !== undefined) return { ...this.evaluateShard(parentShard), shard };
    return shardHealth({
      shard,
      reports: reportsByShard,
      isUp: (id) => this.isUp(id),
      lagReasonOf: (follower, leader) => this.lagReasonOf(follower, leader),
    });
  }

  /** A follower has caught up if neither its leader nor it finds that it lags. */
  lagReasonOf(follower: ReplicaReport, leader: ReplicaReport | undefined): ReplicaReason | undefined {
    return (leader && lagReasonFromLeader(follower, leader)) ?? selfReportedLagReason(follower.replica);
  }

  /** How many more nodes may fail, whichever they are, before a shard or a strict leaderless quorum stops. -1 if one has. */
  get margin(): number {
    const requiredReplicas = maxQuorumOf(this.map.buckets.filter(({ merging }) => merging?.isStrict === true));
    const { refillingNodes } = this;
    const quorumMargins = (requiredReplicas === 0 ? [] : this.map.shards).map((shard) => {
      const placement = new LeaderlessPlacement(shard, this.map.nodes, (node) => !this.isUp(node));
      if (placement.quorumMadeBy((node) => this.isUp(node)) < requiredReplicas) return -1;
      return Math.max(
        0,
        placement.quorumMadeBy((node) => this.isUp(node) && !refillingNodes.includes(node)) - requiredReplicas,
      );
    });
    return Math.max(-1, lowest([...this.allShards.map(({ margin }) => margin), ...quorumMargins]));
  }

  /** The shards with fewer caught-up voters than the replication factor. */
  get underReplicatedShards(): readonly ShardHealth[] {
    return this.allShards.filter(({ caughtUp, state }) => state === 'lost' || caughtUp < this.map.replication);
  }

  /** The shards that full disks have stopped, or whose margin they reduce. */
  get shardsShortOfSpace(): readonly ShardHealth[] {
    const majority = majorityOf(this.map.replication);
    return this.allShards.filter(
      ({ state, caughtUp, withSpace }) =>
        state === 'noSpace' || (state === 'works' && withSpace.length < Math.min(majority, caughtUp)),
    );
  }

  /** The nodes that fill leaderless replicas which no move or split explains. A node does not report which ones it fills. */
  get refillingNodes(): readonly NodeId[] {
    const changingShards = this.map.shards.filter((shard) => isMoving(shard) || shard.isSplitting === true);
    const exemptNodes = new Set(changingShards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
    return this.nodes
      .map(({ id }) => id)
      .filter((id) => !exemptNodes.has(id) && this.leaderlessReasonOf(id)?.type === 'incompleteCopies');
  }

  /** The nodes that should run. A drained node may be stopped. */
  get expectedNodes(): readonly NodeId[] {
    return this.map.nodes.filter(({ id, condition }) => condition !== 'drained' || this.isUp(id)).map(({ id }) => id);
  }

  /** Whether all nodes are ready, and every shard has the full margin that the replication factor allows. */
  get isReady(): boolean {
    return (
      this.underReplicatedShards.length === 0 &&
      this.shardsShortOfSpace.length === 0 &&
      this.expectedNodes.every((id) => this.reasonNotReady(id) === undefined)
    );
  }

  /** Judges one node alone. Returns undefined if it is ready. */
  reasonNotReady(id: string): NotReadyReason | undefined {
    if (!this.map.nodes.some((node) => node.id === id)) return { type: 'notInMap' };
    if (!this.isUp(id)) return { type: 'silent' };
    for (const health of this.allShards) {
      const exclusion = health.excluded.find(({ node }) => node === id);
      if (exclusion !== undefined) return exclusion.reason;
      if (
        isServing(health) ||
        health.state === 'lost' ||
        !health.voterSets.some((voterSet) => includesVoterNode(voterSet, id))
      )
        continue;
      if (!this.hasLeaderWithOverdueReport(id, health.shard.id)) return { type: 'noLeader', shard: health.shard.id };
    }
    return this.leaderlessReasonOf(id);
  }

  /** Whether the replica has a leader whose report is merely overdue. */
  private hasLeaderWithOverdueReport(id: string, shard: ShardId): boolean {
    const leader = this.reportsOf(shard).find((report) => report.id === id)?.replica.leaderNode;
    return leader != null && this.nodesById.get(leader)?.state === 'silent';
  }

  /** Why the node's leaderless replicas do not count. */
  leaderlessReasonOf(id: string): ReplicaReason | undefined {
    const status = this.nodesById.get(id)?.status;
    if (status === undefined) return { type: 'silent' };
    const reason = incompleteLeaderlessReason(status);
    return reason !== undefined && maxQuorumOf(this.map.buckets) > 0 ? reason : undefined;
  }

  /** Returns a shard that would stop if the node stopped now, or undefined if the node may be stopped. */
  stopBlockerOf(id: string): StopBlocker | undefined {
    for (const health of this.allShards) {
      const blocker = this.majorityBlocker(id, health) ?? freeSpaceBlocker(id, health);
      if (blocker !== undefined) return blocker;
    }
    return this.leaderlessQuorumBlocker(id);
  }

  private majorityBlocker(id: string, health: ShardHealth): StopBlocker | undefined {
    const { shard, state, voterSets } = health;
    if (state === 'lost') return undefined;
    for (const voterSet of isMoving(shard) ? [...voterSets, this.votersAfterMove(health)] : voterSets) {
      if (!includesVoterNode(voterSet, id) || (voterSet.size === 1 && shard.replicas.length === 1)) continue;
      const remainingVoters = voterSet.caughtUp.filter((node) => node !== id);
      if (isServing(health) && remainingVoters.length >= majorityOf(voterSet.size)) continue;
      // Without a leader, nothing shows how far the other voters lag.
      const unverifiedVoters = (isServing(health) ? [] : remainingVoters).map(
        (node): ExcludedReplica => ({ node, reason: { type: 'noLeader', shard: shard.id } }),
      );
      const others = [...health.excluded, ...voterSet.excluded, ...unverifiedVoters].filter(({ node }) => node !== id);
      return {
        type: 'majority',
        shard: shard.id,
        others: [...new Map(others.map((exclusion) => [exclusion.node, exclusion])).values()],
      };
    }
    return undefined;
  }

  /** A move may complete just as a node stops. A new replica counts here, because it is promoted only once it has caught up. */
  private votersAfterMove({ shard, excluded: currentExclusions }: ShardHealth): VoterSet {
    const assignedNodes = shard.replicas.map(({ nodeId }) => nodeId);
    const excluded = assignedNodes.flatMap((node): readonly ExcludedReplica[] =>
      this.isUp(node)
        ? currentExclusions.filter((exclusion) => exclusion.node === node)
        : [{ node, reason: { type: 'silent' } }],
    );
    return {
      size: assignedNodes.length,
      caughtUp: assignedNodes.filter((id) => !excluded.some(({ node }) => node === id)),
      excluded,
    };
  }

  /** If a quorum needs all replicas, any restart breaks it. All other replicas must then be complete. */
  private leaderlessQuorumBlocker(id: string): StopBlocker | undefined {
    const quorum = maxQuorumOf(this.map.buckets);
    if (quorum === 0) return undefined;
    for (const shard of leaderlessShards(this.map)) {
      const placement = new LeaderlessPlacement(shard, this.map.nodes, (node) => !this.isUp(node));
      if (!placement.holders.some((node) => node === id)) continue;
      const others = placement.holders.flatMap((node) => {
        const reason = node === id ? undefined : this.leaderlessReasonOf(node);
        return reason === undefined ? [] : [{ node, reason }];
      });
      const remainingQuorum = placement.quorumMadeBy(
        (holder) => holder !== id && !others.some(({ node }) => node === holder),
      );
      const otherReplicas = placement.replicas.filter((node) => node !== id);
      if (remainingQuorum < Math.min(quorum, otherReplicas.length)) return { type: 'copies', shard: shard.id, others };
    }
    return undefined;
  }
}
