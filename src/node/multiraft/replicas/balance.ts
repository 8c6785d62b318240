/**
 * Leader balancing. A leader that is not its shard's preferred one transfers leadership once the preferred replica is
 * alive and has caught up. Transfers are spread over several steps, so that a returning node is not flooded. A leader
 * first lets the receivers of its snapshots catch up, because the next leader would start them again.
 */

import { type Logger, type NodeId, noReplica, type ReplicaId } from '../../../base/index.js';
import { leadingNodeOf, successorOf } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import { isReadyToLead, rankTransferTargets } from '../groups/transfer-targets.js';
import type { LocalMap } from '../map/local-map.js';

/** The share of a node's replicas that one step may transfer, so that balancing takes as long with many shards as with few. */
const maxTransferSharePerStep = 1 / 16;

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
    if (!isReadyToLead(raft, preferredLeader, 'caughtUp')) continue;
    if (raft.transferLeadership(preferredLeader, nowMs) !== 'started') continue;
    group.transferBackoff.recordAttempt(raft.currentTerm, nowMs);
    logger.debug({ shardId: group.shardId, to: group.preferredNode }, 'transferring leadership to the preferred node');
    transferredGroups.push(group);
    if (transferredGroups.length + 1 > maxTransferSharePerStep * groups.size) break;
  }
  return transferredGroups;
}

/**
 * Transfers this node's leaderships to fit nodes, preferring the successor node and then the node with the fewest leaders.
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
    const nodeOf = (id: ReplicaId): NodeId => nodes.get(id) as NodeId;
    const fitVoters = raft.configuration.voters.filter((id) => nodes.has(id) && !isUnfit(nodeOf(id)));
    const candidates = rankTransferTargets(group, fitVoters, {
      readiness: 'caughtUp',
      prefersSuccessorNode: true,
      costOf: (id) => leaderCountOf(nodeOf(id)),
    });
    const target = transferTargets.start(raft, candidates, nowMs);
    if (target === undefined) return false;
    transferBackoff.recordAttempt(raft.currentTerm, nowMs);
    if (group.isRepairingFollower) group.hasInterruptedRepair = true;
    leaderCounts.set(nodeOf(target), leaderCountOf(nodeOf(target)) + 1);
    return true;
  });
}

/**
 * Transfers every leadership to the successor node or the most up-to-date follower, and to an unfit one only if there is no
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
    const isFit = (id: ReplicaId): boolean => !group.nodes.has(id) || !isUnfit(group.nodes.get(id) as NodeId);
    const activeVoters = raft.status.progress
      .filter((peer) => peer.recentlyActive && raft.configuration.voters.includes(peer.replicaId))
      .map(({ replicaId }) => replicaId);
    const fitVoters = activeVoters.filter(isFit);
    let targets = rankTransferTargets(group, fitVoters, { readiness: 'caughtUp', prefersSuccessorNode: true });
    // Only equally good candidates take turns. An earlier timeout is no reason to prefer a follower that is unfit or
    // behind.
    if (targets.length === 0) {
      const voters = fitVoters.length > 0 ? fitVoters : activeVoters;
      targets = rankTransferTargets(group, voters, { readiness: 'any', prefersSuccessorNode: false }).slice(0, 1);
    }
    if (group.transferTargets.start(raft, targets, nowMs) !== undefined) startedCount++;
  }
  return startedCount;
}
