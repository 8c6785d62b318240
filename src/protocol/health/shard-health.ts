/** The state and the margin of one shard, from the reports of its replicas. Pure. */
import { lowest, majorityOf, type NodeId, type ReplicaId } from '../../base/index.js';
import { isMoving, type MapShard } from '../wire/index.js';
import {
  type ExcludedReplica,
  isVoting,
  logFullReason,
  type ReplicaReason,
  roleExclusionReason,
  stalledDiskReason,
} from './replica-health.js';
import { isDiskFull, type ReplicaReport } from './reports.js';

/** A set of voters of which the shard needs a majority. A joint configuration has two. */
export type VoterSet = {
  readonly size: number;
  readonly caughtUp: readonly NodeId[];
  readonly excluded: readonly ExcludedReplica[];
};

export type ShardHealth = {
  readonly shard: MapShard;
  /**
   * `noSpace`: reads work, and writes are refused. `catchingUp`: writes wait for a voter that lacks the log. `noLeader`: a
   * majority of the voters responds, but none of them leads. `lost`: a forced recovery found no replica.
   */
  readonly state: 'works' | 'noSpace' | 'catchingUp' | 'noLeader' | 'noMajority' | 'lost';
  /** Null also if a replica claims to lead without a majority, as a quiescent one does. */
  readonly leader: NodeId | null;
  /** How many more voters may stop before the shard stops. -1 if it has stopped. */
  readonly margin: number;
  /** The number of voters that count. */
  readonly caughtUp: number;
  readonly voterSets: readonly VoterSet[];
  /** The caught-up voters whose disk is not full. Writes need one of them as the leader. */
  readonly withSpace: readonly NodeId[];
  /** The nodes whose replica should count and does not. A replica that a move is still filling is not among them. */
  readonly excluded: readonly ExcludedReplica[];
  /** Whether a voter responds, from which stale values can be read. */
  readonly hasVoter: boolean;
};

export type ShardHealthInput = {
  readonly shard: MapShard;
  readonly reports: readonly ReplicaReport[];
  readonly isUp: (node: NodeId) => boolean;
  readonly lagReasonOf: (follower: ReplicaReport, leader: ReplicaReport | undefined) => ReplicaReason | undefined;
};

type VoterMember = { readonly node: NodeId; readonly replicaId?: ReplicaId };
type Membership = { readonly size: number; readonly members: readonly VoterMember[] };

export const isServing = ({ leader }: ShardHealth): boolean => leader !== null;

/** The leader's Raft configuration, or else that of the longest log. If no replica reports one, the map stands in. */
function membershipsOf(
  { shard, reports, isUp }: ShardHealthInput,
  leader: ReplicaReport | undefined,
): readonly Membership[] {
  const [longestLogReport] = reports
    .filter(({ replica }) => replica.voters !== undefined)
    .sort((a, b) => b.replica.lastIndex - a.replica.lastIndex);
  const { voters, outgoingVoters } = (leader ?? longestLogReport)?.replica ?? {};
  if (voters !== undefined) {
    const voterLists = outgoingVoters === undefined ? [voters] : [voters, outgoingVoters];
    return voterLists.map((members) => ({ size: members.length, members }));
  }
  // During a move, the map lists the new replica before it votes, and the old one after it has stopped voting.
  const replicaOn = (node: NodeId) => reports.find(({ id }) => id === node)?.replica;
  const isIncoming = (node: NodeId): boolean =>
    isMoving(shard) && isUp(node) && (replicaOn(node)?.role ?? 'learner') === 'learner';
  const assignedNodes = shard.replicas.map(({ nodeId }) => nodeId).filter((node) => !isIncoming(node));
  const votingNodes = reports.filter(({ replica }) => isVoting(replica)).map(({ id }) => id);
  const nodes = [...assignedNodes, ...shard.leaving.filter((node) => votingNodes.includes(node))];
  const size = Math.max(
    nodes.filter((node) => votingNodes.includes(node)).length,
    shard.replicas.length - (shard.adding ?? 0),
  );
  return [{ size, members: nodes.map((node) => ({ node })) }];
}

const isCutOff = ({ id }: ReplicaReport, leader: ReplicaReport | undefined): boolean =>
  leader?.node.peers.some(({ nodeId, isSilent }) => nodeId === id && isSilent) === true;

/** A node that is rebuilding its replica reports the new one, while the configuration still lists the old one. */
const reportOf = ({ reports }: ShardHealthInput, { node, replicaId }: VoterMember): ReplicaReport | undefined =>
  reports.find(({ id, replica }) => id === node && (replicaId ?? replica.replicaId) === replica.replicaId);

function exclusionReason(
  input: ShardHealthInput,
  member: VoterMember,
  leader: ReplicaReport | undefined,
): ReplicaReason | undefined {
  const shard = input.shard.id;
  if (!input.isUp(member.node)) return { type: 'silent' };
  const report = reportOf(input, member);
  if (report === undefined) {
    const nodeReport = reportOf(input, { node: member.node });
    if (nodeReport === undefined) return { type: 'missing', shard };
    return { type: nodeReport.replica.role === 'damaged' ? 'damaged' : 'learner', shard };
  }
  const stall = stalledDiskReason(report.node);
  if (stall !== undefined) return stall;
  if (report === leader) return roleExclusionReason(report.replica) ?? logFullReason(report.node);
  // A replica calls itself a learner until it votes in both halves of a joint configuration. The leader's word counts.
  const isPromoted = member.replicaId !== undefined && report.replica.role === 'learner' && report.replica.term > 0;
  const roleProblem = roleExclusionReason(isPromoted ? { ...report.replica, role: 'follower' } : report.replica);
  if (roleProblem !== undefined && roleProblem.type !== 'leaderUnknown') return roleProblem;
  if (isCutOff(report, leader)) return { type: 'cutOff', shard };
  const isInOtherTerm = leader !== undefined && report.replica.term !== leader.replica.term;
  return (
    logFullReason(report.node) ??
    input.lagReasonOf(report, leader) ??
    (isInOtherTerm ? { type: 'leaderUnknown', shard } : roleProblem)
  );
}

function stateOf(
  input: ShardHealthInput,
  memberships: readonly Membership[],
  leader: ReplicaReport | undefined,
): ShardHealth['state'] {
  const voterReportsOf = (member: VoterMember): readonly ReplicaReport[] => {
    const report = reportOf(input, member);
    if (report === undefined || report.replica.role === 'damaged') return [];
    return isVoting(report.replica) || (member.replicaId !== undefined && report.replica.term > 0) ? [report] : [];
  };
  const hasMajority = (predicate: (voter: ReplicaReport) => boolean): boolean =>
    memberships.every(
      ({ size, members }) => members.flatMap(voterReportsOf).filter(predicate).length >= majorityOf(size),
    );
  const isReachable = (voter: ReplicaReport): boolean =>
    !isCutOff(voter, leader) && stalledDiskReason(voter.node) === undefined;
  const canAppend = (voter: ReplicaReport): boolean => isReachable(voter) && !voter.node.wal.isFull;
  // A voter that is only late in applying its log still acknowledges entries.
  const hasLeadersLog = (voter: ReplicaReport): boolean =>
    voter === leader || (input.lagReasonOf(voter, leader)?.type ?? 'lacksEntries') === 'lacksEntries';
  if (input.shard.isLost === true) return 'lost';
  if (!hasMajority(() => true)) return 'noMajority';
  if (leader === undefined || !hasMajority(isReachable)) return 'noLeader';
  const reachableVoters = memberships.flatMap(({ members }) => members.flatMap(voterReportsOf)).filter(isReachable);
  if (!hasMajority(canAppend) || reachableVoters.every(({ node }) => isDiskFull(node))) return 'noSpace';
  return hasMajority((voter) => canAppend(voter) && hasLeadersLog(voter)) ? 'works' : 'catchingUp';
}

export function shardHealth(input: ShardHealthInput): ShardHealth {
  const { shard, reports } = input;
  const [leader] = reports
    .filter(({ replica }) => replica.role === 'leader')
    .sort((a, b) => b.replica.term - a.replica.term);
  const memberships = membershipsOf(input, leader);
  const voterSets = memberships.map(({ size, members }): VoterSet => {
    const evaluatedMembers = members.map((member) => ({
      node: member.node,
      reason: exclusionReason(input, member, leader),
    }));
    return {
      size,
      caughtUp: evaluatedMembers.filter(({ reason }) => reason === undefined).map(({ node }) => node),
      excluded: evaluatedMembers.filter((member): member is ExcludedReplica => member.reason !== undefined),
    };
  });
  const isMember = (id: NodeId): boolean => memberships.some(({ members }) => members.some(({ node }) => node === id));
  const unpromotedReplicas = (isMoving(shard) ? [] : shard.replicas)
    .filter(({ nodeId }) => !isMember(nodeId))
    .map(({ nodeId: node }): ExcludedReplica => {
      return { node, reason: exclusionReason(input, { node }, leader) ?? { type: 'learner', shard: shard.id } };
    });
  const excluded = [...voterSets.flatMap((voterSet) => voterSet.excluded), ...unpromotedReplicas];
  const state = stateOf(input, memberships, leader);
  const hasLeader = state === 'works' || state === 'noSpace' || state === 'catchingUp';
  const spareVoters = lowest(voterSets.map(({ size, caughtUp }) => caughtUp.length - majorityOf(size)));
  const withSpace = reports
    .filter(({ id, node }) => !isDiskFull(node) && voterSets.some(({ caughtUp }) => caughtUp.includes(id)))
    .map(({ id }) => id);
  return {
    shard,
    state,
    leader: hasLeader ? (leader?.id ?? null) : null,
    margin: state === 'works' ? Math.max(0, Math.min(spareVoters, withSpace.length - 1)) : -1,
    caughtUp: lowest(voterSets.map(({ caughtUp }) => caughtUp.length)),
    voterSets,
    withSpace,
    // No node is to blame for a lost shard.
    excluded: state === 'lost' ? [] : [...new Map(excluded.map((member) => [member.node, member])).values()],
    hasVoter: state !== 'lost' && reports.some(({ replica }) => isVoting(replica)),
  };
}
