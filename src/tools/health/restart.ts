/**
 * Safety checks for a rolling restart or rolling upgrade: whether a node may be stopped, and whether it is back. Pure.
 *
 * Invariants:
 * 1. A node is stopped only if, without it, each of its shards keeps a majority of caught-up replicas.
 * 2. A node counts as back only when all its own replicas have caught up.
 * 3. The same holds for leaderless replicas: only complete ones count, and enough must remain for the write and read
 *    quorums.
 */
import { highest, type NodeId, type ShardId } from '../../base/index.js';
import {
  type ClusterMap,
  type ClusterView,
  type Liveness,
  leaderlessShards,
  type MapShard,
  type ShardStatus,
} from '../../protocol/wire/index.js';
import { usualLagEntries } from './finding.js';
import { waitingCopiesOf } from './leaderless-replicas.js';
import { leaderAmong, replicaOf, type SurveyedNode } from './survey.js';

export type Situation = {
  readonly map: ClusterMap;
  readonly view: ClusterView;
  readonly nodes: readonly SurveyedNode[];
};

/** Why a replica does not count as caught up. */
export type ReplicaLagReason =
  | { readonly type: 'noLeader' | 'untold' | 'damaged' | 'learner' | 'leaderUnknown'; readonly shard: ShardId }
  | { readonly type: 'behind'; readonly shard: ShardId; readonly entries: number }
  | LeaderlessLagReason;

/** Why a node's leaderless replicas do not count. A node reports how many are being filled, but not which. */
type LeaderlessLagReason =
  | { readonly type: 'silentCopies' }
  | { readonly type: 'incompleteCopies'; readonly copies: number };

/** Why a node does not count as back yet. */
export type NotReadyReason =
  | { readonly type: 'silent' | 'notInMap' }
  | { readonly type: 'notAlive'; readonly liveness: Liveness }
  | ReplicaLagReason;

/**
 * A shard that would lose its majority or its leaderless quorum without the node. `others` says why its other replicas
 * do not count.
 */
export type Needed = {
  readonly type: 'majority' | 'copies';
  readonly shard: ShardId;
  readonly others: readonly { readonly node: NodeId; readonly lack: ReplicaLagReason }[];
};

/** Returns the shards with a replica on the node. The system shard is included only if some node reports it. */
function shardsOn(id: string, { map, nodes }: Omit<Situation, 'view'>): readonly MapShard[] {
  const isTold = nodes.some((node) => replicaOf(node, map.system.id) !== undefined);
  return [...(isTold ? [map.system] : []), ...map.shards].filter(({ replicas }) =>
    replicas.some(({ nodeId }) => nodeId === id),
  );
}

const leaderOf = (shard: ShardId, { nodes }: Situation): ShardStatus | undefined =>
  leaderAmong(
    nodes.flatMap((node) => {
      const replica = replicaOf(node, shard);
      return replica === undefined ? [] : [replica];
    }),
  );

/** Returns why the node's replica of a shard does not count as caught up, or undefined if it does. */
function lackOf(id: string, shard: ShardId, situation: Situation): ReplicaLagReason | undefined {
  const leader = leaderOf(shard, situation);
  if (leader === undefined) return { type: 'noLeader', shard };
  const node = situation.nodes.find((each) => each.id === id);
  const replica = node && replicaOf(node, shard);
  if (replica === undefined) return { type: 'untold', shard };
  const { role, leaderNode, appliedIndex } = replica;
  if (role === 'damaged' || role === 'learner') return { type: role, shard };
  if (role === 'leader') return undefined;
  if (role !== 'follower' || leaderNode === null) return { type: 'leaderUnknown', shard };
  const entries = leader.commitIndex - appliedIndex;
  return entries > usualLagEntries ? { type: 'behind', shard, entries } : undefined;
}

/** Returns why the node does not count as back yet, or undefined if it is back. */
export function missingOf(id: string, situation: Situation): NotReadyReason | undefined {
  const { view, nodes } = situation;
  if (nodes.find((node) => node.id === id)?.state !== 'up') return { type: 'silent' };
  const found = view.nodes.find((node) => node.id === id);
  if (found === undefined) return { type: 'notInMap' };
  if (found.liveness !== 'alive') return { type: 'notAlive', liveness: found.liveness };
  const coming = new Set(view.moves.filter(({ to }) => to.some((node) => node === id)).map(({ shardId }) => shardId));
  for (const shard of shardsOn(id, situation)) {
    if (coming.has(shard.id)) continue;
    const lack = lackOf(id, shard.id, situation);
    if (lack !== undefined) return lack;
  }
  return copyLackOf(id, situation);
}

/** Whether every shard is led by its preferred node, as far as that node runs. Until then leaders are being transferred. */
export function areLeadersBalanced(situation: Omit<Situation, 'view'>): boolean {
  return situation.nodes.every(
    (node) =>
      node.state !== 'up' ||
      shardsOn(node.id, situation).every(
        ({ id, replicas }) => replicas[0]?.nodeId !== node.id || replicaOf(node, id)?.role === 'leader',
      ),
  );
}

/** The largest write or read quorum of any leaderless bucket, or 0 if there is no such bucket. */
const copiesAsked = ({ buckets }: ClusterMap): number =>
  highest(
    buckets.flatMap(({ merging, isRemoved }) =>
      merging === undefined || isRemoved ? [] : [merging.writeQuorum, merging.readQuorum],
    ),
    0,
  );

function copyLackOf(id: string, { map, nodes }: Situation): LeaderlessLagReason | undefined {
  if (copiesAsked(map) === 0) return undefined;
  const status = nodes.find((node) => node.id === id)?.status;
  if (status === undefined) return { type: 'silentCopies' };
  const { incomplete } = waitingCopiesOf(status);
  return incomplete > 0 ? { type: 'incompleteCopies', copies: incomplete } : undefined;
}

/**
 * Returns a shard that would become unavailable if the node stopped now, or undefined. A shard with a single replica is
 * ignored, since any restart interrupts it.
 */
export function reasonToKeep(id: string, situation: Situation): Needed | undefined {
  for (const { id: shard, replicas } of shardsOn(id, situation)) {
    const others = replicas.filter(({ nodeId }) => nodeId !== id);
    if (others.length === 0) continue;
    const lacking = others.flatMap(({ nodeId: node }) => {
      const lack = lackOf(node, shard, situation);
      return lack === undefined ? [] : [{ node, lack }];
    });
    const sound = others.length - lacking.length;
    if (2 * sound <= replicas.length) return { type: 'majority', shard, others: lacking };
  }
  return copiesNeeding(id, situation);
}

/**
 * Returns a shard whose leaderless quorums need the node, or undefined. If a quorum needs all replicas, any restart
 * breaks it; the check then requires all other replicas to be complete.
 */
function copiesNeeding(id: string, situation: Situation): Needed | undefined {
  const asked = copiesAsked(situation.map);
  if (asked === 0) return undefined;
  for (const { id: shard, replicas } of leaderlessShards(situation.map)) {
    const others = replicas.filter(({ nodeId }) => nodeId !== id);
    if (others.length === replicas.length) continue;
    const lacking = others.flatMap(({ nodeId: node }) => {
      const lack = copyLackOf(node, situation);
      return lack === undefined ? [] : [{ node, lack }];
    });
    if (others.length - lacking.length < Math.min(asked, others.length))
      return { type: 'copies', shard, others: lacking };
  }
  return undefined;
}
