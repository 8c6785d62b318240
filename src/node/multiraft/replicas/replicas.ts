/**
 * The replicas this node holds: found at the start, begun when a shard's leader invites, begun anew when they cannot go
 * on, removed when the map places them elsewhere.
 *
 * Invariants:
 * 1. A replica is removed only when the map, which the system shard keeps, neither places nor tolerates it here any more;
 *    by then the shard's leader has committed a configuration without it. A map that is older than the replica proves
 *    nothing: what an earlier life saved, or others pass on, counts only once the manager has shown its map in this life.
 * 2. Of a removed replica the tombstone in the log is durable before its data go, so that no start brings it back.
 * 3. While a shard is being removed no new replica of it begins.
 * 4. A map that places a replica here is on the disk before the replica exists: a start with an older one would find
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
  type ClusterMap,
  type MapShard,
  type ShardReport,
} from '../../../protocol/wire/index.js';
import type { NodeMetadata, StateMachine } from '../../../storage/state-machine/index.js';
import type { Wal } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { allShards, isPlacedOn, type LocalMap } from '../map/local-map.js';
import { Claims } from './claims.js';
import type { DirectoryLevel } from './directory-level.js';
import { checkDispensable, reportOf, stepTowards } from './membership.js';
import { commit, createReplica, type DamagedReplica, openGroups } from './open-groups.js';
import { ReplicaRepair } from './replica-repair.js';
import { SplitReplicas } from './split-replicas.js';

export type RemovalFollower = {
  /** The replica takes part no more: what waits for it must be answered. */
  onRemoved(group: Group): void;
};

export type CutFollower = {
  /** A split has taken keys from the replica. */
  onCut(group: Group): void;
};

export type ReplicasParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly wal: Wal;
  readonly store: StateMachine;
  readonly notebook: Pick<NodeMetadata, 'firstStart' | 'noteFirstStart'>;
  readonly maps: LocalMap;
  readonly directoryLevel: DirectoryLevel;
  readonly groups: RaftGroups;
  readonly removalFollowers: readonly RemovalFollower[];
  readonly cutFollowers?: readonly CutFollower[];
  /** Resolves once the map, or a newer one, is durable. */
  readonly keepMap: () => Promise<void>;
  /** Whether the node's envelopes arrive. */
  readonly isHeard?: (node: NodeId) => boolean;
  /** See `HostParts`. */
  readonly lostState?: (shardId: ShardId) => string | undefined;
};

const installLookMs = 20;

export type Invitation = Extract<AdminRequest, { op: 'hostReplica' }>;

export class Replicas {
  private readonly removing = new Set<ShardId>();
  private readonly repair: ReplicaRepair;
  readonly claims: Claims;
  readonly halves: SplitReplicas;
  /** Placed here and not there, at the last look. */
  private missing: ReadonlySet<ShardId> = new Set();
  private isConfirmed = false;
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
    const isChanging = (id: ShardId): boolean =>
      this.removing.has(id) || this.repair.isWaiting(id) || this.halves.isChanging(id);
    this.claims = new Claims({ ...parts, isChanging });
    this.halves = new SplitReplicas({
      ...{ ...parts, options, claims: this.claims },
      onCut: (group) => {
        for (const follower of parts.cutFollowers ?? []) follower.onCut(group);
      },
      onBegun: (group) => this.beginHalf(group),
      onDamaged: (replica) => this.repair.add(replica),
    });
  }

  /** Brings back what the disk holds. */
  async open(): Promise<void> {
    const { opened, damaged, dormant } = await openGroups({ ...this.parts, claims: this.claims }, this.options);
    for (const group of dormant) this.halves.addDormant(group);
    for (const group of opened) this.parts.groups.add(group);
    for (const replica of damaged) this.repair.add(replica);
  }

  start(): void {
    this.repair.start();
    for (const group of this.parts.groups) this.parts.groups.mark(group);
  }

  stop(): void {
    this.repair.stop();
    this.halves.stop();
  }

  /** What waits to be begun anew. */
  get waiting(): Iterable<DamagedReplica> {
    return this.repair.waiting;
  }

  /** The ids under which this node takes part, or is going to in the half of a split. */
  get ids(): ReadonlySet<ReplicaId> {
    return new Set([...[...this.parts.groups].map(({ replicaId }) => replicaId), ...this.halves.dormantIds]);
  }

  /** Whether a replica of this node is being replaced, begun or removed. */
  get isReplacing(): boolean {
    for (const _ of this.repair.waiting) return true;
    return this.removing.size > 0;
  }

  /** Whether a state is being split, cleared, or parted from its log. */
  get isChangingState(): boolean {
    return this.halves.isBusy || this.repair.isCreating || this.removing.size > 0;
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      replicasRebuilt: this.repair.repaired,
      replicasRemoved: this.removed,
      splitsApplied: this.halves.splitsApplied,
    };
  }

  private begin(group: Group): void {
    const { groups, logger } = this.parts;
    groups.add(group);
    logger.info({ shardId: group.shardId, replicaId: group.replicaId }, 'began a new replica');
    groups.mark(group);
  }

  /** What was wrong with the whole is wrong with its half. */
  private beginHalf(group: Group): void {
    const { damage } = this.parts.store;
    this.begin(group);
    const reason = damage.reasonOf(group.shardId);
    if (reason !== undefined) damage.onDamaged(group.shardId, reason);
  }

  /** Takes a newer map over. Throws CONFIG for one of another cluster. */
  adopt(map: ClusterMap): boolean {
    const { maps, groups } = this.parts;
    if (!maps.adopt(map)) return false;
    for (const group of groups) {
      const preferred = maps.shard(group.shardId)?.replicas[0]?.nodeId;
      if (preferred !== undefined) group.preferredNode = preferred;
    }
    this.removeObsolete();
    return true;
  }

  /** The manager's map as of a moment in this life. Throws CONFIG for one of another cluster. */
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
      // By invariant 1 it leads nobody; it will notice, and the next step removes it. A sole voter from an older disk would never notice.
      if (group.raft.isLeader && !group.isOfOlderDisk) continue;
      logger.info({ shardId: shard.id, replicaId: group.replicaId }, 'its place is elsewhere: removing a replica');
      this.release(group);
      this.removing.add(shard.id);
      this.removeData(shard).catch((error: unknown) => groups.fail(error));
    }
    for (const { shardId } of [...this.repair.waiting]) {
      const shard = maps.shard(shardId);
      if (shard === undefined || isPlacedOn(shard, this.options.nodeId)) continue;
      this.repair.drop(shardId);
      // Its old state would take space, and be in the way of its halves.
      if (this.repair.isWaiting(shardId) || !store.places.isOpen(shardId)) continue;
      // A replica that was found damaged at the start is still in the log, and would keep its segments.
      this.parts.wal.appendTombstone(shardId);
      this.removing.add(shardId);
      this.removeData(shard).catch((error: unknown) => groups.fail(error));
    }
  }

  private async removeData(shard: MapShard): Promise<void> {
    await commit(this.parts.wal);
    await this.parts.store.removeShard(shard.id);
    this.removed++;
    this.removing.delete(shard.id);
  }

  /** From here on nothing of the replica reaches log, state or network. The caller commits the log. */
  private release(group: Group): void {
    this.halves.leaveVoters(group);
    this.end(group);
  }

  private end(group: Group): void {
    const { groups, removalFollowers, wal } = this.parts;
    group.isRemoved = true;
    groups.remove(group);
    for (const follower of removalFollowers) follower.onRemoved(group);
    // Their answers leave with the next turn.
    groups.schedule();
    wal.appendTombstone(group.shardId);
  }

  /**
   * Gives up this node's replica of a shard and has it replaced by a new one, brought up from the leader. Throws
   * WRONG_SHARD when there is none, BUSY while the membership changes, NO_QUORUM when the others are no majority.
   */
  rebuild(shardId: ShardId, reason: string): void {
    const group = this.parts.groups.get(shardId);
    if (group === undefined && this.repair.isWaiting(shardId)) {
      throw new RingraftError('BUSY', `the replica of shard ${shardId} is being rebuilt already`);
    }
    if (group === undefined) throw new RingraftError('WRONG_SHARD', `this node holds no replica of shard ${shardId}`);
    checkDispensable(group);
    this.replace(group, reason);
  }

  /** The same for a replica whose successor is a learner already (`successors.ts`). */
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
   * Has replicas replaced that may have forgotten entries and votes. They leave no vote to their halves. Resolves once no start can bring
   * them back.
   */
  async condemn(condemned: readonly Group[], isLostHalf: (id: ReplicaId) => boolean, reason: string): Promise<void> {
    const { wal, clock, groups } = this.parts;
    for (const group of condemned) {
      this.end(group);
      this.removing.add(group.shardId);
    }
    this.halves.dropDormant(isLostHalf);
    await commit(wal);
    // The new replica clears the state, which an installation must not write to afterwards.
    while (condemned.some(({ installing }) => installing) && !groups.hasEnded) await pause(clock, installLookMs);
    for (const { shardId, replicaId } of condemned) {
      this.removing.delete(shardId);
      this.repair.add({ shardId, replicaId, reason });
    }
  }

  /** A shard's leader wants a replica here. Throws BUSY when this node does not know why, or is not ready. */
  accept({ shardId, term, configurationIndex, members }: Invitation): void {
    const id = shardId as ShardId;
    const shard = this.parts.maps.shard(id);
    const isInTheWay = this.removing.has(id) || this.halves.isExpected(id);
    if (shard === undefined || !isPlacedOn(shard, this.options.nodeId) || isInTheWay) {
      throw new RingraftError('BUSY', `the map of this node does not place shard ${shardId} here, or not yet`);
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
    // An old invitation, from before this replica was taken in.
    if (isMember && raft.configurationIndex >= configurationIndex) return;
    this.parts.logger.info({ shardId, replicaId }, 'a replica from before it was moved away: beginning a new one');
    this.replace(group, undefined);
  }

  /** Follows the map, and leads the membership of the groups led here towards it; whether something changed. */
  step(nowMs: number): boolean {
    // The manager waits to hear of the new half.
    let hasChanged = this.parts.maps.isSplitting;
    this.removeObsolete();
    this.halves.wake();
    this.beginMissing();
    for (const group of this.parts.groups) {
      if (!group.raft.isLeader) continue;
      const shard = this.parts.maps.shard(group.shardId);
      const step = shard === undefined ? undefined : stepTowards(group, shard, nowMs, this.parts.logger);
      if (step === undefined) {
        this.inviteMuteVoters(group);
        continue;
      }
      hasChanged = true;
      if (step === 'changed') this.parts.groups.mark(group);
      else this.invite(group, step.invite);
    }
    return hasChanged;
  }

  /** A replica that is placed here, and that nobody invites to: the invitation was lost, or what came of it. */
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

  /** A node that is heard, and whose voter does not answer, may have that voter's predecessor on an older copy of its disk. */
  private inviteMuteVoters(group: Group): void {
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
      logger.warn({ shardId, node, error: messageOf(error) }, 'could not invite a node');
    }
  }

  /** Of the groups led here, those that are not as the map wants them. */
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
