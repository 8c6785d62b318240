/**
 * Whether one replica counts towards its shard's majority. Pure.
 *
 * Invariant: the difference between two nodes' reports is never enough to call a replica lagging, because under load it
 * mostly measures the time between the reports.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import type { NodeStatus, ShardStatus } from '../wire/index.js';
import type { ReplicaReport } from './reports.js';

/** A follower receives and writes this much within a few seconds. It is the default window of appends in flight. */
export const maxLagBytes = 16 * 1024 * 1024;

/** The lag that counts as normal if its size is unknown. Under load, followers are always some hundred entries behind. */
export const normalLagEntries = 1000;

/** Why a replica does not count. */
export type ReplicaReason =
  | { readonly type: 'silent' | 'logFull' | 'diskFull' | 'diskStalled' }
  | {
      readonly type: 'noLeader' | 'missing' | 'damaged' | 'learner' | 'leaderUnknown' | 'cutOff' | 'snapshot';
      readonly shard: ShardId;
    }
  | { readonly type: 'lacksBytes'; readonly shard: ShardId; readonly bytes: number }
  | { readonly type: 'lacksEntries'; readonly shard: ShardId; readonly entries: number }
  /** A node reports how many of its leaderless replicas are being filled, but not which. */
  | { readonly type: 'incompleteCopies'; readonly copies: number };

export type ExcludedReplica = { readonly node: NodeId; readonly reason: ReplicaReason };

export const isLagReason = ({ type }: ReplicaReason): boolean =>
  type === 'snapshot' || type === 'lacksBytes' || type === 'lacksEntries';

export const isVoting = ({ role }: ShardStatus): boolean => role !== 'damaged' && role !== 'learner';

/** Why the replica is neither a sound leader nor a voter that follows one. */
export function roleExclusionReason({
  shardId: shard,
  role,
  leaderNode,
  damage,
  voters = [],
}: ShardStatus): ReplicaReason | undefined {
  // A damaged leader is about to give up its replica, unless it is the only voter.
  if (role === 'damaged' || (damage !== null && voters.length > 1)) return { type: 'damaged', shard };
  if (role === 'learner') return { type: 'learner', shard };
  if (role === 'leader') return undefined;
  return role === 'follower' && leaderNode !== null ? undefined : { type: 'leaderUnknown', shard };
}

export const selfReportedLagReason = ({
  shardId: shard,
  overdueEntries: entries,
}: ShardStatus): ReplicaReason | undefined =>
  entries === undefined ? undefined : { type: 'lacksEntries', shard, entries };

export function lagReasonFromLeader(follower: ReplicaReport, leader: ReplicaReport): ReplicaReason | undefined {
  const { shardId: shard, replicaId } = follower.replica;
  const { voters = [], outgoingVoters = [] } = leader.replica;
  const voter = [...voters, ...outgoingVoters].find((candidate) => candidate.replicaId === replicaId);
  if (voter?.needsSnapshot === true) return { type: 'snapshot', shard };
  if (voter?.lagBytes === undefined) return estimatedLagReason(follower, leader);
  // A follower that is overdue has shown that it does not make up even a small lag in time.
  const allowedBytes = follower.replica.overdueEntries === undefined ? maxLagBytes : 0;
  return voter.lagBytes > allowedBytes ? { type: 'lacksBytes', shard, bytes: voter.lagBytes } : undefined;
}

/** For a leader that has had no acknowledgement from the follower yet. */
function estimatedLagReason({ id, replica }: ReplicaReport, leader: ReplicaReport): ReplicaReason | undefined {
  const { shardId: shard } = replica;
  const { firstIndex, lastIndex, commitIndex, lagEntries } = leader.replica;
  // The follower has at least what the leader's slowest follower has acknowledged, however old its own report is.
  const storedIndex = Math.max(replica.commitIndex, lastIndex - (lagEntries ?? lastIndex));
  const isSendingSnapshot =
    leader.node.sendingSnapshots?.some(({ shardId, to }) => shardId === shard && to === id) === true;
  if (isSendingSnapshot || Math.max(storedIndex, replica.lastIndex) + 1 < firstIndex)
    return { type: 'snapshot', shard };
  const entries = Math.max(commitIndex - storedIndex, replica.commitIndex - replica.appliedIndex);
  return entries > normalLagEntries ? { type: 'lacksEntries', shard, entries } : undefined;
}

/** It precedes other reasons, because a node with a stalled disk also loses its leaders and falls behind. */
export const stalledDiskReason = ({ diskSpeed }: NodeStatus): ReplicaReason | undefined =>
  diskSpeed.isStalled ? { type: 'diskStalled' } : undefined;

export const logFullReason = ({ wal }: NodeStatus): ReplicaReason | undefined =>
  wal.isFull ? { type: 'logFull' } : undefined;

export function incompleteLeaderlessReason({ counters }: NodeStatus): ReplicaReason | undefined {
  const { leaderlessIncomplete: incompleteReplicas = 0 } = counters;
  return incompleteReplicas > 0 ? { type: 'incompleteCopies', copies: incompleteReplicas } : undefined;
}

/** Why a node is not ready, as far as its own report shows. */
export const selfReportedReasons = (status: NodeStatus): readonly ReplicaReason[] =>
  [
    stalledDiskReason(status),
    ...status.shards
      .filter(({ isInTransit }) => isInTransit !== true)
      .map((replica) => roleExclusionReason(replica) ?? selfReportedLagReason(replica)),
    logFullReason(status),
    incompleteLeaderlessReason(status),
  ].filter((reason) => reason !== undefined);
