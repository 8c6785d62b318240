/**
 * Creates the replicas of shards that result from a split. Each one takes the replica id that its parent has on this
 * node. It starts with all its data when the split entry is applied. It starts empty if a snapshot of the parent skips
 * that entry, or the parent is discarded before applying it.
 *
 * Invariants:
 * 1. The saved map contains the new child shard before any local state is split for it.
 * 2. The child shard's group is in the log before the parent releases its keys, and participates only afterwards. So it
 *    never votes while the parent still has the keys, and is created under that id only once.
 * 3. Before the child shard participates, the parent's log is released past the split, so no entry is ever replayed on
 *    the child shard's keys.
 */
import { pause, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { MapShard, SplitRecord } from '../../../protocol/wire/index.js';
import { type Configuration, decodeConfiguration, EntryType } from '../../../raft/index.js';
import { type ShardPosition, type SplitListener, splitRecordOf } from '../../../storage/state-machine/index.js';
import type { RecoveredGroup } from '../../../storage/wal/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { isPlacedOn } from '../map/local-map.js';
import { isChosenByRecovery } from './forced-replicas.js';
import {
  commitLog,
  type DamagedReplica,
  emptyGroupLog,
  type OpenGroupsDeps,
  releaseLogUpTo,
  resumeGroup,
} from './open-groups.js';
import type { RangeClaims } from './range-claims.js';

const mapPollMs = 20;

export type SplitReplicasDeps = HostContext &
  OpenGroupsDeps & {
    readonly claims: RangeClaims;
    /** Resolves once the map, or a newer one, is durable. */
    readonly persistMap: () => Promise<void>;
    /** Called when a split has moved keys out of the group. */
    readonly onSplit: (group: RaftGroup) => void;
    readonly onStarted: (group: RaftGroup) => void;
    readonly onDamaged: (replica: DamagedReplica) => void;
  };

export class SplitReplicas implements SplitListener {
  /** The child shards that are in the log but whose range is still covered by an ancestor's state. */
  private readonly dormantGroups = new Map<ShardId, RecoveredGroup>();
  /** The child shards whose states are being created, opened or removed. */
  private readonly changingShards = new Set<ShardId>();
  /** The parent and its position right after the split, by the new child shard's id. */
  private readonly splitPoints = new Map<ShardId, { readonly group: RaftGroup; readonly position: ShardPosition }>();
  /** The parent shards whose states are being split. */
  private readonly splittingShards = new Set<ShardId>();
  private readonly deferredShards: ShardId[] = [];
  private isStopped = false;
  splitsApplied = 0;

  constructor(private readonly deps: SplitReplicasDeps) {}

  /** Opens the replicas that were passed to `openLater`. */
  start(): void {
    for (const shardId of this.deferredShards.splice(0)) this.startInBackground(shardId);
  }

  /** Keeps a replica, split off or not, dormant until `start` has opened its state in the background. */
  openLater(group: RecoveredGroup): void {
    this.addDormant(group);
    this.changingShards.add(group.shardId);
    this.deferredShards.push(group.shardId);
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Registers a dormant child shard that an earlier incarnation left in the log. */
  addDormant(group: RecoveredGroup): void {
    this.dormantGroups.set(group.shardId, group);
  }

  /** Whether a split has started and the replica of its new child shard is not running yet. */
  get isBusy(): boolean {
    return this.splittingShards.size + this.changingShards.size > 0;
  }

  get dormantIds(): readonly ReplicaId[] {
    return [...this.dormantGroups.values()].map(({ replicaId }) => replicaId);
  }

  /**
   * Discards the matching dormant child shards, which then never participate under their ids. The caller commits the
   * log.
   */
  dropDormant(isLost: (id: ReplicaId) => boolean): void {
    for (const { shardId, replicaId } of [...this.dormantGroups.values()]) {
      if (!isLost(replicaId)) continue;
      this.deps.wal.appendTombstone(shardId);
      this.dormantGroups.delete(shardId);
    }
  }

  isChanging(shardId: ShardId): boolean {
    return this.changingShards.has(shardId);
  }

  /** Whether a split is responsible for the shard's local replica, so that no other component may create one. */
  isPendingFromSplit(shardId: ShardId): boolean {
    return (
      this.dormantGroups.has(shardId) ||
      this.changingShards.has(shardId) ||
      this.deps.claims.isCoveredByAncestor(shardId)
    );
  }

  async prepare(shardId: ShardId, { into }: SplitRecord, voters: Configuration['voters']): Promise<boolean> {
    const { clock, groups, localMap } = this.deps;
    const group = groups.get(shardId);
    const canContinue = (): boolean => group?.isRemoved === false && !groups.hasNodeEnded && !this.isStopped;
    while (canContinue() && localMap.shard(into) === undefined) await pause(clock, mapPollMs);
    if (group === undefined || !canContinue()) return false;
    await this.persistChildGroups(group, voters, [localMap.shard(into) as MapShard]);
    if (canContinue()) this.splittingShards.add(shardId);
    return canContinue();
  }

  /** Resolves once a snapshot of the group whose range ends at `arcEnd` may be installed. */
  async prepareSnapshot(group: RaftGroup, arcEnd: number): Promise<void> {
    const { localMap, store } = this.deps;
    const claimEnd = store.arcOf(group.shardId)?.end ?? 0;
    const skippedChildShards = localMap
      .childShardsOf(group.shardId)
      .filter(({ arcStart }) => arcStart >= arcEnd && arcStart < claimEnd);
    if (skippedChildShards.length > 0)
      await this.persistChildGroups(group, store.positionOf(group.shardId).configuration.voters, skippedChildShards);
  }

  /**
   * Called before a replica is removed. For each of its committed but unapplied splits, logs a replica of the new child
   * shard, because that child shard counts on this node's vote. The caller commits the log. The splits in a snapshot that is
   * being installed have no entries, and `prepareSnapshot` has logged their replicas.
   */
  persistPendingChildVoters(group: RaftGroup): void {
    const { localMap, store } = this.deps;
    const { raft, shardId } = group;
    if (localMap.childShardsOf(shardId).length === 0 || raft.isInstallingSnapshot) return;
    let { voters } = store.positionOf(shardId).configuration;
    for (const entry of raft.unappliedEntries.filter(({ index }) => index <= raft.commitIndex)) {
      if (entry.type === EntryType.Configuration) ({ voters } = decodeConfiguration(entry.data));
      const into = splitRecordOf(entry)?.into;
      const childShard = into === undefined ? undefined : localMap.shard(into);
      if (childShard !== undefined) this.appendChildGroupsToLog(group, voters, [childShard]);
    }
  }

  private async persistChildGroups(
    parentGroup: RaftGroup,
    voters: Configuration['voters'],
    childShards: readonly MapShard[],
  ): Promise<void> {
    await this.deps.persistMap();
    if (parentGroup.isRemoved || this.isStopped) return;
    this.appendChildGroupsToLog(parentGroup, voters, childShards);
    await commitLog(this.deps.wal);
  }

  /** Learners get no replica of a child shard, unless a forced recovery has chosen them. */
  private appendChildGroupsToLog(
    { replicaId }: RaftGroup,
    voters: Configuration['voters'],
    childShards: readonly MapShard[],
  ): void {
    const { wal, claims, options } = this.deps;
    for (const childShard of childShards) {
      const isForced = isChosenByRecovery(childShard, options.nodeId, replicaId);
      if (!voters.includes(replicaId) && !isForced) continue;
      // A replica that a forced recovery created from a discarded replica's state has a new id. Its child shard
      // replaces a dormant one with the old id.
      const dormantGroup = this.dormantGroups.get(childShard.id);
      if (dormantGroup !== undefined && (dormantGroup.replicaId === replicaId || !isForced)) continue;
      if (!isPlacedOn(childShard, options.nodeId) || !claims.isCoveredByAncestor(childShard.id)) continue;
      const group = emptyGroupLog(childShard.id, replicaId);
      wal.appendGroup(childShard.id, replicaId, group.snapshot);
      this.dormantGroups.set(childShard.id, group);
    }
  }

  onSplit(shardId: ShardId, { into }: SplitRecord): void {
    const { groups, store, onSplit } = this.deps;
    this.changingShards.add(into);
    this.splitsApplied++;
    const group = groups.get(shardId);
    if (group === undefined) return;
    this.splitPoints.set(into, { group, position: store.positionOf(shardId) });
    onSplit(group);
  }

  onSplitEnded(shardId: ShardId, { into }: SplitRecord): void {
    this.splittingShards.delete(shardId);
    if (!this.changingShards.has(into)) return;
    const { wal, logger } = this.deps;
    const splitPoint = this.splitPoints.get(into);
    this.splitPoints.delete(into);
    if (splitPoint?.group.isRemoved === false) releaseLogUpTo(wal, splitPoint.group, splitPoint.position);
    logger.info({ shardId, into }, 'split a shard');
    this.startInBackground(into);
  }

  /** Starts the child shards that were dormant and whose range no ancestor's local state covers any more. */
  startUncoveredChildShards(): void {
    const { groups, claims } = this.deps;
    // An ancestor's installed snapshot reaches the log a few turns after the engine. The child shard waits until it has.
    const isInstalling = (shardId: ShardId): boolean =>
      claims.ancestorsOf(shardId).some((id) => groups.get(id)?.isInstallingSnapshot);
    for (const shardId of [...this.dormantGroups.keys()].sort((a, b) => a - b)) {
      if (!this.changingShards.has(shardId) && !claims.isCoveredByAncestor(shardId) && !isInstalling(shardId))
        this.startInBackground(shardId);
    }
  }

  private startInBackground(shardId: ShardId): void {
    if (this.isStopped) return;
    this.changingShards.add(shardId);
    this.startReplica(shardId).catch((error: unknown) => this.deps.groups.fail(error));
  }

  private async startReplica(shardId: ShardId): Promise<void> {
    const { store, wal, localMap, groups, options, onStarted, onDamaged } = this.deps;
    const shard = localMap.shard(shardId) as MapShard;
    if (!store.isShardOpen(shardId)) await store.openShard(shardId);
    if (this.isStopped || groups.hasNodeEnded) return;
    const recovered = this.dormantGroups.get(shardId);
    const resumeResult = recovered && resumeGroup(this.deps, options, shard, recovered, store.positionOf(shardId));
    if (resumeResult === undefined) await store.removeShard(shardId);
    else await commitLog(wal);
    if (this.isStopped || groups.hasNodeEnded) return;
    const wasDropped = !this.dormantGroups.delete(shardId);
    this.changingShards.delete(shardId);
    if (resumeResult === undefined) return;
    if (wasDropped) onDamaged({ shardId, replicaId: resumeResult.replicaId, reason: undefined });
    else if ('raft' in resumeResult) onStarted(resumeResult);
    else onDamaged(resumeResult);
  }
}
