/**
 * The leaderless replicas on this node, by shard, fallback replicas included. They are recovered at startup, created on
 * first use, and removed after handoff.
 */
import type { Runtime, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { LeaderlessStore } from '../../../storage/state-machine/index.js';
import type { Journal, Urgency } from './journal.js';
import type { ObjectKey } from './object-key.js';
import { ReadBatcher } from './read-batcher.js';
import { decodeReplicaRecord } from './replica-record.js';
import {
  type ChildShards,
  decodeChildShards,
  encodeChildShards,
  type LayoutArcs,
  type LeaderlessLayout,
} from './shard-layout.js';
import type { SharedBuckets } from './shared-buckets.js';
import { StoredReplica } from './stored-replica.js';
import type { UpdateBatch } from './update-batch.js';

export type ReplicaSetDeps = Runtime & {
  readonly store: LeaderlessStore;
  readonly journal: Journal;
  readonly layout: LeaderlessLayout;
  readonly persistMap: () => Promise<void>;
  /**
   * Whether an empty local replica of the shard starts out complete. `firstEpoch` is the map epoch at which this data
   * directory was first used.
   */
  readonly startsComplete: (shardId: ShardId, firstEpoch: number) => boolean;
  readonly isReplica: (shardId: ShardId) => boolean;
  /** The buckets that another site also writes, according to the current cluster map. */
  readonly shared: () => SharedBuckets;
  readonly onFatal: (error: unknown) => void;
};

/**
 * The number of fully replicated dots that are kept for watchers, over all replicas. Each takes about
 * 40 bytes.
 */
const totalRecentDots = 262_144;
/** The minimum share of one replica. */
const minRecentDots = 2048;
/**
 * The first epoch of a disk that was rolled back. The node may have lost writes of any bucket, so no replica created
 * here starts out complete.
 */
const afterEveryEpoch = 2 ** 48 - 1;

export class ReplicaSet implements Iterable<StoredReplica> {
  private readonly openReplicas = new Map<ShardId, StoredReplica>();
  /** The replicas that are replaying their log. Damage found during the replay must reach them too. */
  private readonly replayingReplicas = new Map<ShardId, StoredReplica>();
  /** The replicas that are being opened or removed, with the actions that wait for them. */
  private readonly transitioning = new Map<ShardId, ((replica: StoredReplica) => void)[]>();

  /** The shards that are being split, and the work that waits for that. */
  private paused: { readonly shards: ReadonlySet<ShardId>; readonly waitingActions: (() => void)[] } | undefined;
  /** Set while the layout is not on disk. No replica is created before it is. */
  private storeLayout: (() => Promise<void>) | undefined;
  private onTransitionDone: () => void = () => {};

  private firstEpoch = 0;
  /** Called when a replica has been created and does not know the clocks of its peers yet. */
  onReplicaCreated: () => void = () => {};
  /** Called for every write to a key, before its object is updated. */
  onDot: (shardId: ShardId, key: ObjectKey) => void = () => {};

  private readonly removedAtMs = new Map<ShardId, number>();
  private readonly startedMs: number;
  private readonly readBatcher: ReadBatcher;

  constructor(private readonly deps: ReplicaSetDeps) {
    this.startedMs = deps.clock.nowMs();
    this.readBatcher = new ReadBatcher(deps);
    const { damagedShards } = deps.store;
    damagedShards.onDamaged = (shardId, reason) => {
      // The full sync replaces the unreadable value. The shard's damage record is cleared, so that later damage is
      // reported too.
      damagedShards.clearDamage(shardId);
      this.onDamage(shardId, reason);
    };
  }

  stop(): void {
    this.readBatcher.stop();
  }

  [Symbol.iterator](): Iterator<StoredReplica> {
    return this.openReplicas.values();
  }

  get size(): number {
    return this.openReplicas.size;
  }

  /**
   * When the replica's current actor started. Without a replica: when the last one was removed, or else when this
   * process started.
   */
  actorSinceMs(shardId: ShardId): number {
    return this.openReplicas.get(shardId)?.actorStartedMs ?? this.removedAtMs.get(shardId) ?? this.startedMs;
  }

  get(shardId: ShardId): StoredReplica | undefined {
    return this.openReplicas.get(shardId);
  }

  /** Recovers the stored replicas at startup. */
  async open(): Promise<void> {
    const { journal, store, layout } = this.deps;
    const storedRecords = await store.replicaRecords.open(
      layout.current.epoch,
      encodeChildShards(layout.nextLayout?.childShards ?? []),
    );
    this.firstEpoch = storedRecords.firstEpoch;
    layout.setChildShards(decodeChildShards(storedRecords.layout));
    for (const id of layout.arcs.shards) {
      // Finishes an interrupted removal. That is safe: a leaderless replica installs no snapshots, and is removed only
      // after the shard's replicas have all its data.
      const isInterrupted = await store.hasUnfinishedReplacement(id);
      if (isInterrupted && !journal.hasUnopenedLog(id)) {
        this.transitioning.set(id, this.isReplicaMissing(id) ? [() => {}] : []);
        void this.prepareThenOpenIfAwaited(id, () => store.removeShard(id));
        continue;
      }
      // The log still has the replica if the node stopped right after the removal began. It is replayed before peers
      // can take this node for one without data of the shard.
      if (isInterrupted) await store.removeShard(id);
      const hasLocalData = journal.hasUnopenedLog(id) || (await store.hasStateOf(id));
      if (hasLocalData || this.isReplicaMissing(id)) this.openReplicas.set(id, await this.openReplica(id));
    }
  }

  /**
   * Whether a replica belongs here but does not exist yet, while its peers may have data. That happens on a new node
   * and after the loss of a disk.
   */
  private isReplicaMissing(shardId: ShardId): boolean {
    const { isReplica, startsComplete } = this.deps;
    return !this.openReplicas.has(shardId) && isReplica(shardId) && !startsComplete(shardId, this.firstEpoch);
  }

  /** Opens a replica for every shard that the map assigns to this node. */
  openAll(map: ClusterMap): void {
    const { isReplica } = this.deps;
    for (const { id } of map.shards) if (!this.openReplicas.has(id) && isReplica(id)) this.withReplica(id, () => {});
  }

  /** Creates the missing replicas at once, so that they are reported as incomplete and get synced. */
  createMissing(map: ClusterMap): void {
    for (const { id } of map.shards) if (this.isReplicaMissing(id)) this.withReplica(id, () => {});
  }

  /**
   * Whether the local replica is complete. A shard that was never written to may have no replica yet, and counts as
   * complete.
   */
  isComplete(shardId: ShardId): boolean {
    return this.openReplicas.get(shardId)?.isComplete ?? !this.isReplicaMissing(shardId);
  }

  /**
   * Called when the disk has been rolled back to an older state. Every replica is incomplete until it has caught up
   * with its peers.
   */
  onRollback(): void {
    const { store, onFatal } = this.deps;
    for (const replica of this.openReplicas.values()) if (replica.isComplete) replica.setComplete(false);
    this.firstEpoch = afterEveryEpoch;
    store.replicaRecords.saveFirstEpoch(afterEveryEpoch).catch(onFatal);
  }

  /** Gives every replica a new actor id. */
  renewActors(): void {
    for (const replica of this.openReplicas.values()) replica.renewActor();
  }

  /** Whether the node has no leaderless data at all, so that a split changes only the layout. */
  get isUnused(): boolean {
    return this.openReplicas.size === 0 && this.transitioning.size === 0 && !this.deps.journal.hasUnopenedLogs;
  }

  /** Most clusters have no leaderless bucket, so the layout is stored only when a replica is created. */
  adoptLayoutWhileUnused(childShards: ChildShards): void {
    this.adoptLayout(childShards, []);
    let layoutStored: Promise<void> | undefined;
    const { persistMap, store } = this.deps;
    this.storeLayout = () => {
      layoutStored ??= persistMap().then(() => store.replicaRecords.saveLayout(encodeChildShards(childShards)));
      return layoutStored;
    };
  }

  /** Makes new work on these shards wait until `resume`. Resolves to their replicas, held, once earlier work is done. */
  async pauseForSplit(shards: readonly ShardId[]): Promise<readonly StoredReplica[]> {
    this.paused = { shards: new Set(shards), waitingActions: [] };
    await this.storeLayout?.();
    this.storeLayout = undefined;
    while (shards.some((shardId) => this.transitioning.has(shardId))) {
      await new Promise<void>((resolve) => {
        this.onTransitionDone = resolve;
      });
    }
    const replicas = shards.flatMap((shardId) => this.openReplicas.get(shardId) ?? []);
    await Promise.all(replicas.map((replica) => replica.lock()));
    return replicas;
  }

  /** Opens a replica that a split has stored. It serves nothing before `adoptLayout`. */
  async openChildReplica(shardId: ShardId, nextLayout: LayoutArcs): Promise<StoredReplica> {
    const replica = await this.openReplica(shardId, nextLayout);
    this.replayingReplicas.set(shardId, replica);
    return replica;
  }

  adoptLayout(childShards: ChildShards, replicas: readonly StoredReplica[]): void {
    const { layout, journal } = this.deps;
    const previousLayout = layout.arcs;
    layout.setChildShards(childShards);
    for (const replica of replicas) {
      this.replayingReplicas.delete(replica.shardId);
      this.openReplicas.set(replica.shardId, replica);
    }
    for (const { id, arcStart } of childShards) {
      if (previousLayout.shard(id) !== undefined) continue;
      const removedAtMs = this.removedAtMs.get(previousLayout.shardAt(arcStart));
      if (removedAtMs !== undefined) this.removedAtMs.set(id, removedAtMs);
      // The node has lost its engine, and started from an older map that lacked this shard.
      if (journal.hasUnopenedLog(id)) this.withReplica(id, () => {});
    }
  }

  resume(replicas: readonly StoredReplica[]): void {
    const waitingActions = this.paused?.waitingActions ?? [];
    this.paused = undefined;
    for (const replica of replicas) replica.unlock();
    for (const retry of waitingActions) retry();
  }

  /** Returns true if the shard is being split. `retry` is then called afterwards, and must look up its shard again. */
  deferIfSplitting(shardId: ShardId, retry: () => void): boolean {
    if (this.paused?.shards.has(shardId) !== true) return false;
    this.paused.waitingActions.push(retry);
    return true;
  }

  /** `nextLayout` is the coming layout, if the replica is a half that the current one lacks. */
  private async openReplica(shardId: ShardId, nextLayout?: LayoutArcs): Promise<StoredReplica> {
    const { store, journal, logger, layout } = this.deps;
    const arcs = (): LayoutArcs =>
      nextLayout !== undefined && nextLayout.shards.length > layout.shardCount ? nextLayout : layout.arcs;
    const owns = ({ key }: ObjectKey): boolean =>
      arcs().childShards.length === 0 || arcs().shardAt(ringHash(key)) === shardId;
    const arcEnd = (): number | undefined =>
      arcs().childShards.length === 0 ? undefined : arcs().shard(shardId)?.arcEnd;
    const { appliedIndex } = await store.openShard(shardId);
    const record = await store.replicaRecords.readState(shardId);
    const replica = new StoredReplica(
      shardId,
      {
        ...this.deps,
        owns,
        arcEnd,
        readBatcher: this.readBatcher,
        onDamage: (id, error) => store.damagedShards.markDamaged(id, error.message),
      },
      record === undefined ? undefined : decodeReplicaRecord(record),
    );
    replica.dotKeyMap.maxRecentDots = Math.max(minRecentDots, Math.floor(totalRecentDots / arcs().shards.length));
    replica.dotKeyMap.onDot = (key) => this.onDot(shardId, key);
    if (record === undefined && appliedIndex > 0) replica.state.dotReferences.markIncomplete();
    for (let from = 1; ;) {
      const records = await store.replicaRecords.readEvents(shardId, from, 64);
      for (const { index, bytes } of records) replica.restoreDotChunk(index, bytes);
      const lastRecord = records.at(-1);
      if (lastRecord === undefined) break;
      from = lastRecord.index + 1;
    }
    const startsComplete =
      record === undefined && !journal.hasUnopenedLog(shardId) && this.deps.startsComplete(shardId, this.firstEpoch);
    const { entries, isComplete } = journal.openLog(shardId, appliedIndex);
    if (!isComplete)
      logger.warn(
        { shardId },
        'a leaderless replica lost part of its log or state, and will sync from its peers: check the disk if this recurs',
      );
    this.replayingReplicas.set(shardId, replica);
    for (const { data } of entries) await replica.replay(data, isComplete);
    if (!isComplete) replica.isComplete = false;
    replica.finishReplay(journal.lastIndex(shardId));
    // The layout was lost with the engine. The clock is that of a half, and is wrong about the keys of the other half.
    if (replica.minArcEnd < (arcs().shard(shardId)?.arcEnd ?? 0)) replica.markDamaged();
    // Logs that the replica started out complete. After a crash before the first engine flush, only the log can show
    // that.
    if (startsComplete && isComplete) replica.setComplete(true);
    this.replayingReplicas.delete(shardId);
    return replica;
  }

  private onDamage(shardId: ShardId, reason: string): void {
    const { logger } = this.deps;
    const replica = this.openReplicas.get(shardId) ?? this.replayingReplicas.get(shardId);
    if (replica === undefined) return;
    logger.warn(
      { shardId, error: reason },
      'a leaderless value is unreadable; its replica will sync from a peer: check the disk',
    );
    replica.markDamaged();
  }

  /** Calls `action` with the shard's replica: synchronously if it exists, otherwise after creating an empty one. */
  withReplica(shardId: ShardId, action: (replica: StoredReplica) => void): void {
    if (this.paused !== undefined && this.deferIfSplitting(shardId, () => this.withReplica(shardId, action))) return;
    const replica = this.openReplicas.get(shardId);
    if (replica !== undefined) {
      action(replica);
      return;
    }
    const waitingActions = this.transitioning.get(shardId);
    if (waitingActions !== undefined) waitingActions.push(action);
    else {
      this.transitioning.set(shardId, [action]);
      void this.prepareThenOpenIfAwaited(shardId, () => Promise.resolve());
    }
  }

  /** Like `withReplica`, for the shard that has the key when the action runs. */
  withReplicaOfKey(key: ObjectKey, action: (replica: StoredReplica) => void): void {
    const shardId = this.deps.layout.shardAt(ringHash(key.key));
    if (!this.deferIfSplitting(shardId, () => this.withReplicaOfKey(key, action))) this.withReplica(shardId, action);
  }

  /**
   * Applies a batch that was made in the layout of `shardCount` shards, or in an older one. If its shard has been split
   * here since, every half gets the dots, and the objects of its own keys.
   */
  applyUpdateBatch(
    updateBatch: UpdateBatch,
    encoded: Buffer,
    shardCount: number,
    done: () => void,
    urgency?: Urgency,
  ): void {
    const shards = this.targetShardsOf(updateBatch, shardCount);
    if (this.paused !== undefined) {
      const retry = (): void => this.applyUpdateBatch(updateBatch, encoded, shardCount, done, urgency);
      if (shards.some((shardId) => this.deferIfSplitting(shardId, retry))) return;
    }
    let pendingCount = shards.length;
    const finish = (): void => {
      if (--pendingCount === 0) done();
    };
    for (const shardId of shards)
      this.withReplica(shardId, (replica) => replica.applyUpdateBatch(updateBatch, encoded, finish, urgency));
  }

  private targetShardsOf({ shardId, items }: UpdateBatch, shardCount: number): readonly ShardId[] {
    const { arcs } = this.deps.layout;
    if (arcs.childShards.length === 0) return [shardId];
    const owners = items.map(({ key }) => arcs.shardAt(ringHash(key.key)));
    return [...new Set([...arcs.descendantsOf(shardId, shardCount), ...owners])];
  }

  /**
   * Removes a replica whose data has been handed off, unless it is busy. A later write to the shard creates a new one.
   */
  remove(shardId: ShardId): void {
    const replica = this.openReplicas.get(shardId);
    if (replica === undefined || !replica.isIdle) return;
    replica.isRemoved = true;
    this.openReplicas.delete(shardId);
    this.removedAtMs.set(shardId, this.deps.clock.nowMs());
    this.transitioning.set(shardId, []);
    this.deps.journal.deleteLog(shardId);
    void this.prepareThenOpenIfAwaited(shardId, () => this.deps.store.removeShard(shardId));
  }

  private async prepareThenOpenIfAwaited(shardId: ShardId, prepare: () => Promise<void>): Promise<void> {
    try {
      await prepare();
      if (this.storeLayout !== undefined) await this.storeLayout();
      const waitingActions = this.transitioning.get(shardId) ?? [];
      const shouldCreate = waitingActions.length > 0;
      if (shouldCreate) this.openReplicas.set(shardId, await this.openReplica(shardId));
      this.transitioning.delete(shardId);
      if (shouldCreate) this.onReplicaCreated();
      const replica = this.openReplicas.get(shardId);
      if (replica !== undefined) for (const action of waitingActions) action(replica);
      this.onTransitionDone();
    } catch (error) {
      this.deps.onFatal(error);
    }
  }
}
