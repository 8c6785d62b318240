/**
 * Membership changes: a leader moves its group's configuration, step by step, to what the cluster map specifies. It
 * invites each node that should have a replica to create one. The new replica joins as a learner, and once it has
 * caught up it replaces a surplus voter through joint consensus (thesis §4.2.1, §4.3). A replica rebuilt on its own
 * node (`replica-repair.ts`) replaces the old one in the same way.
 *
 * Each step depends only on the configuration and the map, so any later leader continues where this one stopped.
 *
 * Invariants:
 * 1. A leader never follows a map older than the one its configuration follows. Each step is stamped with the epoch of
 *    the shard's entry in the map.
 * 2. A shard is reported as settled only once that stamp is committed. Every later leader therefore knows of the move,
 *    and none moves the shard back to a node that the manager has since released.
 */

import { type Logger, type NodeId, type ReplicaId, RingraftError } from '../../../base/index.js';
import { isMoving, type MapShard, type ShardReport } from '../../../protocol/wire/index.js';
import { isJoint } from '../../../raft/index.js';
import type { RaftGroup } from '../groups/group.js';
import { isPlacedOn } from '../map/local-map.js';

/**
 * The maximum lag at which a learner is promoted. The joint configuration can commit at once, without waiting for that
 * learner.
 */
const nearlyCaughtUpEntries = 16;

/**
 * Throws if the group cannot spare the local replica: BUSY during another membership change, and NO_QUORUM if the other
 * voters are not a majority and so could not add its replacement.
 */
export function checkReplicaCanBeSpared({ raft, shardId, replicaId }: RaftGroup): void {
  const { voters, outgoing, learners } = raft.configuration;
  if (outgoing.length > 0 || learners.length > 0 || !voters.includes(replicaId)) {
    throw new RingraftError('BUSY', `the membership of shard ${shardId} is changing; retry shortly`);
  }
  if (2 * (voters.length - 1) > voters.length) return;
  const message = `shard ${shardId} would have no majority without this replica, because it has only ${voters.length} voting ${voters.length === 1 ? 'replica' : 'replicas'}`;
  throw new RingraftError('NO_QUORUM', message);
}

/**
 * Adds `newId` on `node` as a learner, in place of any other learner on that node. It is idempotent, and returns only
 * once the change is committed. Throws NOT_LEADER, or BUSY if a membership change is in flight or the local map places
 * no replica on that node.
 */
export function addLearner(group: RaftGroup, shard: MapShard | undefined, node: NodeId, newId: ReplicaId): void {
  const { raft } = group;
  const { configuration } = raft;
  if (!raft.isLeader) {
    const leader = group.leaderNode;
    throw new RingraftError(
      'NOT_LEADER',
      `this node does not lead shard ${group.shardId}; its leader is ${leader ?? 'unknown'}`,
      {
        fields: { leader },
      },
    );
  }
  if (configuration.voters.includes(newId) || configuration.learners.includes(newId)) {
    // The change must be committed first, because the requester creates the replica as soon as this succeeds.
    if (raft.isConfigurationCommitted) return;
    throw new RingraftError('BUSY', 'the membership change is not committed yet; retry shortly');
  }
  if (shard === undefined || isLocalMapOutdated(group, shard) || !isPlacedOn(shard, node)) {
    throw new RingraftError(
      'BUSY',
      `the cluster map of this node does not assign shard ${group.shardId} to ${node} yet; retry shortly`,
    );
  }
  const proposeResult = raft.proposeConfiguration({
    voters: configuration.voters,
    learners: [...configuration.learners.filter((id) => group.nodes.get(id) !== node), newId],
    nodes: { [newId]: node },
  });
  throw new RingraftError(
    'BUSY',
    typeof proposeResult === 'string'
      ? `cannot change the membership of the shard right now (${proposeResult}); retry shortly`
      : 'the membership change is in progress; retry shortly',
  );
}

/**
 * The result of a step: a membership change or leadership transfer has started, a node must be invited, or nothing is
 * to do.
 */
export type MembershipStep = 'changed' | { readonly invite: NodeId } | undefined;

/** Takes the leader's next step towards the map. Does nothing while an earlier step is in flight. */
export function stepMembership(group: RaftGroup, shard: MapShard, nowMs: number, logger: Logger): MembershipStep {
  const { raft } = group;
  if (!raft.isLeader || isJoint(raft.configuration) || !raft.isConfigurationCommitted) return undefined;
  if (isLocalMapOutdated(group, shard)) return undefined;
  const planner = new MembershipPlanner(group, shard, nowMs, logger);
  return (
    planner.promote() ?? planner.dropLearners() ?? planner.dropVoters() ?? planner.invite() ?? planner.stampEpoch()
  );
}

/** Whether this node's map is older than the one that the group's configuration follows. */
const isLocalMapOutdated = ({ raft }: RaftGroup, shard: MapShard): boolean =>
  (raft.configuration.epoch ?? 0) > shard.epoch;

class MembershipPlanner {
  private readonly desiredNodes: ReadonlySet<NodeId>;
  private readonly voters: readonly ReplicaId[];
  private readonly learners: readonly ReplicaId[];

  constructor(
    private readonly group: RaftGroup,
    private readonly shard: MapShard,
    private readonly nowMs: number,
    private readonly logger: Logger,
  ) {
    this.desiredNodes = new Set(shard.replicas.map(({ nodeId }) => nodeId));
    ({ voters: this.voters, learners: this.learners } = group.raft.configuration);
  }

  private nodeOf(id: ReplicaId): NodeId | undefined {
    return this.group.nodes.get(id);
  }

  private isDesired(id: ReplicaId): boolean {
    const node = this.nodeOf(id);
    return node !== undefined && this.desiredNodes.has(node);
  }

  private hasCaughtUp(learner: ReplicaId): boolean {
    const { raft } = this.group;
    const progress = raft.progressOf(learner);
    return progress?.state === 'replicate' && raft.lastIndex - progress.matchIndex <= nearlyCaughtUpEntries;
  }

  /** A sole voter adds two voters at once, because a group of two would stop if either failed. */
  private promoteTwoLearners(): MembershipStep {
    const { shardId, replicaId } = this.group;
    const isOnOtherNode = (id: ReplicaId): boolean => this.nodeOf(id) !== this.nodeOf(replicaId);
    const promotedLearners = this.learners
      .filter((id) => this.isDesired(id) && isOnOtherNode(id) && this.hasCaughtUp(id))
      .slice(0, 2);
    if (promotedLearners.length < 2) return undefined;
    this.logger.info(
      { shardId, to: promotedLearners.map((id) => this.nodeOf(id)), new: promotedLearners },
      'promoting two new replicas to voters',
    );
    return this.propose(
      [...this.voters, ...promotedLearners],
      this.learners.filter((id) => !promotedLearners.includes(id)),
    );
  }

  /** Promotes a learner that has caught up. It replaces a surplus voter if there is one. */
  promote(): MembershipStep {
    const { raft, replicaId, shardId } = this.group;
    if (this.voters.length === 1 && this.desiredNodes.size > 2) return this.promoteTwoLearners();
    for (const learner of this.learners) {
      const node = this.nodeOf(learner);
      const sameNodeVoter = this.voters.find((id) => this.nodeOf(id) === node);
      if (sameNodeVoter === replicaId || (sameNodeVoter === undefined && !this.isDesired(learner))) continue;
      if (!this.hasCaughtUp(learner)) continue;
      const surplusVoters = this.voters.filter((id) => !this.isDesired(id));
      const otherSurplusVoters = surplusVoters.filter((id) => id !== replicaId);
      // Unresponsive voters are replaced first, because each one reduces the group's fault tolerance.
      const replacedVoter =
        sameNodeVoter ?? otherSurplusVoters.find((id) => !raft.isResponsive(id)) ?? otherSurplusVoters[0];
      // If the leader itself is the surplus voter, it transfers leadership to another voter. If all decline, the
      // learner is promoted first and takes over.
      const isLeaderSurplus = replacedVoter === undefined && surplusVoters.length > 0;
      if (isLeaderSurplus && this.hasTransferTarget()) return this.transferLeadership();
      const voters =
        replacedVoter === undefined
          ? [...this.voters, learner]
          : this.voters.map((id) => (id === replacedVoter ? learner : id));
      const from = replacedVoter === undefined ? undefined : this.nodeOf(replacedVoter);
      this.logger.info(
        { shardId, from, to: node, old: replacedVoter, new: learner },
        'promoting a new replica to voter',
      );
      return this.propose(
        voters,
        this.learners.filter((id) => id !== learner),
      );
    }
    return undefined;
  }

  /**
   * Whether a remaining voter may still take over. Once one has declined, the leader no longer waits for unresponsive
   * ones.
   */
  private hasTransferTarget(): boolean {
    const { raft, replicaId, handOver } = this.group;
    const remainingVoters = this.voters.filter((id) => id !== replicaId && this.isDesired(id));
    const undeclinedVoters = handOver.undeclined('membership', remainingVoters);
    return undeclinedVoters.some((id) => undeclinedVoters.length === remainingVoters.length || raft.isResponsive(id));
  }

  /** Removes the learners whose move was cancelled. */
  dropLearners(): MembershipStep {
    const isReplacement = (id: ReplicaId): boolean =>
      this.voters.some((voter) => this.nodeOf(voter) === this.nodeOf(id));
    const keptLearners = this.learners.filter((id) => this.isDesired(id) || isReplacement(id));
    if (keptLearners.length === this.learners.length) return undefined;
    return this.propose(this.voters, keptLearners);
  }

  /** Removes surplus voters once all wanted replicas vote. */
  dropVoters(): MembershipStep {
    const keptVoters = this.voters.filter((id) => this.isDesired(id));
    if (keptVoters.length === this.voters.length || keptVoters.length < this.desiredNodes.size) return undefined;
    if (!keptVoters.includes(this.group.replicaId)) return this.transferLeadership();
    if (this.voters.length - keptVoters.length === 1) return this.propose(keptVoters, this.learners);
    // The voters to remove may be needed for the quorum. A quiescent group does not know which are alive, so an entry
    // probes them first.
    const { raft, replicaId } = this.group;
    if (raft.configuration.epoch !== this.shard.epoch) return this.propose(this.voters, this.learners);
    const isUpToDate = (id: ReplicaId): boolean =>
      id === replicaId || (raft.isResponsive(id) && (raft.progressOf(id)?.matchIndex ?? 0) >= raft.configurationIndex);
    return 2 * keptVoters.filter(isUpToDate).length > keptVoters.length
      ? this.propose(keptVoters, this.learners)
      : undefined;
  }

  /**
   * Picks a node that should have a replica but has none, or whose learner never responds. That node may have stopped
   * after the learner was added but before the replica was created, and then knows nothing of it.
   */
  invite(): MembershipStep {
    for (const node of this.desiredNodes) {
      const isOnNode = (id: ReplicaId): boolean => this.nodeOf(id) === node;
      if (this.voters.some(isOnNode)) continue;
      const isActive = (id: ReplicaId): boolean => this.group.raft.progressOf(id)?.isActive === true;
      if (!this.learners.some((id) => isOnNode(id) && isActive(id))) return { invite: node };
    }
    return undefined;
  }

  /** If the membership already matches the map, this commits the map's epoch before the manager is notified. */
  stampEpoch(): MembershipStep {
    if (!isMoving(this.shard) || this.group.raft.configuration.epoch === this.shard.epoch) return undefined;
    const isInPlace = this.voters.length === this.desiredNodes.size && this.voters.every((id) => this.isDesired(id));
    if (!isInPlace || this.learners.length > 0) return undefined;
    return this.propose(this.voters, this.learners);
  }

  private propose(voters: readonly ReplicaId[], learners: readonly ReplicaId[]): MembershipStep {
    const target = { voters, learners, epoch: this.shard.epoch };
    return typeof this.group.raft.proposeConfiguration(target) === 'string' ? undefined : 'changed';
  }

  /** Transfers leadership to the remaining voters in turn. */
  private transferLeadership(): MembershipStep {
    const { handOver } = this.group;
    const voters = this.voters.filter((id) => this.isDesired(id));
    handOver.request('membership', voters, this.nowMs);
    return handOver.isInProgress ? 'changed' : undefined;
  }
}

/**
 * The leader's progress report to the manager. Undefined if this replica is not the leader, or the shard is settled
 * both here and in the map.
 */
export function shardReportOf({ raft, nodes, shardId }: RaftGroup, shard: MapShard): ShardReport | undefined {
  if (!raft.isLeader) return undefined;
  const { configuration } = raft;
  const { voters, learners } = configuration;
  const voterNodes = new Set(voters.map((id) => nodes.get(id)));
  const missing = shard.replicas.map(({ nodeId }) => nodeId).filter((node) => !voterNodes.has(node));
  const isSettled =
    missing.length === 0 &&
    voters.length === shard.replicas.length &&
    (!isMoving(shard) || configuration.epoch === shard.epoch) &&
    learners.length === 0 &&
    !isJoint(configuration) &&
    raft.isConfigurationCommitted;
  if (isSettled && !isMoving(shard) && shard.isSplitting !== true) return undefined;
  const learner = learners[0];
  return {
    shardId,
    epoch: shard.epoch,
    term: raft.currentTerm,
    phase: isSettled ? 'settled' : isJoint(configuration) ? 'swapping' : learner === undefined ? 'waiting' : 'copying',
    missing,
    matchIndex: learner === undefined ? 0 : (raft.progressOf(learner)?.matchIndex ?? 0),
    lastIndex: raft.lastIndex,
  };
}
