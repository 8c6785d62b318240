/**
 * The leaderless replicas on this node, by shard, fallback replicas included. They are recovered at startup, created on
 * first use, and removed after handoff.
 */
import type { Clock, Logger, Random, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Journal, Urgency } from './journal.js';
import type { ObjectKey } from './object-key.js';
import { ReadBatcher } from './read-batcher.js';
import { decodeReplicaRecord } from './replica-record.js';
import { type Arcs, decodeHalves, encodeHalves, type Halves, type ShardLayout } from './shard-layout.js';
import type { SharedBuckets } from './shared.js';
import { StoredReplica } from './stored-replica.js';
import type { UpdateBatch } from './update-batch.js';

export type ReplicaSetParts = {
  readonly store: StateMachine;
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly layout: ShardLayout;
  readonly keepMap: () => Promise<void>;
  /**
   * Whether an empty local replica of the shard starts out complete. `firstEpoch` is the map epoch at which this data
   * directory was first used.
   */
  readonly isNew: (shardId: ShardId, firstEpoch: number) => boolean;
  readonly isReplica: (shardId: ShardId) => boolean;
  /** The buckets that another site also writes, according to the current cluster map. */
  readonly shared: () => SharedBuckets;
  /**
   * Whether the feature level allows a stored object's header to record until when its key is visible (`objectHeads`).
   */
  readonly supportsHeads: () => boolean;
  readonly onFatal: (error: unknown) => void;
};

/**
 * The number of fully replicated dots that are kept for watchers: in total, and at least per replica. Each takes about
 * 40 bytes.
 */
const recentEvents = 262_144;
const minRecentDots = 2048;
/**
 * The first epoch of a disk that was rolled back. The node may have lost writes of any bucket, so no replica created
 * here starts out complete.
 */
const afterEveryEpoch = 2 ** 48 - 1;

export class ReplicaSet implements Iterable<StoredReplica> {
  private readonly held = new Map<ShardId, StoredReplica>();
  /** The replicas that are replaying their log. Damage found during the replay must reach them too. */
  private readonly opening = new Map<ShardId, StoredReplica>();
  /** The replicas that are being opened or removed, with the actions that wait for them. */
  private readonly changing = new Map<ShardId, ((copy: StoredReplica) => void)[]>();

  /** The shards that are being split, and the work that waits for that. */
  private paused: { readonly shards: ReadonlySet<ShardId>; readonly waiting: (() => void)[] } | undefined;
  /** Set while the layout is not on disk. No replica is created before it is. */
  private storeLayout: (() => Promise<void>) | undefined;
  private onChanged: () => void = () => {};

  private firstEpoch = 0;
  /** Called when a replica has been created and does not know the clocks of its peers yet. */
  onBegun: () => void = () => {};
  /** Called for every write to a key, before its object is updated. */
  onEvent: (shardId: ShardId, key: ObjectKey) => void = () => {};

  private readonly releasedMs = new Map<ShardId, number>();
  private readonly startedMs: number;
  private readonly lookUps: ReadBatcher;

  constructor(private readonly parts: ReplicaSetParts) {
    this.startedMs = parts.clock.nowMs();
    this.lookUps = new ReadBatcher(parts);
    const { damage } = parts.store;
    damage.onDamaged = (shardId, reason) => {
      // The full sync replaces the unreadable value. The shard's damage record is cleared, so that later damage is
      // reported too.
      damage.forget(shardId);
      this.noteDamage(shardId, reason);
    };
  }

  [Symbol.iterator](): Iterator<StoredReplica> {
    return this.held.values();
  }

  get size(): number {
    return this.held.size;
  }

  /**
   * When the replica's current actor started. Without a replica: when the last one was removed, or else when this
   * process started.
   */
  sinceMs(shardId: ShardId): number {
    return this.held.get(shardId)?.sinceMs ?? this.releasedMs.get(shardId) ?? this.startedMs;
  }

  get(shardId: ShardId): StoredReplica | undefined {
    return this.held.get(shardId);
  }

  /** Recovers the stored replicas at startup. */
  async open(): Promise<void> {
    const { journal, store, layout } = this.parts;
    const stored = await store.copyRecords.open(layout.current.epoch, encodeHalves(layout.next?.halves ?? []));
    this.firstEpoch = stored.firstEpoch;
    layout.adopt(decodeHalves(stored.layout));
    for (const id of layout.arcs.shards) {
      // Finishes an interrupted removal. That is safe: a leaderless replica installs no snapshots, and is removed only
      // after the shard's replicas have all its data.
      const isInterrupted = await store.isInterrupted(id);
      if (isInterrupted && !journal.has(id)) {
        this.changing.set(id, this.isLacking(id) ? [() => {}] : []);
        void this.change(id, () => store.removeShard(id));
        continue;
      }
      // The log still has the replica if the node stopped right after the removal began. It is replayed before peers
      // can take this node for one without data of the shard.
      if (isInterrupted) await store.removeShard(id);
      const isHere = journal.has(id) || (await store.hasStateOf(id));
      if (isHere || this.isLacking(id)) this.held.set(id, await this.openCopy(id));
    }
  }

  /**
   * Whether a replica belongs here but does not exist yet, while its peers may have data. That happens on a new node
   * and after the loss of a disk.
   */
  private isLacking(shardId: ShardId): boolean {
    const { isReplica, isNew } = this.parts;
    return !this.held.has(shardId) && isReplica(shardId) && !isNew(shardId, this.firstEpoch);
  }

  /** Opens a replica for every shard that the map assigns to this node. */
  beginAll(map: ClusterMap): void {
    const { isReplica } = this.parts;
    for (const { id } of map.shards) if (!this.held.has(id) && isReplica(id)) this.with(id, () => {});
  }

  /** Creates the missing replicas at once, so that they are reported as incomplete and get synced. */
  beginLacking(map: ClusterMap): void {
    for (const { id } of map.shards) if (this.isLacking(id)) this.with(id, () => {});
  }

  /**
   * Whether the local replica is complete. A shard that was never written to may have no replica yet, and counts as
   * complete.
   */
  isComplete(shardId: ShardId): boolean {
    return this.held.get(shardId)?.isWhole ?? !this.isLacking(shardId);
  }

  /**
   * Called when the disk has been rolled back to an older state. Every replica is incomplete until it has caught up
   * with its peers.
   */
  onRollback(): void {
    const { store, onFatal } = this.parts;
    for (const copy of this.held.values()) if (copy.isWhole) copy.noteWhole(false);
    this.firstEpoch = afterEveryEpoch;
    store.copyRecords.noteFirstEpoch(afterEveryEpoch).catch(onFatal);
  }

  /** Gives every replica a new actor id. */
  renewActors(): void {
    for (const held of this.held.values()) held.renewActor();
  }

  /** Whether the node has no leaderless data at all, so that a split changes only the layout. */
  get isUnused(): boolean {
    return this.held.size === 0 && this.changing.size === 0 && !this.parts.journal.hasUnopened;
  }

  /** Most clusters have no leaderless bucket, so the layout is stored only when a replica is created. */
  adoptWhileUnused(halves: Halves): void {
    this.adopt(halves, []);
    let stored: Promise<void> | undefined;
    const { keepMap, store } = this.parts;
    this.storeLayout = () => {
      stored ??= keepMap().then(() => store.copyRecords.noteLayout(encodeHalves(halves)));
      return stored;
    };
  }

  /** Makes new work on these shards wait until `resume`. Resolves to their replicas, held, once earlier work is done. */
  async pause(shards: readonly ShardId[]): Promise<readonly StoredReplica[]> {
    this.paused = { shards: new Set(shards), waiting: [] };
    await this.storeLayout?.();
    this.storeLayout = undefined;
    while (shards.some((shardId) => this.changing.has(shardId))) {
      await new Promise<void>((resolve) => {
        this.onChanged = resolve;
      });
    }
    const copies = shards.flatMap((shardId) => this.held.get(shardId) ?? []);
    await Promise.all(copies.map((copy) => copy.hold()));
    return copies;
  }

  /** Opens a replica that a split has stored. It serves nothing before `adopt`. */
  async openHalf(shardId: ShardId, next: Arcs): Promise<StoredReplica> {
    const copy = await this.openCopy(shardId, next);
    this.opening.set(shardId, copy);
    return copy;
  }

  adopt(halves: Halves, copies: readonly StoredReplica[]): void {
    const { layout, journal } = this.parts;
    const before = layout.arcs;
    layout.adopt(halves);
    for (const copy of copies) {
      this.opening.delete(copy.shardId);
      this.held.set(copy.shardId, copy);
    }
    for (const { id, arcStart } of halves) {
      if (before.shard(id) !== undefined) continue;
      const releasedMs = this.releasedMs.get(before.shardAt(arcStart));
      if (releasedMs !== undefined) this.releasedMs.set(id, releasedMs);
      // The node has lost its engine, and started from an older map that lacked this shard.
      if (journal.has(id)) this.with(id, () => {});
    }
  }

  resume(copies: readonly StoredReplica[]): void {
    const waiting = this.paused?.waiting ?? [];
    this.paused = undefined;
    for (const copy of copies) copy.release();
    for (const retry of waiting) retry();
  }

  /** Returns true if the shard is being split. `retry` is then called afterwards, and must look up its shard again. */
  defers(shardId: ShardId, retry: () => void): boolean {
    if (this.paused?.shards.has(shardId) !== true) return false;
    this.paused.waiting.push(retry);
    return true;
  }

  /** `next` is the coming layout, if the replica is a half that the current one lacks. */
  private async openCopy(shardId: ShardId, next?: Arcs): Promise<StoredReplica> {
    const { store, journal, logger, layout } = this.parts;
    const arcs = (): Arcs => (next !== undefined && next.shards.length > layout.shardCount ? next : layout.arcs);
    const owns = ({ key }: ObjectKey): boolean =>
      arcs().halves.length === 0 || arcs().shardAt(ringHash(key)) === shardId;
    const arcEnd = (): number | undefined => (arcs().halves.length === 0 ? undefined : arcs().shard(shardId)?.arcEnd);
    const { appliedIndex } = await store.openShard(shardId);
    const record = await store.copyRecords.of(shardId);
    const copy = new StoredReplica(
      shardId,
      {
        ...this.parts,
        owns,
        arcEnd,
        lookUps: this.lookUps,
        onDamage: (id, error) => this.noteDamage(id, error.message),
      },
      record === undefined ? undefined : decodeReplicaRecord(record),
    );
    copy.events.maxRecentEvents = Math.max(minRecentDots, Math.floor(recentEvents / arcs().shards.length));
    copy.events.onEvent = (key) => this.onEvent(shardId, key);
    if (record === undefined && appliedIndex > 0) copy.copy.mentions.forget();
    for (let from = 1; ; ) {
      const records = await store.copyRecords.events(shardId, from, 64);
      for (const { index, bytes } of records) copy.restoreEvents(index, bytes);
      const last = records.at(-1);
      if (last === undefined) break;
      from = last.index + 1;
    }
    const isNew = record === undefined && !journal.has(shardId) && this.parts.isNew(shardId, this.firstEpoch);
    const { entries, isWhole } = journal.begin(shardId, appliedIndex);
    if (!isWhole)
      logger.warn(
        { shardId },
        'a leaderless replica lost part of its log or state, and will sync from its peers: check the disk if this recurs',
      );
    this.opening.set(shardId, copy);
    for (const { data } of entries) await copy.replay(data, isWhole);
    if (!isWhole) copy.isWhole = false;
    copy.finishReplay(journal.lastIndex(shardId));
    // The layout was lost with the engine. The clock is that of a half, and is wrong about the keys of the other half.
    if (copy.narrowestEnd < (arcs().shard(shardId)?.arcEnd ?? 0)) copy.doubt();
    // Logs that the replica started out complete. After a crash before the first engine flush, only the log can show
    // that.
    if (isNew && isWhole) copy.noteWhole(true);
    this.opening.delete(shardId);
    return copy;
  }

  private noteDamage(shardId: ShardId, reason: string): void {
    const { logger } = this.parts;
    const copy = this.held.get(shardId) ?? this.opening.get(shardId);
    if (copy === undefined) return;
    logger.warn(
      { shardId, error: reason },
      'a leaderless value is unreadable; its replica will sync from a peer: check the disk',
    );
    copy.doubt();
  }

  /** Calls `action` with the shard's replica: synchronously if it exists, otherwise after creating an empty one. */
  with(shardId: ShardId, action: (copy: StoredReplica) => void): void {
    if (this.paused !== undefined && this.defers(shardId, () => this.with(shardId, action))) return;
    const copy = this.held.get(shardId);
    if (copy !== undefined) {
      action(copy);
      return;
    }
    const waiting = this.changing.get(shardId);
    if (waiting !== undefined) waiting.push(action);
    else {
      this.changing.set(shardId, [action]);
      void this.change(shardId, () => Promise.resolve());
    }
  }

  /** Like `with`, for the shard that has the key when the action runs. */
  withKey(key: ObjectKey, action: (copy: StoredReplica) => void): void {
    const shardId = this.parts.layout.shardAt(ringHash(key.key));
    if (!this.defers(shardId, () => this.withKey(key, action))) this.with(shardId, action);
  }

  /**
   * Applies a batch that was made in the layout of `shardCount` shards, or in an older one. If its shard has been split
   * here since, every half gets the dots, and the objects of its own keys.
   */
  deliver(updateBatch: UpdateBatch, encoded: Buffer, shardCount: number, done: () => void, hurry?: Urgency): void {
    const shards = this.receiversOf(updateBatch, shardCount);
    if (this.paused !== undefined) {
      const retry = (): void => this.deliver(updateBatch, encoded, shardCount, done, hurry);
      if (shards.some((shardId) => this.defers(shardId, retry))) return;
    }
    let open = shards.length;
    const finish = (): void => {
      if (--open === 0) done();
    };
    for (const shardId of shards) this.with(shardId, (copy) => copy.receive(updateBatch, encoded, finish, hurry));
  }

  private receiversOf({ shardId, items }: UpdateBatch, shardCount: number): readonly ShardId[] {
    const { arcs } = this.parts.layout;
    if (arcs.halves.length === 0) return [shardId];
    const owners = items.map(({ key }) => arcs.shardAt(ringHash(key.key)));
    return [...new Set([...arcs.partsOf(shardId, shardCount), ...owners])];
  }

  /**
   * Removes a replica whose data has been handed off, unless it is busy. A later write to the shard creates a new one.
   */
  remove(shardId: ShardId): void {
    const copy = this.held.get(shardId);
    if (copy === undefined || !copy.isIdle) return;
    copy.isGone = true;
    this.held.delete(shardId);
    this.releasedMs.set(shardId, this.parts.clock.nowMs());
    this.changing.set(shardId, []);
    this.parts.journal.end(shardId);
    void this.change(shardId, () => this.parts.store.removeShard(shardId));
  }

  private async change(shardId: ShardId, before: () => Promise<void>): Promise<void> {
    try {
      await before();
      if (this.storeLayout !== undefined) await this.storeLayout();
      const waiting = this.changing.get(shardId) ?? [];
      const isBegun = waiting.length > 0;
      if (isBegun) this.held.set(shardId, await this.openCopy(shardId));
      this.changing.delete(shardId);
      if (isBegun) this.onBegun();
      const copy = this.held.get(shardId);
      if (copy !== undefined) for (const action of waiting) action(copy);
      this.onChanged();
    } catch (error) {
      this.parts.onFatal(error);
    }
  }
}
