/** The copies that this node holds, by shard: brought back at a start, begun when something of a shard comes here, and let go. */
import type { Clock, Logger, Random, ShardId } from '../../../base/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { newActor } from './actors.js';
import { decodeCopyRecord } from './copy-record.js';
import type { Journal } from './journal.js';
import { LookUps } from './look-ups.js';
import type { ObjectKey } from './object-key.js';
import type { SharedBuckets } from './shared.js';
import { StoredReplica } from './stored-replica.js';

export type ReplicaSetParts = {
  readonly store: StateMachine;
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Whether nothing can ever have been written to the shard's replica here, which is as old as the map of this epoch. */
  readonly isNew: (shardId: ShardId, firstEpoch: number) => boolean;
  readonly isReplica: (shardId: ShardId) => boolean;
  /** Buckets that another site writes as well, by the map of now. */
  readonly shared: () => SharedBuckets;
  /** Whether the cluster's feature level has `objectHeads`. */
  readonly supportsHeads: () => boolean;
  readonly onFatal: (error: unknown) => void;
};

/** That every replica has, and somebody who watches may not: of all copies together, and of one at least. Each takes some 40 bytes. */
const recentEvents = 262_144;
const leastRecentEvents = 2048;
/** The first epoch of a disk that was rolled back: the node may have had writes of any bucket, so no copy that begins here is new. */
const afterEveryEpoch = 2 ** 48 - 1;

export class ReplicaSet implements Iterable<StoredReplica> {
  private readonly held = new Map<ShardId, StoredReplica>();
  /** Being brought back: damage that is met there concerns them already. */
  private readonly opening = new Map<ShardId, StoredReplica>();
  /** Being opened or let go: what is asked of them waits. */
  private readonly changing = new Map<ShardId, ((copy: StoredReplica) => void)[]>();

  private firstEpoch = 0;
  private shards = 1;
  /** A copy has begun, and does not know what others have. */
  onBegun: () => void = () => {};
  /** Told of every key that is written to, before it holds what came of it. */
  onEvent: (shardId: ShardId, key: ObjectKey) => void = () => {};

  private readonly letGoMs = new Map<ShardId, number>();
  private readonly startedMs: number;
  private readonly lookUps: LookUps;

  constructor(private readonly parts: ReplicaSetParts) {
    this.startedMs = parts.clock.nowMs();
    this.lookUps = new LookUps(parts);
    const { damage } = parts.store;
    damage.onDamaged = (shardId, reason) => {
      // What does not read is replaced, and something else may follow.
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

  /** When the copy's actor began; without a copy when the last one was let go of, or this life began. */
  sinceMs(shardId: ShardId): number {
    return this.held.get(shardId)?.sinceMs ?? this.letGoMs.get(shardId) ?? this.startedMs;
  }

  get(shardId: ShardId): StoredReplica | undefined {
    return this.held.get(shardId);
  }

  /** Brings back what earlier lives held. */
  async open(map: ClusterMap): Promise<void> {
    const { journal, store } = this.parts;
    this.shards = map.shards.length;
    this.firstEpoch = await store.copyRecords.firstEpoch(map.epoch);
    for (const { id } of map.shards) {
      // A copy is removed only once the replicas have all of it, and installs no snapshots.
      if (await store.isInterrupted(id)) await store.removeShard(id);
      const isHere = journal.has(id) || (await store.hasStateOf(id));
      if (isHere || this.isLacking(id)) this.held.set(id, await this.openCopy(id));
    }
  }

  /** A replica that belongs here, has not begun, and may be written to elsewhere: on a new node, or where a disk was lost. */
  private isLacking(shardId: ShardId): boolean {
    const { isReplica, isNew } = this.parts;
    return !this.held.has(shardId) && isReplica(shardId) && !isNew(shardId, this.firstEpoch);
  }

  /** Of every shard that has a replica here. */
  beginAll(map: ClusterMap): void {
    const { isReplica } = this.parts;
    for (const { id } of map.shards) if (!this.held.has(id) && isReplica(id)) this.with(id, () => {});
  }

  /** Begins those at once, so that they are known to be incomplete, and filled. */
  beginLacking(map: ClusterMap): void {
    for (const { id } of map.shards) if (this.isLacking(id)) this.with(id, () => {});
  }

  /** Whether the replica here has all that others have. Where nothing was ever written there is none, and nothing to lack. */
  isComplete(shardId: ShardId): boolean {
    return this.held.get(shardId)?.isWhole ?? !this.isLacking(shardId);
  }

  /** The disk is an older copy: no copy counts as a whole replica until it has all that the other replicas have. */
  onRollback(): void {
    const { store, onFatal } = this.parts;
    for (const copy of this.held.values()) if (copy.isWhole) copy.noteWhole(false);
    this.firstEpoch = afterEveryEpoch;
    store.copyRecords.noteFirstEpoch(afterEveryEpoch).catch(onFatal);
  }

  /** Every copy gives out events under a new name. */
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
      record === undefined ? undefined : decodeCopyRecord(record),
    );
    copy.events.maxRecentEvents = Math.max(leastRecentEvents, Math.floor(recentEvents / this.shards));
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
    if (!isWhole) logger.warn({ shardId }, 'a leaderless copy lost a part of its log or state: others give it back');
    this.opening.set(shardId, copy);
    for (const { data } of entries) await copy.replay(data, isWhole);
    if (!isWhole) copy.isWhole = false;
    copy.finishReplay(journal.lastIndex(shardId));
    // After a crash before its first flush, only the log can say that the copy began complete.
    if (isNew && isWhole) copy.noteWhole(true);
    this.opening.delete(shardId);
    return copy;
  }

  private noteDamage(shardId: ShardId, reason: string): void {
    const { logger } = this.parts;
    const copy = this.held.get(shardId) ?? this.opening.get(shardId);
    if (copy === undefined) return;
    logger.warn({ shardId, error: reason }, 'a value of a leaderless bucket does not read: it is asked of others');
    copy.doubt();
  }

  /** Calls back with the copy, which begins with nothing where there is none: at once where it is here. */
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

  /** Lets go of a copy: everybody has what it had. What comes for the shard from now on begins another one. */
  remove(shardId: ShardId): void {
    const copy = this.held.get(shardId);
    if (copy === undefined || !copy.isIdle) return;
    copy.isGone = true;
    this.held.delete(shardId);
    this.letGoMs.set(shardId, this.parts.clock.nowMs());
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
