/**
 * Leader balancing. A leader that is not its shard's preferred one transfers leadership once the preferred replica is
 * alive and has caught up. Transfers are spread over several steps, so that a returning node is not flooded. A leader
 * first lets the receivers of its snapshots catch up, because the next leader would start them again.
 */

import { type Logger, type NodeId, noReplica, type ReplicaId } from '../../../base/index.js';
import { leadingNodeOf, successorOf } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { LocalMap } from '../map/local-map.js';

/** The maximum lag of a transfer's target. The transfer itself replicates the remaining entries. */
const nearlyCaughtUpEntries = 64;

/** The share of a node's replicas that one step may transfer, so that balancing takes as long with many shards as with few. */
const sharePerStep = 1 / 16;

/**
 * Tells the replica on node `self` where the map wants the leader, and where next. The system shard has its own preferred
 * node, but fails over with the others, because its leader must name the successor.
 */
export function followPreferences(group: Group, maps: Pick<LocalMap, 'current' | 'shard'>, self: NodeId): void {
  group.preferredNode = maps.shard(group.shardId)?.replicas[0]?.nodeId ?? group.preferredNode;
  const [leading, successor] = [leadingNodeOf(maps.current), successorOf(maps.current)];
  group.heirNode = leading === self ? successor : leading;
  if (successor === undefined) group.raft.setElectionPriority('normal');
  else group.raft.setElectionPriority(self === leading || self === successor ? 'high' : 'low');
}

/** Puts the candidate on the group's `heirNode` first, so that packed leaders stay together. */
export function heirFirst({ heirNode, nodes }: Group, candidates: readonly ReplicaId[]): readonly ReplicaId[] {
  if (heirNode === undefined) return candidates;
  return candidates.toSorted((a, b) => Number(nodes.get(b) === heirNode) - Number(nodes.get(a) === heirNode));
}

/** A leader accepts no writes while it waits for the target, so the target must be responsive and nearly caught up. */
function mayTakeOver({ raft }: Group, replica: ReplicaId): boolean {
  const target = raft.progressOf(replica);
  if (target?.state !== 'replicate' || !raft.isResponsive(replica)) return false;
  return raft.lastIndex - target.matchIndex <= nearlyCaughtUpEntries;
}

/** Starts the transfers of one step, and none to an unfit node. Returns the affected groups. */
export function balanceLeaders(
  groups: Iterable<Group> & { readonly size: number },
  nowMs: number,
  logger: Logger,
  isUnfit: (node: NodeId) => boolean = () => false,
): readonly Group[] {
  const moved: Group[] = [];
  for (const group of groups) {
    const { raft } = group;
    if (!raft.isLeader || group.isRepairingFollower) continue;
    const { preferredLeader } = group;
    if (preferredLeader === noReplica || preferredLeader === group.replicaId) continue;
    if (isUnfit(group.preferredNode) || !group.handOverTries.mayTry(raft.currentTerm, nowMs)) continue;
    if (!mayTakeOver(group, preferredLeader)) continue;
    if (raft.transferLeadership(preferredLeader, nowMs) !== 'started') continue;
    group.handOverTries.note(raft.currentTerm, nowMs);
    logger.debug({ shardId: group.shardId, to: group.preferredNode }, 'transferring leadership to the preferred node');
    moved.push(group);
    if (moved.length + 1 > sharePerStep * groups.size) break;
  }
  return moved;
}

/**
 * Transfers this node's leaderships to fit nodes, preferring the heir and then the node with the fewest leaders.
 * Returns the affected groups. A group without a fit candidate keeps its leader.
 */
export function giveUpLeading(
  groups: Iterable<Group>,
  nowMs: number,
  isUnfit: (node: NodeId) => boolean,
): readonly Group[] {
  const all = [...groups];
  const led = new Map<NodeId, number>();
  const ledBy = (node: NodeId): number => led.get(node) ?? 0;
  for (const { leaderNode } of all) if (leaderNode !== undefined) led.set(leaderNode, ledBy(leaderNode) + 1);
  return all.filter((group) => {
    const { raft, nodes, handOverTries, transferTurns } = group;
    if (!raft.isLeader || !handOverTries.mayTry(raft.currentTerm, nowMs)) return false;
    // Sending a snapshot may be what slows a disk. The voters would then pass the transfer around without ever finishing it.
    if (group.isRepairingFollower && group.hasInterruptedRepair) return false;
    const heirs = raft.configuration.voters.flatMap((replica) => {
      const node = nodes.get(replica);
      const isFit = replica !== group.replicaId && node !== undefined && !isUnfit(node) && mayTakeOver(group, replica);
      return isFit ? [{ replica, node }] : [];
    });
    const candidates = heirs.sort((a, b) => ledBy(a.node) - ledBy(b.node)).map(({ replica }) => replica);
    const target = transferTurns.start(raft, heirFirst(group, candidates), nowMs);
    const heir = heirs.find(({ replica }) => replica === target);
    if (heir === undefined) return false;
    handOverTries.note(raft.currentTerm, nowMs);
    if (group.isRepairingFollower) group.hasInterruptedRepair = true;
    led.set(heir.node, ledBy(heir.node) + 1);
    return true;
  });
}

/**
 * Transfers every leadership to the heir or the most up-to-date follower, and to an unfit one only if there is no
 * other. Returns the number of transfers started.
 */
export function handOverAll(
  groups: Iterable<Group>,
  nowMs: number,
  isUnfit: (node: NodeId) => boolean = () => false,
): number {
  let started = 0;
  for (const group of groups) {
    const { raft } = group;
    if (!raft.isLeader) continue;
    const unfitness = (replica: ReplicaId): number => {
      const node = group.nodes.get(replica);
      return node !== undefined && isUnfit(node) ? 1 : 0;
    };
    const voters = raft.configuration.voters.filter((id) => id !== group.replicaId);
    const candidates = raft.status.progress
      .filter((peer) => peer.recentlyActive && voters.includes(peer.replicaId))
      .sort((a, b) => unfitness(a.replicaId) - unfitness(b.replicaId) || b.matchIndex - a.matchIndex)
      .map(({ replicaId }) => replicaId);
    const ready = candidates.filter((id) => unfitness(id) === 0 && mayTakeOver(group, id));
    // Only equally good candidates take turns. An earlier timeout is no reason to prefer a follower that is unfit or
    // behind.
    const asked = ready.length > 0 ? heirFirst(group, ready) : candidates.slice(0, 1);
    if (group.transferTurns.start(raft, asked, nowMs) !== undefined) started++;
  }
  return started;
}
