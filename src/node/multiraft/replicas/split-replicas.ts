/**
 * Replicas of shards that a split makes. Each begins under the id that the old half has on this node: by the entry that splits, with all
 * the data; or empty, where a snapshot of the old half leaves that entry out, or the old half is given up before it has applied it.
 *
 * Invariants:
 * 1. The map on the disk has a half before any state here is cut for it.
 * 2. Its group is in the log before the old half lets go of its keys, and takes part only afterwards. So it has never voted where the old
 *    half still has them, and is begun under that id once.
 * 3. Before it takes part the log of the old half begins behind the split: nothing is ever applied again to keys that are the new one's.
 */
import { type Clock, type Logger, pause, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { MapShard, SplitOrder } from '../../../protocol/wire/index.js';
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

const mapLookMs = 20;

export type SplitReplicasParts = OpenGroupsParts & {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: StateMachine;
  readonly options: HostOptions;
  readonly groups: RaftGroups;
  readonly claims: Claims;
  /** Resolves once the map, or a newer one, is durable. */
  readonly keepMap: () => Promise<void>;
  /** The shard has lost keys. */
  readonly onCut: (group: Group) => void;
  readonly onBegun: (group: Group) => void;
  readonly onDamaged: (replica: DamagedReplica) => void;
};

export class SplitReplicas implements SplitFollower {
  /** In the log, and covered. */
  private readonly dormant = new Map<ShardId, RecoveredGroup>();
  /** Their states are being made, opened or removed. */
  private readonly changing = new Set<ShardId>();
  /** By the new half: the old one, as it was after the split. */
  private readonly cuts = new Map<ShardId, { readonly group: Group; readonly position: ShardPosition }>();
  /** The shards whose states are being cut. */
  private readonly cutting = new Set<ShardId>();
  private isStopped = false;
  splitsApplied = 0;

  constructor(private readonly parts: SplitReplicasParts) {}

  stop(): void {
    this.isStopped = true;
  }

  /** What an earlier life left. */
  addDormant(group: RecoveredGroup): void {
    this.dormant.set(group.shardId, group);
  }

  /** Whether a split is between its start and the replica of its new half. */
  get isBusy(): boolean {
    return this.cutting.size + this.changing.size > 0;
  }

  get dormantIds(): readonly ReplicaId[] {
    return [...this.dormant.values()].map(({ replicaId }) => replicaId);
  }

  /** These halves never take part under their ids. The caller commits the log. */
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

  /** Whether nobody else may begin a replica of the shard here. */
  isExpected(shardId: ShardId): boolean {
    return this.dormant.has(shardId) || this.changing.has(shardId) || this.parts.claims.isCovered(shardId);
  }

  async prepare(shardId: ShardId, { into }: SplitOrder, voters: Configuration['voters']): Promise<boolean> {
    const { clock, groups, maps } = this.parts;
    const group = groups.get(shardId);
    const goesOn = (): boolean => group?.isRemoved === false && !groups.hasEnded && !this.isStopped;
    while (goesOn() && maps.shard(into) === undefined) await pause(clock, mapLookMs);
    if (group === undefined || !goesOn()) return false;
    await this.sow(group, voters, [maps.shard(into) as MapShard]);
    if (goesOn()) this.cutting.add(shardId);
    return goesOn();
  }

  /** Resolves once a snapshot of the group that ends there may be installed. */
  async prepareSnapshot(group: Group, arcEnd: number): Promise<void> {
    const { maps, store } = this.parts;
    const claimEnd = store.places.arcOf(group.shardId)?.end ?? 0;
    const skipped = maps.halvesOf(group.shardId).filter(({ arcStart }) => arcStart >= arcEnd && arcStart < claimEnd);
    if (skipped.length > 0) await this.sow(group, store.places.positionOf(group.shardId).configuration.voters, skipped);
  }

  /** The replica goes, with splits that it has agreed to and not applied. Their halves count on its vote. The caller commits the log. */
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

  /** Learners have no part in halves, unless a forced recovery has chosen them. */
  private appendGroups({ replicaId }: Group, voters: Configuration['voters'], halves: readonly MapShard[]): void {
    const { wal, claims, options } = this.parts;
    for (const half of halves) {
      const isForced = isChosen(half, options.nodeId, replicaId);
      if (!voters.includes(replicaId) && !isForced) continue;
      // A replica that a recovery made from a state has a new id, and its half takes the place of one under the old id.
      const dormant = this.dormant.get(half.id);
      if (dormant !== undefined && (dormant.replicaId === replicaId || !isForced)) continue;
      if (!isPlacedOn(half, options.nodeId) || !claims.isCovered(half.id)) continue;
      const group = emptyGroup(half.id, replicaId);
      wal.appendGroup(half.id, replicaId, group.snapshot);
      this.dormant.set(half.id, group);
    }
  }

  onCut(shardId: ShardId, { into }: SplitOrder): void {
    const { groups, store, onCut } = this.parts;
    this.changing.add(into);
    this.splitsApplied++;
    const group = groups.get(shardId);
    if (group === undefined) return;
    this.cuts.set(into, { group, position: store.places.positionOf(shardId) });
    onCut(group);
  }

  onEnded(shardId: ShardId, { into }: SplitOrder): void {
    this.cutting.delete(shardId);
    if (!this.changing.has(into)) return;
    const { wal, logger } = this.parts;
    const cut = this.cuts.get(into);
    this.cuts.delete(into);
    if (cut?.group.isRemoved === false) releaseUpTo(wal, cut.group, cut.position);
    logger.info({ shardId, into }, 'split a shard');
    this.change(into);
  }

  /** Those that nothing covers any more take part. */
  wake(): void {
    const { groups, claims } = this.parts;
    // The log has an installed snapshot some turns later than the engine.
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
