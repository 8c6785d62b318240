/**
 * Decides when this node gives up its leaderships, and which nodes are fit to take them. The manager follows the same
 * verdicts. Each group's `LeaderHandOver` carries the transfers out.
 *
 * Invariants:
 * 1. A leader with a slow, stalled or full disk, or a broken route, hands over only to a node that does not share that fault.
 * 2. After packed leaders have moved, they stay for `minStayMs`, unless their node fails or an operator changes the cluster.
 *    A disk may be slow only because its node leads, and the leaders would then go round.
 */
import { isDeepStrictEqual } from 'node:util';
import { type NodeId, noReplica, type ReplicaId } from '../../../base/index.js';
import { type ClusterMap, leadingNodeOf, successorOf } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { isCaughtUp } from '../groups/hand-over.js';
import type { LocalMap } from '../map/local-map.js';

const minStayMs = 60_000;
const checkIntervalMs = 100;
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

/** See `DiskHealth`. */
type DiskVerdicts = Readonly<Record<'isStalled' | 'isSlow' | 'isFull', boolean>> & {
  isLogBlocked(nowMs: number): boolean;
  hasFailedOn(node: NodeId): boolean;
  isSlowOn(node: NodeId, leaderNode: NodeId): boolean;
};

export type LeaderTransfersDeps = HostContext & {
  readonly diskHealth: DiskVerdicts;
};

const nodeOf = ({ nodes }: RaftGroup, id: ReplicaId): NodeId => nodes.get(id) as NodeId;

export class LeaderTransfers {
  /** Whether a node is at the end of a broken NATS route, where the direct clients at the other end cannot reach it. */
  isCutOff: (node: NodeId) => boolean = () => false;
  /** Whether this node has caught up with the manager's map. A move that it learns of before then may be long past. */
  isMapConfirmed = false;
  private map: ClusterMap;
  private stayUntilMs = Number.NEGATIVE_INFINITY;
  private nextCheckMs = 0;
  private wasStalled = false;
  private wasFull = false;

  constructor(private readonly deps: LeaderTransfersDeps) {
    this.map = deps.localMap.current;
  }

  onMap(map: ClusterMap): void {
    if (!this.isMapConfirmed || !isDeepStrictEqual([map.settings, map.nodes], [this.map.settings, this.map.nodes]))
      this.stayUntilMs = Number.NEGATIVE_INFINITY;
    else if (leadingNodeOf(map) !== leadingNodeOf(this.map)) this.stayUntilMs = this.deps.clock.nowMs() + minStayMs;
    this.map = map;
  }

  get haveLeadersJustMoved(): boolean {
    return this.deps.clock.nowMs() < this.stayUntilMs;
  }

  /** Whether a node should not lead. */
  isUnfitToLead(node: NodeId): boolean {
    const mustStay = node === leadingNodeOf(this.map) && this.haveLeadersJustMoved;
    return mustStay ? this.hasFailed(node) : this.isUnfitTarget(node);
  }

  /** Ignores `minStayMs`, because the target may not know of the last move, and would then hand the leadership back. */
  private isUnfitTarget(node: NodeId): boolean {
    const { diskHealth, options } = this.deps;
    return this.hasFailed(node) || diskHealth.isSlowOn(node, leadingNodeOf(this.map) ?? options.nodeId);
  }

  private hasFailed(node: NodeId): boolean {
    return this.deps.diskHealth.hasFailedOn(node) || this.isCutOff(node);
  }

  onTick(nowMs: number): void {
    const { diskHealth, groups, options } = this.deps;
    const { isStalled, isFull } = diskHealth;
    const isDue = nowMs >= this.nextCheckMs;
    if (isDue) this.nextCheckMs = nowMs + checkIntervalMs;
    if (isStalled && !this.wasStalled) this.leaveStalledDisk(nowMs);
    // The leader cannot apply what its followers have committed. If their logs are full too, it stays to serve reads.
    if (isDue && diskHealth.isLogBlocked(nowMs)) this.transferAll(nowMs, ({ raft }) => raft.hasUnpersistedCommits);
    if (isFull || this.wasFull) {
      for (const group of groups)
        if (isDue || !isFull || group.fullDiskPolicy === 'taken') this.leaveFullDisk(group, nowMs);
    } else if (
      isDue &&
      (diskHealth.isSlow || this.isCutOff(options.nodeId)) &&
      !isStalled &&
      !groups.isShuttingDown &&
      this.isUnfitToLead(options.nodeId)
    )
      this.leaveUnfitNode(nowMs);
    this.wasStalled = isStalled;
    this.wasFull = isFull;
  }

  /** For a node that cannot go on leading. An unfit follower is the last resort. Returns whether any transfer is in flight. */
  transferAll(nowMs: number, isAffected = (_: RaftGroup): boolean => true): boolean {
    const ledGroups = [...this.deps.groups].filter((group) => group.raft.isLeader && isAffected(group));
    for (const group of ledGroups) {
      const { raft, handOver } = group;
      const fitVoters = this.fitVotersOf(group);
      const caughtUpVoters = fitVoters.filter((id) => isCaughtUp(raft, id));
      const matchIndexOf = (id: ReplicaId): number => raft.progressOf(id)?.matchIndex ?? 0;
      const fallbacks = (fitVoters.length > 0 ? fitVoters : handOver.activeVoters).toSorted(
        (a, b) => matchIndexOf(b) - matchIndexOf(a),
      );
      // Only equally good candidates take turns. A timeout is no reason to prefer a follower that is unfit or behind.
      handOver.request('leaving', caughtUpVoters.length > 0 ? caughtUpVoters : fallbacks.slice(0, 1), nowMs);
      this.deps.groups.markForTurn(group);
    }
    return ledGroups.some(({ handOver }) => handOver.isInProgress);
  }

  /**
   * Transfers a few leaderships to their preferred nodes, so that a returning node is not flooded. Returns how many. A leader
   * first lets the receivers of its snapshots catch up, because the next leader would start them again.
   */
  balance(nowMs: number): number {
    const { groups, logger } = this.deps;
    let startedCount = 0;
    for (const group of groups) {
      if (!group.raft.isLeader || group.isRepairingFollower) continue;
      const { shardId, preferredLeader, preferredNode } = group;
      if (preferredLeader === noReplica || preferredLeader === group.replicaId || this.isUnfitTarget(preferredNode))
        continue;
      if (group.handOver.request('preference', [preferredLeader], nowMs) === undefined) continue;
      logger.debug({ shardId, to: preferredNode }, 'transferring leadership to the preferred node');
      groups.markForTurn(group);
      if (++startedCount + 1 > maxTransferSharePerStep * groups.size) break;
    }
    return startedCount;
  }

  private fitVotersOf(group: RaftGroup): readonly ReplicaId[] {
    return group.handOver.activeVoters.filter((id) => !this.isUnfitTarget(nodeOf(group, id)));
  }

  /**
   * The followers share the stall if none has stored the entries that wait here. There is only one attempt, because a stalled
   * node ignores its peers. Quiescent leaders are woken, so that their quorum checks run.
   */
  private leaveStalledDisk(nowMs: number): void {
    const ledGroups = [...this.deps.groups].filter(({ raft }) => raft.isLeader);
    const waiting = ledGroups.map(({ raft }) => raft.status).filter((log) => log.lastIndex > log.persistedIndex);
    const isStoredElsewhere = waiting.some((log) => log.progress.some((peer) => peer.matchIndex > log.persistedIndex));
    if (waiting.length === 0 || isStoredElsewhere) this.transferAll(nowMs);
    for (const group of ledGroups) {
      group.raft.wake(nowMs);
      this.deps.groups.markForTurn(group);
    }
  }

  /** If no other replica has free space, the leader stays to serve reads and deletes, and refuses all other writes. */
  private leaveFullDisk(group: RaftGroup, nowMs: number): void {
    const { diskHealth, groups } = this.deps;
    const { handOver } = group;
    if (!diskHealth.isFull) {
      group.fullDiskPolicy = 'taken';
      handOver.forget('fullDisk');
    } else if (group.raft.isLeader) {
      const voters = handOver.activeVoters.filter((id) => !diskHealth.hasFailedOn(nodeOf(group, id)));
      if (handOver.request('fullDisk', voters, nowMs) !== undefined) groups.markForTurn(group);
      const mayBeReplaced = handOver.isInProgress || handOver.undeclined('fullDisk', voters).length > 0;
      group.fullDiskPolicy = mayBeReplaced ? 'elsewhere' : 'refused';
    }
  }

  /** Prefers the nodes with the fewest leaders. */
  private leaveUnfitNode(nowMs: number): void {
    const { groups } = this.deps;
    const leaderCounts = new Map<NodeId | undefined, number>();
    const countLeader = (node: NodeId | undefined): unknown =>
      leaderCounts.set(node, (leaderCounts.get(node) ?? 0) + 1);
    for (const { leaderNode } of groups) countLeader(leaderNode);
    for (const group of groups) {
      // Sending a snapshot may be what slows a disk. The voters would then pass the repair around without ever finishing it.
      if (!group.raft.isLeader || (group.isRepairingFollower && group.hasInterruptedRepair)) continue;
      const costOf = (id: ReplicaId): number => leaderCounts.get(nodeOf(group, id)) ?? 0;
      const target = group.handOver.request('unfit', this.fitVotersOf(group), nowMs, costOf);
      if (target === undefined) continue;
      if (group.isRepairingFollower) group.hasInterruptedRepair = true;
      countLeader(nodeOf(group, target));
      groups.markForTurn(group);
    }
  }
}
