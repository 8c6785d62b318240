/**
 * The nodes that count towards the quorums of a shard's leaderless keys (docs/internals/leaderless.md, "Moves"). From
 * the start of a move until the new replicas have the data, a quorum is joint: it must hold among the replicas and among
 * the former replicas, as in Raft's joint consensus (thesis §4.3). Pure.
 */
import { highest, majorityOf, type NodeId } from '../../../base/index.js';
import type { ClusterMap, MapShard } from './cluster-map.js';

type NodeTest = (node: NodeId) => boolean;

/** The epoch of the last move of leaderless replicas in this map, or 0. Coordinators are fenced by it. */
export const lastMovedEpochOf = ({ shards }: Pick<ClusterMap, 'shards'>): number =>
  highest(
    shards.map(({ movedEpoch = 0 }) => movedEpoch),
    0,
  );

function countWhere(nodes: readonly NodeId[], test: NodeTest): number {
  let count = 0;
  for (const node of nodes) if (test(node)) count++;
  return count;
}

export class LeaderlessPlacement {
  readonly replicas: readonly NodeId[];
  /** The former replicas that are still in the cluster. Empty unless the quorums are joint. */
  readonly formerReplicas: readonly NodeId[];
  /** The replicas and the former replicas. */
  readonly holders: readonly NodeId[];
  /** The size of the larger of the two sets: the N in W + R > N. */
  readonly size: number;
  /** A majority of the former replicas, or all that are left if nodes were removed. */
  readonly formerMajority: number;

  constructor(
    { replicas, formerReplicas = [] }: Pick<MapShard, 'replicas' | 'formerReplicas'>,
    private readonly nodes: ClusterMap['nodes'],
    private readonly isUnreachable: NodeTest = () => false,
  ) {
    this.replicas = replicas.map(({ nodeId }) => nodeId);
    this.formerReplicas = formerReplicas.filter((node) => nodes.some(({ id }) => id === node));
    this.holders = [...new Set([...this.replicas, ...this.formerReplicas])];
    this.size = Math.max(replicas.length, formerReplicas.length);
    this.formerMajority = Math.min(majorityOf(formerReplicas.length), this.formerReplicas.length);
  }

  get isJoint(): boolean {
    return this.formerReplicas.length > 0;
  }

  /** Whether the node is down, or is being drained and does not respond. */
  isLost(node: NodeId): boolean {
    const condition = this.conditionOf(node);
    return condition === 'down' || (condition !== 'up' && this.isUnreachable(node));
  }

  private conditionOf(node: NodeId) {
    return this.nodes.find(({ id }) => id === node)?.condition;
  }

  /**
   * The largest quorum that the nodes which pass `counts` make. The former replicas make any quorum if a majority of
   * them counts, and all that are not lost: otherwise a quorum of all replicas would wait for a node that is being replaced.
   */
  quorumMadeBy(counts: NodeTest, countsAsFormer = counts, isLost: NodeTest = (node) => this.isLost(node)): number {
    const replicaCount = countWhere(this.replicas, counts);
    const formerCount = countWhere(this.formerReplicas, countsAsFormer);
    const areAllCounted =
      formerCount >= this.formerMajority && this.formerReplicas.every((node) => countsAsFormer(node) || isLost(node));
    return areAllCounted ? replicaCount : Math.min(replicaCount, formerCount);
  }

  /**
   * The largest read quorum that these responses make. While the quorums are joint, the former replicas have every
   * write of this placement. The replicas then need not be complete: they only add the writes of a later placement.
   * A read does without a former replica only if that is down, because one that is merely slow may have a write alone.
   */
  readQuorumMadeBy(hasResponded: NodeTest, isComplete: NodeTest): number {
    return this.quorumMadeBy(
      this.isJoint ? hasResponded : isComplete,
      isComplete,
      (node) => this.conditionOf(node) === 'down',
    );
  }
}
