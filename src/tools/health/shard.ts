/** Health checks for one shard, from the reports of all its nodes. Pure. */

import type { NodeId, ReplicaId } from '../../base/index.js';
import { usualLagEntries } from '../../protocol/health/index.js';
import type { FollowerStatus, ShardDetail, ShardStatus } from '../../protocol/wire/index.js';
import type { Member, ShardFinding } from './finding.js';
import { leaderAmong, type NodeState } from './survey.js';

export type SeenReplica = {
  readonly nodeId: NodeId;
  readonly state: NodeState;
  /** Undefined if the node does not respond or has no replica of the shard. */
  readonly replica: ShardStatus | undefined;
};

export const memberOf = (replicaId: ReplicaId, detail: ShardDetail | undefined): Member => ({
  replicaId,
  node: detail?.nodes[replicaId],
});

export function judgeShard(seen: readonly SeenReplica[]): readonly ShardFinding[] {
  const found = seen.flatMap(({ replica }) => (replica === undefined ? [] : [replica]));
  const leader = leaderAmong(found);
  const newest = leader ?? [...found].sort((a, b) => b.term - a.term)[0];
  return [
    ...judgeLeaders(seen),
    ...(leader === undefined ? judgeQuorum(seen, newest?.detail) : []),
    ...judgeDifference(leader?.difference),
    ...judgeMembership(newest?.detail),
    ...seen.flatMap((each) => judgeReplica(each, leader)),
    ...(leader === undefined ? [] : judgeFollowers(leader, seen)),
  ];
}

function judgeLeaders(seen: readonly SeenReplica[]): readonly ShardFinding[] {
  const leaders = seen
    .flatMap(({ nodeId: node, replica }) => (replica?.role === 'leader' ? [{ node, term: replica.term }] : []))
    .sort((a, b) => a.term - b.term);
  if (leaders.length === 0) return [{ type: 'noLeader', severity: 'problem' }];
  if (leaders.length === 1) return [];
  const terms = new Set(leaders.map(({ term }) => term));
  if (terms.size < leaders.length) return [{ type: 'leadersOfOneTerm', severity: 'problem', leaders }];
  return [{ type: 'olderLeaders', severity: 'warning', leaders }];
}

const judgeDifference = (difference: ShardStatus['difference']): readonly ShardFinding[] =>
  difference === undefined ? [] : [{ type: 'replicasDiffer', severity: 'problem', ...difference }];

function judgeQuorum(seen: readonly SeenReplica[], detail: ShardDetail | undefined): readonly ShardFinding[] {
  if (detail === undefined) return [];
  const present = new Set(
    seen.flatMap(({ replica }) => (replica === undefined || replica.role === 'damaged' ? [] : [replica.replicaId])),
  );
  const lacking = [detail.voters, detail.outgoing].find(
    (half) => half.length > 0 && 2 * half.filter((id) => present.has(id)).length <= half.length,
  );
  if (lacking === undefined) return [];
  const there = lacking.filter((id) => present.has(id)).length;
  return [{ type: 'noMajority', severity: 'problem', present: there, voters: lacking.length }];
}

function judgeMembership(detail: ShardDetail | undefined): readonly ShardFinding[] {
  if (detail === undefined) return [];
  const { voters, outgoing, learners, transferringTo } = detail;
  const members = (ids: readonly ReplicaId[]): readonly Member[] => ids.map((id) => memberOf(id, detail));
  const found: ShardFinding[] = [];
  if (outgoing.length > 0) {
    const coming = members(voters.filter((id) => !outgoing.includes(id)));
    const going = members(outgoing.filter((id) => !voters.includes(id)));
    found.push({ type: 'joint', severity: 'notice', coming, going });
  }
  for (const member of members(learners)) found.push({ type: 'learner', severity: 'notice', member });
  if (transferringTo !== 0) found.push({ type: 'handOver', severity: 'notice', to: memberOf(transferringTo, detail) });
  return found;
}

function judgeReplica(
  { nodeId: node, state, replica }: SeenReplica,
  leader: ShardStatus | undefined,
): readonly ShardFinding[] {
  if (state === 'down') return [{ type: 'nodeDown', severity: 'warning', node }];
  if (state === 'silent') return [{ type: 'nodeSilent', severity: 'warning', node }];
  if (replica === undefined) return [{ type: 'noReplica', severity: 'warning', node }];
  const { role, damage, term, leaderNode, commitIndex, appliedIndex } = replica;
  if (role === 'damaged') return [{ type: 'replicaDamaged', severity: 'warning', node, damage }];
  const found: ShardFinding[] = [];
  if (damage !== null) found.push({ type: 'stateDamaged', severity: 'problem', node, damage });
  const entries = commitIndex - appliedIndex;
  if (entries > usualLagEntries) found.push({ type: 'applyingLate', severity: 'warning', node, entries });
  if (leader === undefined || role === 'leader') return found;
  if (term > leader.term) found.push({ type: 'election', severity: 'notice', node, term, leaderTerm: leader.term });
  else if (leaderNode === null) found.push({ type: 'leaderUnknown', severity: 'warning', node });
  return found;
}

function judgeFollowers(
  { detail, lastIndex, isQuiet }: ShardStatus,
  seen: readonly SeenReplica[],
): readonly ShardFinding[] {
  const away = seen.filter(({ state }) => state !== 'up').map(({ nodeId }) => nodeId);
  const judge = ({ replicaId, state, matchIndex, isActive }: FollowerStatus): readonly ShardFinding[] => {
    const member = memberOf(replicaId, detail);
    if (state === 'snapshot') return [{ type: 'sentSnapshot', severity: 'notice', member }];
    const entries = lastIndex - matchIndex > usualLagEntries ? lastIndex - matchIndex : 0;
    const isAway = member.node !== undefined && away.includes(member.node);
    if (!isActive && isQuiet !== true && !isAway) {
      return [{ type: 'followerDeaf', severity: 'warning', member, entries }];
    }
    return entries === 0 ? [] : [{ type: 'followerBehind', severity: 'warning', member, entries }];
  };
  return (detail?.followers ?? []).flatMap(judge);
}
