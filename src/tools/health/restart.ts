/**
 * Whether a node may be stopped, and whether it is back. Pure.
 *
 * Invariants of a rolling restart: 1. a node is stopped only while, without it, every shard it holds keeps a majority of
 * replicas that follow their leader closely; 2. a node counts as back only when all its own replicas do; 3. the same
 * holds of leaderless copies: those count that are complete, and as many are needed as writes and reads ask for.
 */
import { highest, type NodeId, type ShardId } from '../../base/index.js';
import {
  type ClusterMap,
  type ClusterView,
  foundingShards,
  type Liveness,
  type MapShard,
  type ShardStatus,
} from '../../protocol/wire/index.js';
import { waitingCopiesOf } from './copies.js';
import { usualLagEntries } from './finding.js';
import { leaderAmong, replicaOf, type SurveyedNode } from './survey.js';

export type Situation = {
  readonly map: ClusterMap;
  readonly view: ClusterView;
  readonly nodes: readonly SurveyedNode[];
};

/** What keeps a replica from taking part fully. */
export type ReplicaLack =
  | { readonly type: 'noLeader' | 'untold' | 'damaged' | 'learner' | 'leaderUnknown'; readonly shard: ShardId }
  | { readonly type: 'behind'; readonly shard: ShardId; readonly entries: number }
  | CopyLack;

/** Why a node's leaderless copies do not count. Nodes tell how many are being filled, not which. */
type CopyLack = { readonly type: 'silentCopies' } | { readonly type: 'incompleteCopies'; readonly copies: number };

/** Why a node does not count as back yet. */
export type NotBack =
  | { readonly type: 'silent' | 'notInMap' }
  | { readonly type: 'notAlive'; readonly liveness: Liveness }
  | ReplicaLack;

/** A shard that would have no majority without the node, or too few leaderless copies; and why the others do not do. */
export type Needed = {
  readonly type: 'majority' | 'copies';
  readonly shard: ShardId;
  readonly others: readonly { readonly node: NodeId; readonly lack: ReplicaLack }[];
};

/** Shards with a replica on the node. The system shard only where nodes tell of it. */
function shardsOn(id: string, { map, nodes }: Situation): readonly MapShard[] {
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

/** Of the node's replica of a shard; undefined: it takes part fully. */
function lackOf(id: string, shard: ShardId, situation: Situation): ReplicaLack | undefined {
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

/** Why the node does not count as back yet; undefined: it does. */
export function missingOf(id: string, situation: Situation): NotBack | undefined {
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

/** Replicas that writes and reads of leaderless buckets ask for, at most; 0: there are no such buckets. */
const copiesAsked = ({ buckets }: ClusterMap): number =>
  highest(
    buckets.flatMap(({ merging, isRemoved }) =>
      merging === undefined || isRemoved ? [] : [merging.writeQuorum, merging.readQuorum],
    ),
    0,
  );

function copyLackOf(id: string, { map, nodes }: Situation): CopyLack | undefined {
  if (copiesAsked(map) === 0) return undefined;
  const status = nodes.find((node) => node.id === id)?.status;
  if (status === undefined) return { type: 'silentCopies' };
  const { incomplete } = waitingCopiesOf(status);
  return incomplete > 0 ? { type: 'incompleteCopies', copies: incomplete } : undefined;
}

/** Which shard stopping the node now would take away; undefined: none. A shard of one replica always goes. */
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

/** Where a bucket asks for all replicas, any restart leaves it one short: then all the others have to be complete. */
function copiesNeeding(id: string, situation: Situation): Needed | undefined {
  const asked = copiesAsked(situation.map);
  if (asked === 0) return undefined;
  for (const { id: shard, replicas } of foundingShards(situation.map)) {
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
