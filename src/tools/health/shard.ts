/** Health checks for one shard, from the reports of all its nodes. Pure. */

import { majorityOf, type NodeId, type ReplicaId } from '../../base/index.js';
import { normalLagEntries } from '../../protocol/health/index.js';
import type { FollowerStatus, ShardDetail, ShardStatus } from '../../protocol/wire/index.js';
import type { ReplicaMember, ShardFinding } from './finding.js';
import { leaderAmong, type NodeState } from './survey.js';

export type ShardReplicaReport = {
  readonly nodeId: NodeId;
  readonly state: NodeState;
  readonly isHeardByPeers?: true | undefined;
  /** Undefined if the node does not respond or has no replica of the shard. */
  readonly replica: ShardStatus | undefined;
};

export const replicaMemberOf = (replicaId: ReplicaId, detail: ShardDetail | undefined): ReplicaMember => ({
  replicaId,
  node: detail?.nodes[replicaId],
});

const mayHaveLeaderOutOfReach = (reports: readonly ShardReplicaReport[]): boolean =>
  reports.some(({ isHeardByPeers }) => isHeardByPeers) &&
  reports.filter(({ state, isHeardByPeers }) => state === 'up' || isHeardByPeers).length >= majorityOf(reports.length);

export function checkShardHealth(reports: readonly ShardReplicaReport[]): readonly ShardFinding[] {
  const replicas = reports.flatMap(({ replica }) => (replica === undefined ? [] : [replica]));
  const leader = leaderAmong(replicas);
  const newestReplica = leader ?? [...replicas].sort((a, b) => b.term - a.term)[0];
  return [
    ...checkLeaders(reports),
    ...(leader === undefined && !mayHaveLeaderOutOfReach(reports) ? checkQuorum(reports, newestReplica?.detail) : []),
    ...checkReplicaDifference(leader?.difference),
    ...checkMembership(newestReplica?.detail),
    ...reports.flatMap((report) => checkReplica(report, leader)),
    ...(leader === undefined ? [] : checkFollowers(leader, reports)),
  ];
}

function checkLeaders(reports: readonly ShardReplicaReport[]): readonly ShardFinding[] {
  const leaders = reports
    .flatMap(({ nodeId: node, replica }) => (replica?.role === 'leader' ? [{ node, term: replica.term }] : []))
    .sort((a, b) => a.term - b.term);
  if (leaders.length === 0)
    return [{ type: mayHaveLeaderOutOfReach(reports) ? 'noLeaderInReach' : 'noLeader', severity: 'problem' }];
  if (leaders.length === 1) return [];
  const terms = new Set(leaders.map(({ term }) => term));
  if (terms.size < leaders.length) return [{ type: 'leadersOfOneTerm', severity: 'problem', leaders }];
  return [{ type: 'olderLeaders', severity: 'warning', leaders }];
}

const checkReplicaDifference = (difference: ShardStatus['difference']): readonly ShardFinding[] =>
  difference === undefined ? [] : [{ type: 'replicasDiffer', severity: 'problem', ...difference }];

function checkQuorum(reports: readonly ShardReplicaReport[], detail: ShardDetail | undefined): readonly ShardFinding[] {
  if (detail === undefined) return [];
  const present = new Set(
    reports.flatMap(({ replica }) => (replica === undefined || replica.role === 'damaged' ? [] : [replica.replicaId])),
  );
  const votersWithoutQuorum = [detail.voters, detail.outgoing].find(
    (voterSet) => voterSet.length > 0 && 2 * voterSet.filter((id) => present.has(id)).length <= voterSet.length,
  );
  if (votersWithoutQuorum === undefined) return [];
  const presentCount = votersWithoutQuorum.filter((id) => present.has(id)).length;
  return [{ type: 'noMajority', severity: 'problem', present: presentCount, voters: votersWithoutQuorum.length }];
}

function checkMembership(detail: ShardDetail | undefined): readonly ShardFinding[] {
  if (detail === undefined) return [];
  const { voters, outgoing, learners, transferringTo } = detail;
  const members = (ids: readonly ReplicaId[]): readonly ReplicaMember[] => ids.map((id) => replicaMemberOf(id, detail));
  const findings: ShardFinding[] = [];
  if (outgoing.length > 0) {
    const coming = members(voters.filter((id) => !outgoing.includes(id)));
    const going = members(outgoing.filter((id) => !voters.includes(id)));
    findings.push({ type: 'joint', severity: 'notice', coming, going });
  }
  for (const member of members(learners)) findings.push({ type: 'learner', severity: 'notice', member });
  if (transferringTo !== 0)
    findings.push({ type: 'handOver', severity: 'notice', to: replicaMemberOf(transferringTo, detail) });
  return findings;
}

function checkReplica(
  { nodeId: node, state, replica, isHeardByPeers }: ShardReplicaReport,
  leader: ShardStatus | undefined,
): readonly ShardFinding[] {
  if (isHeardByPeers) return [{ type: 'nodeOutOfReach', severity: 'warning', node }];
  if (state === 'down') return [{ type: 'nodeDown', severity: 'warning', node }];
  if (state === 'silent') return [{ type: 'nodeSilent', severity: 'warning', node }];
  if (replica === undefined) return [{ type: 'noReplica', severity: 'warning', node }];
  const { role, damage, term, leaderNode, commitIndex, appliedIndex } = replica;
  if (role === 'damaged') return [{ type: 'replicaDamaged', severity: 'warning', node, damage }];
  const findings: ShardFinding[] = [];
  if (damage !== null) findings.push({ type: 'stateDamaged', severity: 'problem', node, damage });
  const entries = commitIndex - appliedIndex;
  if (entries > normalLagEntries) findings.push({ type: 'applyingLate', severity: 'warning', node, entries });
  if (leader === undefined || role === 'leader') return findings;
  if (term > leader.term) findings.push({ type: 'election', severity: 'notice', node, term, leaderTerm: leader.term });
  else if (leaderNode === null) findings.push({ type: 'leaderUnknown', severity: 'warning', node });
  return findings;
}

function checkFollowers(
  { detail, lastIndex, isQuiet }: ShardStatus,
  reports: readonly ShardReplicaReport[],
): readonly ShardFinding[] {
  const unreachableNodes = reports.filter(({ state }) => state !== 'up').map(({ nodeId }) => nodeId);
  const checkFollower = ({ replicaId, state, matchIndex, isActive }: FollowerStatus): readonly ShardFinding[] => {
    const member = replicaMemberOf(replicaId, detail);
    if (state === 'snapshot') return [{ type: 'sentSnapshot', severity: 'notice', member }];
    const entries = lastIndex - matchIndex > normalLagEntries ? lastIndex - matchIndex : 0;
    const isUnreachable = member.node !== undefined && unreachableNodes.includes(member.node);
    if (!isActive && isQuiet !== true && !isUnreachable) {
      return [{ type: 'followerDeaf', severity: 'warning', member, entries }];
    }
    return entries === 0 ? [] : [{ type: 'followerBehind', severity: 'warning', member, entries }];
  };
  return (detail?.followers ?? []).flatMap(checkFollower);
}
