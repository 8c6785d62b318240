/**
 * The leaderless replicas on this node, by shard, fallback replicas included. They are recovered at startup, created on
 * first use, and removed after handoff.
 */
import type { Clock, Logger, Random, ShardId } from '../../../base/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { newActor } from './actors.js';
import type { Journal } from './journal.js';
import type { ObjectKey } from './object-key.js';
import { ReadBatcher } from './read-batcher.js';
import { decodeReplicaRecord } from './replica-record.js';
import type { SharedBuckets } from './shared.js';
import { StoredReplica } from './stored-replica.js';

export type ReplicaSetParts = {
  readonly store: StateMachine;
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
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

  private firstEpoch = 0;
  private shards = 1;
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
  async open(map: ClusterMap): Promise<void> {
    const { journal, store } = this.parts;
    this.shards = map.shards.length;
    this.firstEpoch = await store.copyRecords.firstEpoch(map.epoch);
    for (const { id } of map.shards) {
      // Finishes an interrupted removal. That is safe: a leaderless replica installs no snapshots, and is removed only
      // after the shard's replicas have all its data.
      if (await store.isInterrupted(id)) await store.removeShard(id);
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
    const { random, clock } = this.parts;
    for (const held of this.held.values()) {
      held.copy.beginActor(newActor(random));
      held.sinceMs = clock.nowMs();
    }
  }

  private async openCopy(shardId: ShardId): Promise<StoredReplica> {
    const { store, journal, logger } = this.parts;
    const { appliedIndex } = await store.openShard(shardId);
    const record = await store.copyRecords.of(shardId);
    const copy = new StoredReplica(
      shardId,
      { ...this.parts, lookUps: this.lookUps, onDamage: (id, error) => this.noteDamage(id, error.message) },
      record === undefined ? undefined : decodeReplicaRecord(record),
    );
    copy.events.maxRecentEvents = Math.max(minRecentDots, Math.floor(recentEvents / this.shards));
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
      logger.warn({ shardId }, 'a leaderless replica lost part of its log or state, and will sync from its peers');
    this.opening.set(shardId, copy);
    for (const { data } of entries) await copy.replay(data, isWhole);
    if (!isWhole) copy.isWhole = false;
    copy.finishReplay(journal.lastIndex(shardId));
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
    logger.warn({ shardId, error: reason }, 'a leaderless value is unreadable; its replica will sync from a peer');
    copy.doubt();
  }

  /** Calls `action` with the shard's replica: synchronously if it exists, otherwise after creating an empty one. */
  with(shardId: ShardId, action: (copy: StoredReplica) => void): void {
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
      const waiting = this.changing.get(shardId) ?? [];
      const isBegun = waiting.length > 0;
      if (isBegun) this.held.set(shardId, await this.openCopy(shardId));
      this.changing.delete(shardId);
      if (isBegun) this.onBegun();
      const copy = this.held.get(shardId);
      if (copy !== undefined) for (const action of waiting) action(copy);
    } catch (error) {
      this.parts.onFatal(error);
    }
  }
}
