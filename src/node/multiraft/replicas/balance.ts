/**
 * Leader balancing. A leader that is not its shard's preferred one transfers leadership once the preferred replica is
 * alive and has caught up. Transfers are spread over several steps, so that a returning node is not flooded. A leader
 * first lets the receivers of its snapshots catch up, because the next leader would start them again.
 */

import { type Logger, type NodeId, noReplica, type ReplicaId } from '../../../base/index.js';
import { leadingNodeOf, successorOf } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { LocalMap } from '../map/local-map.js';

/** The maximum lag of a transfer's target. The transfer itself replicates the remaining entries. */
const nearlyCaughtUpEntries = 64;

/** The share of a node's replicas that one step may transfer, so that balancing takes as long with many shards as with few. */
const sharePerStep = 1 / 16;

/**
 * Tells the replica on node `ownNodeId` where the map wants the leader, and where next. The system shard has its own preferred
 * node, but fails over with the others, because its leader must name the successor.
 */
export function applyLeaderPreferences(
  group: RaftGroup,
  localMap: Pick<LocalMap, 'current' | 'shard'>,
  ownNodeId: NodeId,
): void {
  group.preferredNode = localMap.shard(group.shardId)?.replicas[0]?.nodeId ?? group.preferredNode;
  const [leadingNode, successor] = [leadingNodeOf(localMap.current), successorOf(localMap.current)];
  group.successorNode = leadingNode === ownNodeId ? successor : leadingNode;
  if (successor === undefined) group.raft.setElectionPriority('normal');
  else group.raft.setElectionPriority(ownNodeId === leadingNode || ownNodeId === successor ? 'high' : 'low');
}

/** Puts the candidate on the group's `successorNode` first, so that packed leaders stay together. */
export function successorFirst(
  { successorNode, nodes }: RaftGroup,
  candidates: readonly ReplicaId[],
): readonly ReplicaId[] {
  if (successorNode === undefined) return candidates;
  return candidates.toSorted((a, b) => Number(nodes.get(b) === successorNode) - Number(nodes.get(a) === successorNode));
}

/** A leader accepts no writes while it waits for the target, so the target must be responsive and nearly caught up. */
function canTakeOver({ raft }: RaftGroup, replica: ReplicaId): boolean {
  const progress = raft.progressOf(replica);
  if (progress?.state !== 'replicate' || !raft.isResponsive(replica)) return false;
  return raft.lastIndex - progress.matchIndex <= nearlyCaughtUpEntries;
}

/** Starts the transfers of one step, and none to an unfit node. Returns the affected groups. */
export function balanceLeaders(
  groups: Iterable<RaftGroup> & { readonly size: number },
  nowMs: number,
  logger: Logger,
  isUnfit: (node: NodeId) => boolean = () => false,
): readonly RaftGroup[] {
  const transferredGroups: RaftGroup[] = [];
  for (const group of groups) {
    const { raft } = group;
    if (!raft.isLeader || group.isRepairingFollower) continue;
    const { preferredLeader } = group;
    if (preferredLeader === noReplica || preferredLeader === group.replicaId) continue;
    if (isUnfit(group.preferredNode) || !group.transferBackoff.canAttempt(raft.currentTerm, nowMs)) continue;
    if (!canTakeOver(group, preferredLeader)) continue;
    if (raft.transferLeadership(preferredLeader, nowMs) !== 'started') continue;
    group.transferBackoff.recordAttempt(raft.currentTerm, nowMs);
    logger.debug({ shardId: group.shardId, to: group.preferredNode }, 'transferring leadership to the preferred node');
    transferredGroups.push(group);
    if (transferredGroups.length + 1 > sharePerStep * groups.size) break;
  }
  return transferredGroups;
}

/**
 * Transfers this node's leaderships to fit nodes, preferring the heir and then the node with the fewest leaders.
 * Returns the affected groups. A group without a fit candidate keeps its leader.
 */
export function shedLeaderships(
  groups: Iterable<RaftGroup>,
  nowMs: number,
  isUnfit: (node: NodeId) => boolean,
): readonly RaftGroup[] {
  const allGroups = [...groups];
  const leaderCounts = new Map<NodeId, number>();
  const leaderCountOf = (node: NodeId): number => leaderCounts.get(node) ?? 0;
  for (const { leaderNode } of allGroups)
    if (leaderNode !== undefined) leaderCounts.set(leaderNode, leaderCountOf(leaderNode) + 1);
  return allGroups.filter((group) => {
    const { raft, nodes, transferBackoff, transferTargets } = group;
    if (!raft.isLeader || !transferBackoff.canAttempt(raft.currentTerm, nowMs)) return false;
    // Sending a snapshot may be what slows a disk. The voters would then pass the transfer around without ever finishing it.
    if (group.isRepairingFollower && group.hasInterruptedRepair) return false;
    const fitVoters = raft.configuration.voters.flatMap((replica) => {
      const node = nodes.get(replica);
      const isFit = replica !== group.replicaId && node !== undefined && !isUnfit(node) && canTakeOver(group, replica);
      return isFit ? [{ replica, node }] : [];
    });
    const candidates = fitVoters
      .sort((a, b) => leaderCountOf(a.node) - leaderCountOf(b.node))
      .map(({ replica }) => replica);
    const target = transferTargets.start(raft, successorFirst(group, candidates), nowMs);
    const chosenVoter = fitVoters.find(({ replica }) => replica === target);
    if (chosenVoter === undefined) return false;
    transferBackoff.recordAttempt(raft.currentTerm, nowMs);
    if (group.isRepairingFollower) group.hasInterruptedRepair = true;
    leaderCounts.set(chosenVoter.node, leaderCountOf(chosenVoter.node) + 1);
    return true;
  });
}

/**
 * Transfers every leadership to the heir or the most up-to-date follower, and to an unfit one only if there is no
 * other. Returns the number of transfers started.
 */
export function transferAllLeaderships(
  groups: Iterable<RaftGroup>,
  nowMs: number,
  isUnfit: (node: NodeId) => boolean = () => false,
): number {
  let startedCount = 0;
  for (const group of groups) {
    const { raft } = group;
    if (!raft.isLeader) continue;
    const unfitRank = (replica: ReplicaId): number => {
      const node = group.nodes.get(replica);
      return node !== undefined && isUnfit(node) ? 1 : 0;
    };
    const voters = raft.configuration.voters.filter((id) => id !== group.replicaId);
    const candidates = raft.status.progress
      .filter((peer) => peer.recentlyActive && voters.includes(peer.replicaId))
      .sort((a, b) => unfitRank(a.replicaId) - unfitRank(b.replicaId) || b.matchIndex - a.matchIndex)
      .map(({ replicaId }) => replicaId);
    const readyCandidates = candidates.filter((id) => unfitRank(id) === 0 && canTakeOver(group, id));
    // Only equally good candidates take turns. An earlier timeout is no reason to prefer a follower that is unfit or
    // behind.
    const targets = readyCandidates.length > 0 ? successorFirst(group, readyCandidates) : candidates.slice(0, 1);
    if (group.transferTargets.start(raft, targets, nowMs) !== undefined) startedCount++;
  }
  return startedCount;
}
