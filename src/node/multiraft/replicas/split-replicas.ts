/**
 * Creates the replicas of shards that result from a split. Each one takes the replica id that its parent has on this
 * node. It starts with all its data when the split entry is applied. It starts empty if a snapshot of the parent skips
 * that entry, or the parent is discarded before applying it.
 *
 * Invariants:
 * 1. The saved map contains the new half before any local state is split for it.
 * 2. The half's group is in the log before the parent releases its keys, and participates only afterwards. So it never
 *    votes while the parent still has the keys, and is created under that id only once.
 * 3. Before the half participates, the parent's log is released past the split, so no entry is ever replayed on the
 *    half's keys.
 */
import { type Clock, type Logger, pause, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { MapShard, SplitRecord } from '../../../protocol/wire/index.js';
import { type Configuration, decodeConfiguration, EntryType } from '../../../raft/index.js';
import {
  type ShardPosition,
  type SplitFollower,
  type StateMachine,
  splitOrderOf,
} from '../../../storage/state-machine/index.js';
import type { RecoveredGroup } from '../../../storage/wal/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import { isPlacedOn } from '../map/local-map.js';
import type { Claims } from './claims.js';
import { isChosen } from './forced-replicas.js';
import {
  commit,
  type DamagedReplica,
  emptyGroup,
  type OpenGroupsParts,
  releaseUpTo,
  resumeGroup,
} from './open-groups.js';

const mapPollMs = 20;

export type SplitReplicasParts = OpenGroupsParts & {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: StateMachine;
  readonly options: HostOptions;
  readonly groups: RaftGroups;
  readonly claims: Claims;
  /** Resolves once the map, or a newer one, is durable. */
  readonly keepMap: () => Promise<void>;
  /** Called when a split has moved keys out of the group. */
  readonly onCut: (group: Group) => void;
  readonly onBegun: (group: Group) => void;
  readonly onDamaged: (replica: DamagedReplica) => void;
};

export class SplitReplicas implements SplitFollower {
  /** The halves that are in the log but whose range is still covered by an ancestor's state. */
  private readonly dormant = new Map<ShardId, RecoveredGroup>();
  /** The halves whose states are being created, opened or removed. */
  private readonly changing = new Set<ShardId>();
  /** The parent and its position right after the split, by the new half's id. */
  private readonly cuts = new Map<ShardId, { readonly group: Group; readonly position: ShardPosition }>();
  /** The parent shards whose states are being split. */
  private readonly cutting = new Set<ShardId>();
  private readonly deferred: ShardId[] = [];
  private isStopped = false;
  splitsApplied = 0;

  constructor(private readonly parts: SplitReplicasParts) {}

  /** Opens the replicas that were passed to `openLater`. */
  start(): void {
    for (const shardId of this.deferred.splice(0)) this.change(shardId);
  }

  /** Keeps a replica, split off or not, dormant until `start` has opened its state in the background. */
  openLater(group: RecoveredGroup): void {
    this.addDormant(group);
    this.changing.add(group.shardId);
    this.deferred.push(group.shardId);
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Registers a dormant half that an earlier incarnation left in the log. */
  addDormant(group: RecoveredGroup): void {
    this.dormant.set(group.shardId, group);
  }

  /** Whether a split has started and the replica of its new half is not running yet. */
  get isBusy(): boolean {
    return this.cutting.size + this.changing.size > 0;
  }

  get dormantIds(): readonly ReplicaId[] {
    return [...this.dormant.values()].map(({ replicaId }) => replicaId);
  }

  /** Discards the matching dormant halves, which then never participate under their ids. The caller commits the log. */
  dropDormant(isLost: (id: ReplicaId) => boolean): void {
    for (const { shardId, replicaId } of [...this.dormant.values()]) {
      if (!isLost(replicaId)) continue;
      this.parts.wal.appendTombstone(shardId);
      this.dormant.delete(shardId);
    }
  }

  isChanging(shardId: ShardId): boolean {
    return this.changing.has(shardId);
  }

  /** Whether a split is responsible for the shard's local replica, so that no other component may create one. */
  isExpected(shardId: ShardId): boolean {
    return this.dormant.has(shardId) || this.changing.has(shardId) || this.parts.claims.isCovered(shardId);
  }

  async prepare(shardId: ShardId, { into }: SplitRecord, voters: Configuration['voters']): Promise<boolean> {
    const { clock, groups, maps } = this.parts;
    const group = groups.get(shardId);
    const goesOn = (): boolean => group?.isRemoved === false && !groups.hasEnded && !this.isStopped;
    while (goesOn() && maps.shard(into) === undefined) await pause(clock, mapPollMs);
    if (group === undefined || !goesOn()) return false;
    await this.sow(group, voters, [maps.shard(into) as MapShard]);
    if (goesOn()) this.cutting.add(shardId);
    return goesOn();
  }

  /** Resolves once a snapshot of the group whose range ends at `arcEnd` may be installed. */
  async prepareSnapshot(group: Group, arcEnd: number): Promise<void> {
    const { maps, store } = this.parts;
    const claimEnd = store.places.arcOf(group.shardId)?.end ?? 0;
    const skipped = maps.halvesOf(group.shardId).filter(({ arcStart }) => arcStart >= arcEnd && arcStart < claimEnd);
    if (skipped.length > 0) await this.sow(group, store.places.positionOf(group.shardId).configuration.voters, skipped);
  }

  /**
   * Called before a replica is removed. For each of its committed but unapplied splits, logs a replica of the new half,
   * because that half counts on this node's vote. The caller commits the log.
   */
  leaveVoters(group: Group): void {
    const { maps, store } = this.parts;
    const { raft, shardId } = group;
    if (maps.halvesOf(shardId).length === 0) return;
    let { voters } = store.places.positionOf(shardId).configuration;
    for (const entry of raft.unapplied.filter(({ index }) => index <= raft.commitIndex)) {
      if (entry.type === EntryType.Configuration) ({ voters } = decodeConfiguration(entry.data));
      const into = splitOrderOf(entry)?.into;
      const half = into === undefined ? undefined : maps.shard(into);
      if (half !== undefined) this.appendGroups(group, voters, [half]);
    }
  }

  private async sow(old: Group, voters: Configuration['voters'], halves: readonly MapShard[]): Promise<void> {
    await this.parts.keepMap();
    if (old.isRemoved || this.isStopped) return;
    this.appendGroups(old, voters, halves);
    await commit(this.parts.wal);
  }

  /** Learners get no replica of a half, unless a forced recovery has chosen them. */
  private appendGroups({ replicaId }: Group, voters: Configuration['voters'], halves: readonly MapShard[]): void {
    const { wal, claims, options } = this.parts;
    for (const half of halves) {
      const isForced = isChosen(half, options.nodeId, replicaId);
      if (!voters.includes(replicaId) && !isForced) continue;
      // A replica that a forced recovery created from a discarded replica's state has a new id. Its split-off half
      // replaces a dormant one with the old id.
      const dormant = this.dormant.get(half.id);
      if (dormant !== undefined && (dormant.replicaId === replicaId || !isForced)) continue;
      if (!isPlacedOn(half, options.nodeId) || !claims.isCovered(half.id)) continue;
      const group = emptyGroup(half.id, replicaId);
      wal.appendGroup(half.id, replicaId, group.snapshot);
      this.dormant.set(half.id, group);
    }
  }

  onCut(shardId: ShardId, { into }: SplitRecord): void {
    const { groups, store, onCut } = this.parts;
    this.changing.add(into);
    this.splitsApplied++;
    const group = groups.get(shardId);
    if (group === undefined) return;
    this.cuts.set(into, { group, position: store.places.positionOf(shardId) });
    onCut(group);
  }

  onEnded(shardId: ShardId, { into }: SplitRecord): void {
    this.cutting.delete(shardId);
    if (!this.changing.has(into)) return;
    const { wal, logger } = this.parts;
    const cut = this.cuts.get(into);
    this.cuts.delete(into);
    if (cut?.group.isRemoved === false) releaseUpTo(wal, cut.group, cut.position);
    logger.info({ shardId, into }, 'split a shard');
    this.change(into);
  }

  /** Starts the split-off halves that were dormant and whose range no ancestor's local state covers any more. */
  wake(): void {
    const { groups, claims } = this.parts;
    // An ancestor's installed snapshot reaches the log a few turns after the engine. The half waits until it has.
    const isInstalling = (shardId: ShardId): boolean =>
      claims.originsOf(shardId).some((id) => groups.get(id)?.installing);
    for (const shardId of [...this.dormant.keys()].sort((one, other) => one - other)) {
      if (!this.changing.has(shardId) && !claims.isCovered(shardId) && !isInstalling(shardId)) this.change(shardId);
    }
  }

  private change(shardId: ShardId): void {
    if (this.isStopped) return;
    this.changing.add(shardId);
    this.begin(shardId).catch((error: unknown) => this.parts.groups.fail(error));
  }

  private async begin(shardId: ShardId): Promise<void> {
    const { store, wal, maps, groups, options, onBegun, onDamaged } = this.parts;
    const shard = maps.shard(shardId) as MapShard;
    if (!store.places.isOpen(shardId)) await store.openShard(shardId);
    if (this.isStopped || groups.hasEnded) return;
    const recovered = this.dormant.get(shardId);
    const found = recovered && resumeGroup(this.parts, options, shard, recovered, store.places.positionOf(shardId));
    if (found === undefined) await store.removeShard(shardId);
    else await commit(wal);
    if (this.isStopped || groups.hasEnded) return;
    const wasDropped = !this.dormant.delete(shardId);
    this.changing.delete(shardId);
    if (found === undefined) return;
    if (wasDropped) onDamaged({ shardId, replicaId: found.replicaId, reason: undefined });
    else if ('raft' in found) onBegun(found);
    else onDamaged(found);
  }
}
