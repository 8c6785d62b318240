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
import { lowest, type NodeId, type ShardId } from '../../base/index.js';
import { type ClusterMap, isMoving, leaderlessShards, type MapShard } from '../wire/index.js';
import { maxQuorumOf } from './leaderless-quorums.js';
import { type Excluded, lagBehind, leaderlessReason, ownLag, type ReplicaReason } from './replica-health.js';
import type { ReplicaReport, SurveyedNode } from './reports.js';
import { isServing, majorityOf, type ShardHealth, shardHealth, type VoterSet } from './shard-health.js';

export type NotReadyReason = ReplicaReason | { readonly type: 'notInMap' };

/** A shard that would lose its majority, its free space or its leaderless quorum without a node. `others` says why. */
export type Needed = {
  readonly type: 'majority' | 'space' | 'copies';
  readonly shard: ShardId;
  readonly others: readonly Excluded[];
};

const hasMember = ({ caughtUp, excluded }: VoterSet, id: string): boolean =>
  caughtUp.some((node) => node === id) || excluded.some(({ node }) => node === id);

function spaceNeeding(id: string, { shard, withSpace, voterSets }: ShardHealth): Needed | undefined {
  if (withSpace.length !== 1 || withSpace[0] !== id) return undefined;
  const full = new Set(voterSets.flatMap(({ caughtUp }) => caughtUp).filter((node) => node !== id));
  const others = [...full].map((node): Excluded => ({ node, reason: { type: 'diskFull' } }));
  return others.length === 0 ? undefined : { type: 'space', shard: shard.id, others };
}

export class ClusterHealth {
  /** In the order of the map. */
  readonly shards: readonly ShardHealth[];
  /** Undefined if the cluster has no system shard. */
  readonly system: ShardHealth | undefined;
  /** The system shard and all others. */
  readonly allShards: readonly ShardHealth[];
  private readonly byId: ReadonlyMap<string, SurveyedNode>;
  private readonly reports = new Map<ShardId, readonly ReplicaReport[]>();

  /** `nodes` are the survey of all nodes of the map. */
  constructor(
    readonly map: ClusterMap,
    readonly nodes: readonly SurveyedNode[],
  ) {
    this.byId = new Map(nodes.map((node) => [node.id, node]));
    for (const { id, status: node } of nodes) {
      if (node === undefined) continue;
      for (const replica of node.shards) {
        this.reports.set(replica.shardId, [...this.reportsOf(replica.shardId), { id, node, replica }]);
      }
    }
    this.shards = map.shards.map((shard) => this.judge(shard));
    this.system = map.system.replicas.length === 0 ? undefined : this.judge(map.system);
    this.allShards = this.system === undefined ? this.shards : [this.system, ...this.shards];
  }

  private reportsOf(shard: ShardId): readonly ReplicaReport[] {
    return this.reports.get(shard) ?? [];
  }

  isUp(id: string): boolean {
    return this.byId.get(id)?.state === 'up';
  }

  private judge(shard: MapShard): ShardHealth {
    const reports = this.reportsOf(shard.id);
    const isUnborn = shard.isSplitting === true && !reports.some(({ replica }) => replica.role === 'leader');
    // Until its first election, a shard that is being split off depends on the shard that it comes from.
    const whole = isUnborn ? this.map.shards.find(({ id }) => id === shard.split?.from) : undefined;
    if (whole !== undefined) return { ...this.judge(whole), shard };
    return shardHealth({
      shard,
      reports,
      isUp: (id) => this.isUp(id),
      lagOf: (follower, leader) => this.lagOf(follower, leader),
    });
  }

  /** A follower has caught up if neither its leader nor it finds that it lags. */
  lagOf(follower: ReplicaReport, leader: ReplicaReport | undefined): ReplicaReason | undefined {
    return (leader && lagBehind(follower, leader)) ?? ownLag(follower.replica);
  }

  /** How many more nodes may fail, whichever they are, before a shard or a strict leaderless quorum stops. -1 if one has. */
  get margin(): number {
    const needed = maxQuorumOf(this.map.buckets.filter(({ merging }) => merging?.isStrict === true));
    const { refilling } = this;
    const ofQuorums = (needed === 0 ? [] : this.map.shards).map(({ replicas }) => {
      const up = replicas.filter(({ nodeId }) => this.isUp(nodeId));
      const complete = up.filter(({ nodeId }) => !refilling.includes(nodeId));
      return up.length < needed ? -1 : Math.max(0, complete.length - needed);
    });
    return Math.max(-1, lowest([...this.allShards.map(({ margin }) => margin), ...ofQuorums]));
  }

  /** The shards with fewer caught-up voters than the replication factor. */
  get underReplicated(): readonly ShardHealth[] {
    return this.allShards.filter(({ caughtUp, state }) => state === 'lost' || caughtUp < this.map.replication);
  }

  /** The shards that full disks have stopped, or whose margin they reduce. */
  get shortOfSpace(): readonly ShardHealth[] {
    const needed = majorityOf(this.map.replication);
    return this.allShards.filter(
      ({ state, caughtUp, withSpace }) =>
        state === 'noSpace' || (state === 'works' && withSpace.length < Math.min(needed, caughtUp)),
    );
  }

  /** The nodes that fill leaderless replicas which no move or split explains. A node does not report which ones it fills. */
  get refilling(): readonly NodeId[] {
    const changing = this.map.shards.filter((shard) => isMoving(shard) || shard.isSplitting === true);
    const excused = new Set(changing.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
    return this.nodes
      .map(({ id }) => id)
      .filter((id) => !excused.has(id) && this.leaderlessReasonOf(id)?.type === 'incompleteCopies');
  }

  /** The nodes that should run. A drained node may be stopped. */
  get expectedNodes(): readonly NodeId[] {
    return this.map.nodes.filter(({ id, condition }) => condition !== 'drained' || this.isUp(id)).map(({ id }) => id);
  }

  /** Whether all nodes are ready, and every shard has the full margin that the replication factor allows. */
  get isReady(): boolean {
    return (
      this.underReplicated.length === 0 &&
      this.shortOfSpace.length === 0 &&
      this.expectedNodes.every((id) => this.reasonNotReady(id) === undefined)
    );
  }

  /** Judges one node alone. Returns undefined if it is ready. */
  reasonNotReady(id: string): NotReadyReason | undefined {
    if (!this.map.nodes.some((node) => node.id === id)) return { type: 'notInMap' };
    if (!this.isUp(id)) return { type: 'silent' };
    for (const health of this.allShards) {
      const own = health.excluded.find(({ node }) => node === id);
      if (own !== undefined) return own.reason;
      if (isServing(health) || health.state === 'lost' || !health.voterSets.some((set) => hasMember(set, id))) continue;
      if (!this.followsSlowNode(id, health.shard.id)) return { type: 'noLeader', shard: health.shard.id };
    }
    return this.leaderlessReasonOf(id);
  }

  /** Whether the replica has a leader whose report is merely overdue. */
  private followsSlowNode(id: string, shard: ShardId): boolean {
    const leader = this.reportsOf(shard).find((report) => report.id === id)?.replica.leaderNode;
    return leader != null && this.byId.get(leader)?.state === 'silent';
  }

  /** Why the node's leaderless replicas do not count. */
  leaderlessReasonOf(id: string): ReplicaReason | undefined {
    const status = this.byId.get(id)?.status;
    if (status === undefined) return { type: 'silent' };
    const reason = leaderlessReason(status);
    return reason !== undefined && maxQuorumOf(this.map.buckets) > 0 ? reason : undefined;
  }

  /** Returns a shard that would stop if the node stopped now, or undefined if the node may be stopped. */
  reasonToKeep(id: string): Needed | undefined {
    for (const health of this.allShards) {
      const needed = this.majorityNeeding(id, health) ?? spaceNeeding(id, health);
      if (needed !== undefined) return needed;
    }
    return this.quorumNeeding(id);
  }

  private majorityNeeding(id: string, health: ShardHealth): Needed | undefined {
    const { shard, state, voterSets } = health;
    if (state === 'lost') return undefined;
    for (const set of isMoving(shard) ? [...voterSets, this.votersAfterMove(health)] : voterSets) {
      if (!hasMember(set, id) || (set.size === 1 && shard.replicas.length === 1)) continue;
      const remaining = set.caughtUp.filter((node) => node !== id);
      if (isServing(health) && remaining.length >= majorityOf(set.size)) continue;
      // Without a leader, nothing shows how far the other voters lag.
      const unproven = (isServing(health) ? [] : remaining).map(
        (node): Excluded => ({ node, reason: { type: 'noLeader', shard: shard.id } }),
      );
      const others = [...health.excluded, ...set.excluded, ...unproven].filter(({ node }) => node !== id);
      return {
        type: 'majority',
        shard: shard.id,
        others: [...new Map(others.map((each) => [each.node, each])).values()],
      };
    }
    return undefined;
  }

  /** A move may complete just as a node stops. A new replica counts here, because it is promoted only once it has caught up. */
  private votersAfterMove({ shard, excluded: current }: ShardHealth): VoterSet {
    const placed = shard.replicas.map(({ nodeId }) => nodeId);
    const excluded = placed.flatMap((node): readonly Excluded[] =>
      this.isUp(node) ? current.filter((each) => each.node === node) : [{ node, reason: { type: 'silent' } }],
    );
    return {
      size: placed.length,
      caughtUp: placed.filter((id) => !excluded.some(({ node }) => node === id)),
      excluded,
    };
  }

  /** If a quorum needs all replicas, any restart breaks it. All other replicas must then be complete. */
  private quorumNeeding(id: string): Needed | undefined {
    const quorum = maxQuorumOf(this.map.buckets);
    if (quorum === 0) return undefined;
    for (const { id: shard, replicas } of leaderlessShards(this.map)) {
      const rest = replicas.filter(({ nodeId }) => nodeId !== id);
      if (rest.length === replicas.length) continue;
      const others = rest.flatMap(({ nodeId: node }) => {
        const reason = this.leaderlessReasonOf(node);
        return reason === undefined ? [] : [{ node, reason }];
      });
      if (rest.length - others.length < Math.min(quorum, rest.length)) return { type: 'copies', shard, others };
    }
    return undefined;
  }
}
