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
  type Clock,
  type Logger,
  messageOf,
  type NodeId,
  noReplica,
  pause,
  type Random,
  type ReplicaId,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  allShards,
  type ClusterMap,
  isMoving,
  type MapShard,
  type ShardReport,
} from '../../../protocol/wire/index.js';
import type { NodeMetadata, StateMachine } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { isPlacedOn, type LocalMap } from '../map/local-map.js';
import { followPreferences } from './balance.js';
import { Claims } from './claims.js';
import type { DirectoryLevel } from './directory-level.js';
import { checkDispensable, reportOf, stepTowards } from './membership.js';
import { type Cleanups, commit, createReplica, type DamagedReplica, openGroups } from './open-groups.js';
import { RemovalPacing } from './removal-pacing.js';
import { ReplicaRepair } from './replica-repair.js';
import { SplitReplicas } from './split-replicas.js';

export type RemovalFollower = {
  /** Called when a replica stops participating. All operations that wait for it must be answered. */
  onRemoved(group: Group): void;
};

export type CutFollower = {
  /** Called when a split has moved keys out of the replica. */
  onCut(group: Group): void;
};

export type ReplicasParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly wal: Wal;
  readonly store: StateMachine;
  /** The store of the leaderless buckets. */
  readonly objects?: Pick<StateMachine, 'demand'>;
  readonly notebook: Pick<NodeMetadata, 'firstStart' | 'noteFirstStart'>;
  readonly maps: LocalMap;
  readonly directoryLevel: DirectoryLevel;
  readonly groups: RaftGroups;
  /** See `DiskSpaceMonitor`. */
  readonly diskSpace?: { readonly state: string };
  readonly removalFollowers: readonly RemovalFollower[];
  readonly cutFollowers?: readonly CutFollower[];
  /** Resolves once the map, or a newer one, is durable. */
  readonly keepMap: () => Promise<void>;
  /** Whether envelopes from the node have arrived recently. */
  readonly isHeard?: (node: NodeId) => boolean;
  /** See `HostParts`. */
  readonly lostState?: (shardId: ShardId) => string | undefined;
};

const installPollMs = 20;

export type Invitation = Extract<AdminRequest, { op: 'hostReplica' }>;

export class Replicas {
  private readonly removing = new Set<ShardId>();
  /** The shards whose removal an earlier incarnation did not finish. */
  private readonly leftovers: ShardId[] = [];
  private readonly repair: ReplicaRepair;
  private readonly removals: RemovalPacing;
  readonly claims: Claims;
  readonly halves: SplitReplicas;
  /** The shards that were placed here but had no replica at the last check. */
  private missing: ReadonlySet<ShardId> = new Set();
  private isConfirmed = false;
  /** Set by `hurryRemovals`, until no removal is left. */
  private isHurried = false;
  removed = 0;

  constructor(
    private readonly parts: ReplicasParts,
    private readonly options: HostOptions,
  ) {
    this.repair = new ReplicaRepair({
      ...parts,
      options,
      create: async (shard, replicaId, level) => {
        await parts.keepMap();
        await parts.directoryLevel.raise(level);
        return createReplica(parts, options, shard, replicaId);
      },
      onCreated: (group) => this.begin(group),
    });
    this.removals = new RemovalPacing({
      clock: parts.clock,
      demand: () => parts.store.demand() + (parts.objects?.demand() ?? 0),
      isMoving: () => parts.maps.current.shards.some(isMoving),
      isAwaited: () => this.isRemovalAwaited,
    });
    const isChanging = (id: ShardId): boolean =>
      this.removing.has(id) || this.repair.isWaiting(id) || this.halves.isChanging(id);
    this.claims = new Claims({ ...parts, isChanging });
    this.halves = new SplitReplicas({
      ...parts,
      options,
      claims: this.claims,
      onCut: (group) => {
        for (const follower of parts.cutFollowers ?? []) follower.onCut(group);
      },
      onBegun: (group) => this.beginHalf(group),
      onDamaged: (replica) => this.repair.add(replica),
    });
  }

  /** Recovers the replicas from disk. */
  async open(): Promise<void> {
    const cleanups: Cleanups = {
      removeLater: (shardId) => {
        this.removing.add(shardId);
        this.leftovers.push(shardId);
      },
      openLater: (group) => this.halves.openLater(group),
    };
    const { opened, damaged, dormant } = await openGroups(
      { ...this.parts, claims: this.claims, cleanups },
      this.options,
    );
    for (const group of dormant) this.halves.addDormant(group);
    for (const group of opened) this.add(group);
    for (const replica of damaged) this.repair.add(replica);
  }

  start(): void {
    this.repair.start();
    this.halves.start();
    for (const shardId of this.leftovers.splice(0)) this.remove(shardId);
    for (const group of this.parts.groups) this.parts.groups.mark(group);
  }

  stop(): void {
    this.repair.stop();
    this.halves.stop();
  }

  /** The replicas that wait to be rebuilt. */
  get waiting(): Iterable<DamagedReplica> {
    return this.repair.waiting;
  }

  /** The ids of this node's active replicas and dormant split-off halves. */
  get ids(): ReadonlySet<ReplicaId> {
    return new Set([...[...this.parts.groups].map(({ replicaId }) => replicaId), ...this.halves.dormantIds]);
  }

  /** Whether a local replica is being rebuilt, created or removed. */
  get isReplacing(): boolean {
    for (const _ of this.repair.waiting) return true;
    return this.removing.size > 0;
  }

  /** Whether a replica's state is being split, cleared, or detached from its log. */
  get isChangingState(): boolean {
    return this.halves.isBusy || this.repair.isCreating || this.removing.size > 0;
  }

  /** Tells the running removals that a forced recovery waits for them. */
  hurryRemovals(): void {
    this.isHurried = this.removing.size > 0;
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      replicasRebuilt: this.repair.repaired,
      replicasRemoved: this.removed,
      splitsApplied: this.halves.splitsApplied,
    };
  }

  private add(group: Group): void {
    const { groups, maps } = this.parts;
    followPreferences(group, maps, this.options.nodeId);
    groups.add(group);
  }

  private begin(group: Group): void {
    const { groups, logger } = this.parts;
    this.add(group);
    logger.info({ shardId: group.shardId, replicaId: group.replicaId }, 'started a new replica');
    groups.mark(group);
  }

  /** Starts the replica of a split-off half, which inherits any damage of its parent. */
  private beginHalf(group: Group): void {
    const { damage } = this.parts.store;
    this.begin(group);
    const reason = damage.reasonOf(group.shardId);
    if (reason !== undefined) damage.onDamaged(group.shardId, reason);
  }

  /** Adopts the map if it is newer. Throws CONFIG if it belongs to another cluster. */
  adopt(map: ClusterMap): boolean {
    const { maps, groups } = this.parts;
    if (!maps.adopt(map)) return false;
    for (const group of groups) followPreferences(group, maps, this.options.nodeId);
    this.removeObsolete();
    return true;
  }

  /**
   * Adopts a map that was the manager's current one during this incarnation, which allows removals. Throws CONFIG if it
   * belongs to another cluster.
   */
  confirm(map: ClusterMap): boolean {
    this.isConfirmed = true;
    const isNewer = this.adopt(map);
    if (!isNewer) this.removeObsolete();
    return isNewer;
  }

  private removeObsolete(): void {
    const { maps, groups, store, logger } = this.parts;
    if (!this.isConfirmed || !maps.isFounded) return;
    for (const group of [...groups]) {
      const shard = maps.shard(group.shardId);
      if (shard === undefined || isPlacedOn(shard, this.options.nodeId) || group.installing) continue;
      // A leader that the map places elsewhere is already deposed (invariant 1). It is removed by a later step, once it
      // has noticed. A sole voter from a rolled-back disk would never notice, and is removed now.
      if (group.raft.isLeader && !group.isOfOlderDisk) continue;
      logger.info(
        { shardId: shard.id, replicaId: group.replicaId },
        'removing a replica that the map places elsewhere',
      );
      this.release(group);
      this.remove(shard.id);
    }
    for (const { shardId } of [...this.repair.waiting]) {
      const shard = maps.shard(shardId);
      if (shard === undefined || isPlacedOn(shard, this.options.nodeId)) continue;
      this.repair.drop(shardId);
      // The old state is removed, because it would use space and block its split-off halves.
      if (this.repair.isWaiting(shardId) || !store.places.isOpen(shardId)) continue;
      // A replica that was found damaged at start is still in the log, and would pin its segments.
      this.parts.wal.appendTombstone(shardId);
      this.remove(shardId);
    }
  }

  /**
   * A removal holds back the space that it frees, a forced recovery, the replacement of a damaged replica, and a new
   * replica of the same keys.
   */
  private get isRemovalAwaited(): boolean {
    const { diskSpace, groups, store, maps } = this.parts;
    if (this.isHurried || groups.hasEnded || (diskSpace !== undefined && diskSpace.state !== 'roomy')) return true;
    if (store.damage.index !== undefined || [...store.damage.known()].length > 0) return true;
    for (const group of groups) if (group.damage !== undefined) return true;
    const isBlocked = (id: ShardId): boolean => this.removing.has(id) || this.halves.isExpected(id);
    const isMissing = (shard: MapShard): boolean =>
      groups.get(shard.id) === undefined && isPlacedOn(shard, this.options.nodeId);
    return allShards(maps.current).some((shard) => isMissing(shard) && isBlocked(shard.id));
  }

  private remove(shardId: ShardId): void {
    this.removing.add(shardId);
    this.removeData(shardId).catch((error: unknown) => this.parts.groups.fail(error));
  }

  private async removeData(shardId: ShardId): Promise<void> {
    await commit(this.parts.wal);
    await this.removals.run((work) => this.parts.store.removeShard(shardId, work));
    this.removed++;
    this.removing.delete(shardId);
    if (this.removing.size === 0) this.isHurried = false;
  }

  /** From here on, no output of the replica reaches the log, the state or the network. The caller commits the log. */
  private release(group: Group): void {
    this.halves.leaveVoters(group);
    this.end(group);
  }

  private end(group: Group): void {
    const { groups, removalFollowers, wal } = this.parts;
    group.isRemoved = true;
    groups.remove(group);
    for (const follower of removalFollowers) follower.onRemoved(group);
    // The next turn sends the resulting responses.
    groups.schedule();
    wal.appendTombstone(group.shardId);
  }

  /**
   * Discards the local replica of a shard and rebuilds it from the leader. Throws WRONG_SHARD if there is none, BUSY
   * during a membership change, and NO_QUORUM if the other voters are not a majority.
   */
  rebuild(shardId: ShardId, reason: string): void {
    const group = this.parts.groups.get(shardId);
    if (group === undefined && this.repair.isWaiting(shardId)) {
      throw new RingraftError(
        'BUSY',
        `the replica of shard ${shardId} is already being rebuilt; wait until that has finished`,
      );
    }
    if (group === undefined) throw new RingraftError('WRONG_SHARD', `this node has no replica of shard ${shardId}`);
    checkDispensable(group);
    this.replace(group, reason);
  }

  /** Like `rebuild`, for a replica whose successor is already a learner (`successors.ts`). */
  giveWay(group: Group, reason: string, successor: ReplicaId): void {
    this.replace(group, reason, successor);
  }

  private replace(group: Group, reason: string | undefined, successor?: ReplicaId): void {
    const { shardId, replicaId } = group;
    this.release(group);
    this.removing.add(shardId);
    commit(this.parts.wal).then(
      () => {
        this.removing.delete(shardId);
        this.repair.add({ shardId, replicaId, reason }, successor);
      },
      (error: unknown) => this.parts.groups.fail(error),
    );
  }

  /**
   * Rebuilds replicas that may have lost entries and votes. Shards split off from them do not inherit their votes.
   * Resolves once no restart can bring the old replicas back.
   */
  async condemn(condemned: readonly Group[], isLostHalf: (id: ReplicaId) => boolean, reason: string): Promise<void> {
    const { wal, clock, groups } = this.parts;
    for (const group of condemned) {
      this.end(group);
      this.removing.add(group.shardId);
    }
    this.halves.dropDormant(isLostHalf);
    await commit(wal);
    // The new replica clears the state, so a running snapshot installation must finish first.
    while (condemned.some(({ installing }) => installing) && !groups.hasEnded) await pause(clock, installPollMs);
    for (const { shardId, replicaId } of condemned) {
      this.removing.delete(shardId);
      this.repair.add({ shardId, replicaId, reason });
    }
  }

  /**
   * Handles a leader's invitation to host a replica. Throws BUSY if the local map does not place it here, or the node
   * is not ready.
   */
  accept({ shardId, term, configurationIndex, members }: Invitation): void {
    const id = shardId as ShardId;
    const shard = this.parts.maps.shard(id);
    const isInTheWay = this.removing.has(id) || this.halves.isExpected(id);
    if (shard === undefined || !isPlacedOn(shard, this.options.nodeId) || isInTheWay) {
      throw new RingraftError(
        'BUSY',
        `this node cannot create a replica of shard ${shardId} yet: its cluster map does not assign the shard to it, or a removal or split is in progress; retry shortly`,
      );
    }
    const group = this.parts.groups.get(id);
    if (group === undefined) {
      if (!this.repair.isWaiting(id)) this.repair.add({ shardId: id, replicaId: noReplica, reason: undefined });
      return;
    }
    const { raft, replicaId } = group;
    if (members.includes(replicaId) || raft.isLeader || group.installing || term < raft.currentTerm) return;
    const { voters, learners } = raft.configuration;
    const isMember = voters.includes(replicaId) || learners.includes(replicaId);
    // This is a stale invitation from before the replica was added.
    if (isMember && raft.configurationIndex >= configurationIndex) return;
    this.parts.logger.info(
      { shardId, replicaId },
      'found a stale replica of a shard that was moved away: replacing it',
    );
    this.replace(group, undefined);
  }

  /**
   * Reconciles the local replicas, and the membership of the groups led here, with the map. Returns whether anything
   * changed.
   */
  step(nowMs: number): boolean {
    // A split counts as a change, because the manager is waiting for the new half's report.
    let hasChanged = this.parts.maps.isSplitting;
    this.removeObsolete();
    this.halves.wake();
    this.beginMissing();
    for (const group of this.parts.groups) {
      if (!group.raft.isLeader) continue;
      const shard = this.parts.maps.shard(group.shardId);
      const step = shard === undefined ? undefined : stepTowards(group, shard, nowMs, this.parts.logger);
      if (step === undefined) {
        this.inviteSilentVoters(group);
        continue;
      }
      hasChanged = true;
      if (step === 'changed') this.parts.groups.mark(group);
      else this.invite(group, step.invite);
    }
    return hasChanged;
  }

  /**
   * Creates a replica that is placed here but was missing at two checks in a row. Its invitation, or the result of it,
   * was lost.
   */
  private beginMissing(): void {
    const { maps } = this.parts;
    const missing = new Set<ShardId>();
    for (const { id, replicas, isLost } of this.isConfirmed ? allShards(maps.current) : []) {
      if (isLost === true) continue;
      if (this.parts.groups.get(id) !== undefined || this.removing.has(id) || this.repair.isWaiting(id)) continue;
      if (replicas.every(({ nodeId }) => nodeId !== this.options.nodeId) || this.halves.isExpected(id)) continue;
      missing.add(id);
      if (this.missing.has(id)) this.repair.add({ shardId: id, replicaId: noReplica, reason: undefined });
    }
    this.missing = missing;
  }

  /**
   * Invites live nodes whose voter does not respond. Such a node may run on a rolled-back disk that has only an earlier
   * replica of the shard.
   */
  private inviteSilentVoters(group: Group): void {
    const { raft, nodes } = group;
    const { voters, outgoing, learners } = raft.configuration;
    if (outgoing.length > 0 || !raft.isConfigurationCommitted) return;
    for (const id of voters) {
      const node = nodes.get(id);
      if (node === undefined || raft.progressOf(id)?.isActive !== false || !this.parts.isHeard?.(node)) continue;
      const isReplaced = learners.some((other) => nodes.get(other) === node && raft.progressOf(other)?.isActive);
      if (!isReplaced) this.invite(group, node);
    }
  }

  private invite({ shardId, raft }: Group, node: NodeId): void {
    const { voters, learners } = raft.configuration;
    const invitation: Invitation = {
      op: 'hostReplica',
      shardId,
      term: raft.currentTerm,
      configurationIndex: raft.configurationIndex,
      members: [...voters, ...learners],
    };
    const { bus, logger } = this.parts;
    try {
      bus.publish('client', adminSubject(this.options.cluster, node), Buffer.from(JSON.stringify(invitation)));
    } catch (error) {
      logger.warn(
        { shardId, node, error: messageOf(error) },
        'could not ask a node to create its replica of a shard: will retry. If this recurs, check that node with `kvctl status`',
      );
    }
  }

  /** The reports of the groups led here that do not match the map. */
  reports(): readonly ShardReport[] {
    const reports: ShardReport[] = [];
    for (const group of this.parts.groups) {
      const shard = this.parts.maps.shard(group.shardId);
      const report = shard === undefined ? undefined : reportOf(group, shard);
      if (report !== undefined) reports.push(report);
    }
    return reports;
  }
}
