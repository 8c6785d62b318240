/**
 * The lifecycle of this node's replicas. They are opened at start, created when a shard's leader invites the node,
 * rebuilt when they cannot continue, and removed when the map places them elsewhere.
 *
 * Invariants:
 * 1. A replica is removed only when the map in the system shard neither places nor tolerates it here. By then the
 *    shard's leader has committed a configuration without it. A map older than the replica proves nothing, so a saved
 *    or forwarded map counts only once the manager has sent its own map during this incarnation.
 * 2. A removed replica's tombstone is durable in the log before its data is deleted, so that no restart brings it back.
 * 3. While a shard is being removed, no new replica of it is created.
 * 4. A map that places a replica here is on disk before the replica exists. A restart with an older map would find
 *    invariant 1 met, and remove a voter.
 */

import {
  BackgroundPacer,
  messageOf,
  type NodeId,
  noReplica,
  pause,
  type ReplicaId,
  RingraftError,
  type ShardId,
  TurnQueue,
} from '../../../base/index.js';
import {
  type AdminRequest,
  adminSubject,
  allShards,
  type ClusterMap,
  isMoving,
  type MapShard,
  type ShardReport,
} from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { isPlacedOn } from '../map/local-map.js';
import { applyLeaderPreferences } from './leader-transfers.js';
import { checkReplicaCanBeSpared, shardReportOf, stepMembership } from './membership.js';
import { commitLog, createReplica, type DamagedReplica, type DeferredCleanups, openGroups } from './open-groups.js';
import { RangeClaims } from './range-claims.js';
import { ReplicaRepair } from './replica-repair.js';
import { SplitReplicas } from './split-replicas.js';

type ReplicaRemovalListener = {
  /** Called when a replica stops participating. All operations that wait for it must be answered. */
  onRemoved(group: RaftGroup): void;
};

type ReplicaSplitListener = {
  /** Called when a split has moved keys out of the replica. */
  onSplit(group: RaftGroup): void;
};

export type ReplicasDeps = HostContext & {
  readonly removalListeners: readonly ReplicaRemovalListener[];
  readonly splitListeners?: readonly ReplicaSplitListener[];
  /** Resolves once the map, or a newer one, is durable. */
  readonly persistMap: () => Promise<void>;
  /** Whether envelopes from the node have arrived recently. */
  readonly hasRecentContact?: (node: NodeId) => boolean;
  /** See `HostDeps`. */
  readonly lostStateReason?: (shardId: ShardId) => string | undefined;
};

const installPollMs = 20;

export type ReplicaInvitation = Extract<AdminRequest, { op: 'hostReplica' }>;

export class Replicas {
  private readonly removingShards = new Set<ShardId>();
  /** The shards whose removal an earlier incarnation did not finish. */
  private readonly unfinishedRemovals: ShardId[] = [];
  private readonly repair: ReplicaRepair;
  private readonly removalQueue: TurnQueue;
  readonly claims: RangeClaims;
  readonly splitReplicas: SplitReplicas;
  /** The shards that were placed here but had no replica at the last check. */
  private missingShards: ReadonlySet<ShardId> = new Set();
  private isMapConfirmed = false;
  /** Set by `hurryRemovals`, until no removal is left. */
  private areRemovalsUrgent = false;
  removedCount = 0;

  constructor(private readonly deps: ReplicasDeps) {
    this.repair = new ReplicaRepair({
      ...deps,
      createReplica: async (shard, replicaId, level) => {
        await deps.persistMap();
        await deps.directoryLevel.raise(level);
        return createReplica(deps, deps.options, shard, replicaId);
      },
      onCreated: (group) => this.startReplica(group),
    });
    this.removalQueue = this.createRemovalQueue();
    const isChanging = (id: ShardId): boolean =>
      this.removingShards.has(id) || this.repair.isAwaitingRebuild(id) || this.splitReplicas.isChanging(id);
    this.claims = new RangeClaims({ ...deps, isChanging });
    this.splitReplicas = new SplitReplicas({
      ...deps,
      claims: this.claims,
      onSplit: (group) => {
        for (const listener of deps.splitListeners ?? []) listener.onSplit(group);
      },
      onStarted: (group) => this.startChildShard(group),
      onDamaged: (replica) => this.repair.add(replica),
    });
  }

  /** Recovers the replicas from disk. */
  async open(): Promise<void> {
    const cleanups: DeferredCleanups = {
      removeLater: (shardId) => {
        this.removingShards.add(shardId);
        this.unfinishedRemovals.push(shardId);
      },
      openLater: (group) => this.splitReplicas.openLater(group),
    };
    const { openedGroups, damagedReplicas, dormantGroups } = await openGroups(
      { ...this.deps, claims: this.claims, cleanups },
      this.deps.options,
    );
    for (const group of dormantGroups) this.splitReplicas.addDormant(group);
    for (const group of openedGroups) this.add(group);
    for (const replica of damagedReplicas) this.repair.add(replica);
  }

  start(): void {
    this.repair.start();
    this.splitReplicas.start();
    for (const shardId of this.unfinishedRemovals.splice(0)) this.startDataRemoval(shardId);
    for (const group of this.deps.groups) this.deps.groups.markForTurn(group);
  }

  stop(): void {
    this.repair.stop();
    this.splitReplicas.stop();
  }

  /** The replicas that wait to be rebuilt. */
  get replicasAwaitingRebuild(): Iterable<DamagedReplica> {
    return this.repair.replicasAwaitingRebuild;
  }

  /** The ids of this node's active replicas and dormant child shards. */
  get replicaIds(): ReadonlySet<ReplicaId> {
    return new Set([...[...this.deps.groups].map(({ replicaId }) => replicaId), ...this.splitReplicas.dormantIds]);
  }

  /** Whether a local replica is being rebuilt, created or removed. */
  get isReplacing(): boolean {
    for (const _ of this.repair.replicasAwaitingRebuild) return true;
    return this.removingShards.size > 0;
  }

  /** Whether a replica's state is being split, cleared, or detached from its log. */
  get isChangingState(): boolean {
    return this.splitReplicas.isBusy || this.repair.isCreating || this.removingShards.size > 0;
  }

  /** Tells the running removals that a forced recovery waits for them. */
  hurryRemovals(): void {
    this.areRemovalsUrgent = this.removingShards.size > 0;
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      replicasRebuilt: this.repair.repairedCount,
      damagedReplicasRebuilt: this.repair.damagedCount,
      replicasRemoved: this.removedCount,
      splitsApplied: this.splitReplicas.splitsApplied,
    };
  }

  private add(group: RaftGroup): void {
    const { groups, localMap } = this.deps;
    applyLeaderPreferences(group, localMap, this.deps.options.nodeId);
    groups.add(group);
  }

  private startReplica(group: RaftGroup): void {
    const { groups, logger } = this.deps;
    this.add(group);
    logger.info({ shardId: group.shardId, replicaId: group.replicaId }, 'started a new replica');
    groups.markForTurn(group);
  }

  /** Starts the replica of a child shard, which inherits any damage of its parent. */
  private startChildShard(group: RaftGroup): void {
    const { damagedShards } = this.deps.store;
    this.startReplica(group);
    const reason = damagedShards.reasonOf(group.shardId);
    if (reason !== undefined) damagedShards.onDamaged(group.shardId, reason);
  }

  /** Adopts the map if it is newer. Throws CONFIG if it has another cluster name or places keys differently. */
  adoptMap(map: ClusterMap): boolean {
    const { localMap, groups } = this.deps;
    if (!localMap.adopt(map)) return false;
    for (const group of groups) applyLeaderPreferences(group, localMap, this.deps.options.nodeId);
    this.removeObsolete();
    return true;
  }

  /**
   * Adopts a map that was the manager's current one during this incarnation, which allows removals. Throws as
   * `adoptMap` does.
   */
  confirmMap(map: ClusterMap): boolean {
    this.isMapConfirmed = true;
    const isNewer = this.adoptMap(map);
    if (!isNewer) this.removeObsolete();
    return isNewer;
  }

  private removeObsolete(): void {
    const { localMap, groups, store, logger } = this.deps;
    if (!this.isMapConfirmed || !localMap.isFounded) return;
    for (const group of [...groups]) {
      const shard = localMap.shard(group.shardId);
      if (shard === undefined || isPlacedOn(shard, this.deps.options.nodeId) || group.isInstallingSnapshot) continue;
      // A leader that the map places elsewhere is already deposed (invariant 1). It is removed by a later step, once it
      // has noticed. A sole voter from a rolled-back disk would never notice, and is removed now.
      if (group.raft.isLeader && !group.isFromRolledBackDisk) continue;
      logger.info(
        { shardId: shard.id, replicaId: group.replicaId },
        'removing a replica that the map places elsewhere',
      );
      this.retireReplica(group);
      this.startDataRemoval(shard.id);
    }
    for (const { shardId } of [...this.repair.replicasAwaitingRebuild]) {
      const shard = localMap.shard(shardId);
      if (shard === undefined || isPlacedOn(shard, this.deps.options.nodeId)) continue;
      this.repair.cancel(shardId);
      // The old state is removed, because it would use space and block its child shards.
      if (this.repair.isAwaitingRebuild(shardId) || !store.isShardOpen(shardId)) continue;
      // A replica that was found damaged at start is still in the log, and would pin its segments.
      this.deps.wal.appendTombstone(shardId);
      this.startDataRemoval(shardId);
    }
  }

  /**
   * A removal holds back the space that it frees, a forced recovery, the replacement of a damaged replica, and a new
   * replica of the same keys.
   */
  private get isRemovalBlockingWork(): boolean {
    const { diskSpace, groups, store, localMap } = this.deps;
    if (this.areRemovalsUrgent || groups.hasNodeEnded || (diskSpace !== undefined && diskSpace.state !== 'roomy'))
      return true;
    if (store.damagedShards.indexDamage !== undefined || [...store.damagedShards.entries()].length > 0) return true;
    for (const group of groups) if (group.damage !== undefined) return true;
    const isBlocked = (id: ShardId): boolean =>
      this.removingShards.has(id) || this.splitReplicas.isPendingFromSplit(id);
    const isMissing = (shard: MapShard): boolean =>
      groups.get(shard.id) === undefined && isPlacedOn(shard, this.deps.options.nodeId);
    return allShards(localMap.current).some((shard) => isMissing(shard) && isBlocked(shard.id));
  }

  private startDataRemoval(shardId: ShardId): void {
    this.removingShards.add(shardId);
    this.removeData(shardId).catch((error: unknown) => this.deps.groups.fail(error));
  }

  /** Removals give way to clients and to any replica of the cluster that moves, unless other work waits for them. */
  private createRemovalQueue(): TurnQueue {
    const { deps } = this;
    const foregroundActivity = (): number =>
      deps.store.foregroundActivity() + (deps.leaderlessStore?.foregroundActivity() ?? 0);
    const urgentPacer = new BackgroundPacer(deps.clock, 'snapshot', foregroundActivity);
    const pacer = new BackgroundPacer(deps.clock, 'removal', foregroundActivity, deps.store.coreGate);
    const postponedPacer = new BackgroundPacer(deps.clock, 'postponed');
    return new TurnQueue(() => {
      if (this.isRemovalBlockingWork) return urgentPacer.pace();
      return (deps.localMap.current.shards.some(isMoving) ? postponedPacer : pacer).pace();
    });
  }

  private async removeData(shardId: ShardId): Promise<void> {
    await commitLog(this.deps.wal);
    await this.removalQueue.run((pacer) => this.deps.store.removeShard(shardId, pacer));
    this.removedCount++;
    this.removingShards.delete(shardId);
    if (this.removingShards.size === 0) this.areRemovalsUrgent = false;
  }

  /** From here on, no output of the replica reaches the log, the state or the network. The caller commits the log. */
  private retireReplica(group: RaftGroup): void {
    this.splitReplicas.persistPendingChildVoters(group);
    this.deactivate(group);
  }

  private deactivate(group: RaftGroup): void {
    const { groups, removalListeners, wal } = this.deps;
    group.isRemoved = true;
    groups.remove(group);
    for (const listener of removalListeners) listener.onRemoved(group);
    // The next turn sends the resulting responses.
    groups.scheduleTurn();
    wal.appendTombstone(group.shardId);
  }

  /**
   * Discards the local replica of a shard and rebuilds it from the leader. Throws WRONG_SHARD if there is none, BUSY
   * during a membership change, and NO_QUORUM if the other voters are not a majority.
   */
  rebuild(shardId: ShardId, reason: string): void {
    const group = this.deps.groups.get(shardId);
    if (group === undefined && this.repair.isAwaitingRebuild(shardId)) {
      throw new RingraftError(
        'BUSY',
        `the replica of shard ${shardId} is already being rebuilt; wait until that has finished`,
      );
    }
    if (group === undefined) throw new RingraftError('WRONG_SHARD', `this node has no replica of shard ${shardId}`);
    checkReplicaCanBeSpared(group);
    this.replace(group, reason);
  }

  /** Like `rebuild`, for a replica whose successor is already a learner (`successors.ts`). */
  replaceWithSuccessor(group: RaftGroup, reason: string, successor: ReplicaId): void {
    this.replace(group, reason, successor);
  }

  private replace(group: RaftGroup, reason: string | undefined, successor?: ReplicaId): void {
    this.retireReplica(group);
    this.removingShards.add(group.shardId);
    this.rebuildRemoved([group], reason, successor).catch((error: unknown) => this.deps.groups.fail(error));
  }

  /**
   * Rebuilds replicas that may have lost entries and votes. Shards split off from them do not inherit their votes.
   * Resolves once no restart can bring the old replicas back.
   */
  async discardAndRebuild(
    suspectGroups: readonly RaftGroup[],
    isLostChildShard: (id: ReplicaId) => boolean,
    reason: DamagedReplica['reason'],
  ): Promise<void> {
    for (const group of suspectGroups) {
      this.deactivate(group);
      this.removingShards.add(group.shardId);
    }
    this.splitReplicas.dropDormant(isLostChildShard);
    await this.rebuildRemoved(suspectGroups, reason);
  }

  /** Makes the removal of these replicas durable, and then requests new ones. */
  private async rebuildRemoved(
    removedGroups: readonly RaftGroup[],
    reason: DamagedReplica['reason'],
    successor?: ReplicaId,
  ): Promise<void> {
    const { wal, clock, groups } = this.deps;
    await commitLog(wal);
    // The new replica clears the state, so a running snapshot installation must finish first.
    while (removedGroups.some(({ isInstallingSnapshot }) => isInstallingSnapshot) && !groups.hasNodeEnded)
      await pause(clock, installPollMs);
    for (const { shardId, replicaId } of removedGroups) {
      this.removingShards.delete(shardId);
      this.repair.add({ shardId, replicaId, reason }, successor);
    }
  }

  /**
   * Handles a leader's invitation to host a replica. Throws BUSY if the local map does not place it here, or the node
   * is not ready.
   */
  acceptInvitation({ shardId, term, configurationIndex, members }: ReplicaInvitation): void {
    const id = shardId as ShardId;
    const shard = this.deps.localMap.shard(id);
    const isBlocked = this.removingShards.has(id) || this.splitReplicas.isPendingFromSplit(id);
    if (shard === undefined || !isPlacedOn(shard, this.deps.options.nodeId) || isBlocked) {
      throw new RingraftError(
        'BUSY',
        `this node cannot create a replica of shard ${shardId} yet: its cluster map does not assign the shard to it, or a removal or split is in progress; retry shortly`,
      );
    }
    const group = this.deps.groups.get(id);
    if (group === undefined) {
      if (!this.repair.isAwaitingRebuild(id)) this.repair.add({ shardId: id, replicaId: noReplica, reason: undefined });
      return;
    }
    const { raft, replicaId } = group;
    if (members.includes(replicaId) || raft.isLeader || group.isInstallingSnapshot || term < raft.currentTerm) return;
    const { voters, learners } = raft.configuration;
    const isMember = voters.includes(replicaId) || learners.includes(replicaId);
    // This is a stale invitation from before the replica was added.
    if (isMember && raft.configurationIndex >= configurationIndex) return;
    this.deps.logger.info({ shardId, replicaId }, 'found a stale replica of a shard that was moved away: replacing it');
    this.replace(group, undefined);
  }

  /**
   * Reconciles the local replicas, and the membership of the groups led here, with the map. Returns whether anything
   * changed.
   */
  reconcile(nowMs: number): boolean {
    // A split counts as a change, because the manager is waiting for the new child shard's report.
    let hasChanged = this.deps.localMap.isSplitting;
    this.removeObsolete();
    this.splitReplicas.startUncoveredChildShards();
    this.createMissing();
    for (const group of this.deps.groups) {
      if (!group.raft.isLeader) continue;
      const shard = this.deps.localMap.shard(group.shardId);
      const membershipStep = shard === undefined ? undefined : stepMembership(group, shard, nowMs, this.deps.logger);
      if (membershipStep === undefined) {
        this.inviteSilentVoters(group);
        continue;
      }
      hasChanged = true;
      if (membershipStep === 'changed') this.deps.groups.markForTurn(group);
      else this.invite(group, membershipStep.invite);
    }
    return hasChanged;
  }

  /**
   * Creates a replica that is placed here but was missing at two checks in a row. Its invitation, or the result of it,
   * was lost.
   */
  private createMissing(): void {
    const { localMap } = this.deps;
    const missingShards = new Set<ShardId>();
    for (const { id, replicas, isLost } of this.isMapConfirmed ? allShards(localMap.current) : []) {
      if (isLost === true) continue;
      if (this.deps.groups.get(id) !== undefined || this.removingShards.has(id) || this.repair.isAwaitingRebuild(id))
        continue;
      if (
        replicas.every(({ nodeId }) => nodeId !== this.deps.options.nodeId) ||
        this.splitReplicas.isPendingFromSplit(id)
      )
        continue;
      missingShards.add(id);
      if (this.missingShards.has(id)) this.repair.add({ shardId: id, replicaId: noReplica, reason: undefined });
    }
    this.missingShards = missingShards;
  }

  /**
   * Invites live nodes whose voter does not respond. Such a node may run on a rolled-back disk that has only an earlier
   * replica of the shard.
   */
  private inviteSilentVoters(group: RaftGroup): void {
    const { raft, nodes } = group;
    const { voters, outgoing, learners } = raft.configuration;
    if (outgoing.length > 0 || !raft.isConfigurationCommitted) return;
    for (const id of voters) {
      const node = nodes.get(id);
      if (node === undefined || raft.progressOf(id)?.isActive !== false || !this.deps.hasRecentContact?.(node))
        continue;
      const isReplaced = learners.some((learner) => nodes.get(learner) === node && raft.progressOf(learner)?.isActive);
      if (!isReplaced) this.invite(group, node);
    }
  }

  private invite({ shardId, raft }: RaftGroup, node: NodeId): void {
    const { voters, learners } = raft.configuration;
    const invitation: ReplicaInvitation = {
      op: 'hostReplica',
      shardId,
      term: raft.currentTerm,
      configurationIndex: raft.configurationIndex,
      members: [...voters, ...learners],
    };
    const { bus, logger } = this.deps;
    try {
      bus.publish('client', adminSubject(this.deps.options.cluster, node), Buffer.from(JSON.stringify(invitation)));
    } catch (error) {
      logger.warn(
        { shardId, node, error: messageOf(error) },
        'could not ask a node to create its replica of a shard: will retry. If this recurs, check that node with `kvctl status`',
      );
    }
  }

  /** The reports of the groups led here that do not match the map. */
  buildShardReports(): readonly ShardReport[] {
    const reports: ShardReport[] = [];
    for (const group of this.deps.groups) {
      const shard = this.deps.localMap.shard(group.shardId);
      const report = shard === undefined ? undefined : shardReportOf(group, shard);
      if (report !== undefined) reports.push(report);
    }
    return reports;
  }
}
