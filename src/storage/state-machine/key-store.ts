/**
 * The keys of a node's shards on one storage engine: the value cache, the write pipeline, reads, scans, expiry hints, and
 * the opening and removal of shards. It knows no log. `StateMachine` changes it by applying Raft entries, and
 * `LeaderlessStore` lets the owner of another log write to it directly.
 *
 * Invariants:
 * 1. A write is visible to every read that starts afterwards, whether or not the engine has it yet.
 * 2. A failed engine write stops the node (`onFailure`), and nothing is written after it.
 */

import {
  type BucketId,
  bytesToMapKey,
  type Clock,
  messageOf,
  type Pacer,
  RingraftError,
  type ShardId,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { CompactionDebt, Engine, ValueFileMetrics } from '../engine/index.js';
import { BackgroundTasks } from './background-tasks.js';
import { ChangeRing } from './changes/change-ring.js';
import type { RemovalLimits } from './changes/removal-tally.js';
import { KeyWriter } from './commands/writers/key-writer.js';
import { KnownIndexes } from './indexes/known-indexes.js';
import { Compactor } from './maintenance/compactor.js';
import { defaultMinHintsPerPass, ExpiryHints } from './maintenance/expiry-hints.js';
import { RemovalTrimmer } from './maintenance/removal-trimmer.js';
import { ShardCleaner } from './maintenance/shard-cleaner.js';
import { RecentVersions } from './ordered/recent-versions.js';
import { isUnreadable, readAllOrThrow } from './records/isolated-reads.js';
import { type Arc, dataRange, SystemKind, systemKey } from './records/keys.js';
import { bytesOfRange } from './records/ranges.js';
import { defaultSessionLimits, type SessionLimits } from './sessions/sessions.js';
import { DamagedShards } from './shards/damaged-shards.js';
import { LocalBuckets } from './shards/local-buckets.js';
import { type InheritedTables, loadShard } from './shards/shard-loader.js';
import { type ArcOf, isOfShard, type ShardPosition, ShardState } from './shards/shard-state.js';
import { type PendingLimits, pendingLimits, WritePipeline } from './shards/write-pipeline.js';
import type { SnapshotFiles } from './snapshots/snapshot-files.js';
import { StateReplacer } from './snapshots/state-replacer.js';
import { InheritedSessions } from './splits/inherited-sessions.js';
import type { ScanCallback, ScanDeps } from './values/page-builder.js';
import { type ScanQuery, scan } from './values/scan.js';
import { type CachedRead, ValueReader } from './values/value-reader.js';
import { ValueTable } from './values/value-table.js';

export type KeyStoreOptions = {
  readonly clock: Clock;
  readonly cacheBytes: number;
  readonly files: SnapshotFiles;
  readonly sessions?: SessionLimits;
  readonly removals?: RemovalLimits;
  /** The minimum number of expiry hints that are added before a pass looks for stale ones. */
  readonly minHintsPerPass?: number;
  readonly pending?: PendingLimits;
  /** The size of the change ring. */
  readonly changeBytes?: number;
  /** The memory for the cache's eviction policies. Defaults to the size of the cache. */
  readonly policyBytes?: number;
  /** Called when the engine failed to write. The node must stop. */
  readonly onFailure: (error: Error) => void;
  /** Returns the free disk space. If absent, space is assumed to be unlimited. */
  readonly freeBytes?: () => Promise<number>;
};

type StoreStatistics = {
  readonly unwrittenEntries: number;
  readonly cachedBytes: number;
  readonly cacheHits: number;
  readonly cacheMisses: number;
  /** The value file metrics of the whole engine. */
  readonly valueFiles: ValueFileMetrics | undefined;
  readonly engineBatches: number;
  readonly engineMutations: number;
};

type SyncCallback = (error: Error | undefined, durablePositions: readonly ShardPosition[]) => void;

export abstract class KeyStore {
  /** See `setArcResolver`. */
  private arcResolver: ArcOf = (shardId) => {
    throw new RingraftError('WRONG_SHARD', `the ring range of shard ${shardId} is not known yet`);
  };
  protected readonly backgroundTasks = new BackgroundTasks();
  protected readonly shards = new Map<ShardId, ShardState>();
  readonly damagedShards = new DamagedShards((error) => this.options.onFailure(error));
  readonly buckets: LocalBuckets;
  private readonly values: ValueTable;
  protected readonly writePipeline: WritePipeline;
  readonly valueReader: ValueReader;
  protected readonly writer: KeyWriter;
  readonly expiryHints: ExpiryHints;
  protected readonly shardCleaner: ShardCleaner;
  readonly stateReplacer: StateReplacer;
  protected readonly inheritedSessions: InheritedSessions;
  // What the writer and the replacer keep in step with the keys, for features to read.
  protected readonly changeRing: ChangeRing;
  readonly removals: RemovalTrimmer;
  protected readonly recentVersions = new RecentVersions();
  protected readonly knownIndexes = new KnownIndexes();
  protected activityCount = 0;
  readonly foregroundActivity = (): number =>
    this.activityCount + this.valueReader.statistics.hits + this.valueReader.statistics.misses;

  protected constructor(
    protected readonly engine: Engine,
    protected readonly options: KeyStoreOptions,
  ) {
    const { clock, cacheBytes, files, onFailure, pending = pendingLimits(cacheBytes) } = options;
    const { freeBytes = () => Promise.resolve(Number.POSITIVE_INFINITY), minHintsPerPass = defaultMinHintsPerPass } =
      options;
    const { backgroundTasks, shards, damagedShards, recentVersions, knownIndexes, foregroundActivity } = this;
    this.changeRing = new ChangeRing(options.changeBytes);
    this.buckets = new LocalBuckets(engine, shards, damagedShards);
    this.values = new ValueTable(cacheBytes, ringHash, options.policyBytes);
    this.writePipeline = new WritePipeline(engine, this.values, clock, pending, onFailure);
    this.valueReader = new ValueReader(engine, this.values, (key, error) => this.markKeyDamaged(key, error));
    const { changeRing, buckets: localBuckets, values: valueTable, writePipeline, valueReader } = this;
    const deps = {
      engine,
      clock,
      shards,
      damagedShards,
      buckets: localBuckets,
      pipeline: writePipeline,
      reader: valueReader,
      onFailure,
    };
    const sync = (): Promise<void> => this.syncApplied();

    // The last sync follows every task that writes. Only the compactor outlasts it, to save the count of its deletions.
    const { deletionSampler } = engine;
    const isMassDeletionRunning = (): boolean => this.stateReplacer.isRemovingAnyShard;
    if (deletionSampler !== undefined)
      backgroundTasks.add(
        new Compactor({ engine, deletions: deletionSampler, clock, freeBytes, isMassDeletionRunning }),
      );
    backgroundTasks.add({ stop: sync });
    this.removals = backgroundTasks.add(new RemovalTrimmer(deps));
    this.expiryHints = backgroundTasks.add(new ExpiryHints({ ...deps, minHintsPerPass }));
    this.inheritedSessions = backgroundTasks.add(new InheritedSessions({ ...deps, sync, foregroundActivity }));
    const { expiryHints, inheritedSessions, removals: removalTrimmer } = this;
    const isOpen = (shard: ShardState): boolean => shards.get(shard.shardId) === shard;
    const onRemoved = (bucketId: BucketId): Promise<void> => localBuckets.forgetIfEmpty(bucketId);
    this.shardCleaner = backgroundTasks.add(
      new ShardCleaner({ ...deps, sync, isOpen, expiryHints, inheritedSessions, onRemoved }),
    );
    this.stateReplacer = backgroundTasks.add(
      new StateReplacer({ ...deps, files, indexes: knownIndexes, inheritedSessions, foregroundActivity }),
    );

    const onDropped = (shard: ShardState, bucketId: BucketId): void => {
      if (localBuckets.onDropped(bucketId) || shard.bucketHeads.headOf(bucketId))
        this.shardCleaner.removeBucket(shard, bucketId);
    };
    this.writer = new KeyWriter({
      pipeline: writePipeline,
      values: valueTable,
      reader: valueReader,
      buckets: localBuckets,
      changeRing,
      recentVersions,
      expiryHints,
      removalTrimmer,
      onDropped,
    });
  }

  /** Finds the buckets and indexes that the engine has, and starts the background tasks. */
  protected async start(): Promise<void> {
    await this.buckets.discover(true);
    try {
      await this.knownIndexes.discover(this.engine);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.damagedShards.markIndexDamaged(messageOf(error));
    }
    await this.backgroundTasks.start();
  }

  /** Sets how to find the arc of a shard that was never split. No shard can be opened before this call. */
  setArcResolver(arcOf: ArcOf): void {
    this.arcResolver = arcOf;
  }

  /** Sets each bucket's share of the cache and its cache eviction policy. */
  configureBucketCaches(buckets: readonly Pick<MapBucket, 'id' | 'cacheShare' | 'cacheEvict' | 'isRemoved'>[]): void {
    const shares = buckets.filter(({ cacheShare, isRemoved }) => cacheShare > 0 && !isRemoved);
    this.values.setShares(new Map(shares.map(({ id, cacheShare }) => [id, cacheShare])));
    this.values.setPolicies(new Map(shares.flatMap(({ id, cacheEvict }) => (cacheEvict ? [[id, cacheEvict]] : []))));
  }

  /** Resizes the cache to this fraction of its configured size. Another store on the node uses the rest. */
  setCacheFraction(fraction: number): void {
    this.values.resize(Math.floor(this.options.cacheBytes * fraction));
  }

  private markKeyDamaged(dataKey: Buffer, error: Error): void {
    const name = bytesToMapKey(dataKey);
    for (const shard of [...this.shards.values()])
      if (isOfShard(name, shard)) this.damagedShards.markDamaged(shard.shardId, messageOf(error));
  }

  /** Bytes applied and not yet in the engine. */
  get pendingWriteBytes(): number {
    return this.writePipeline.pendingBytes;
  }

  /** Bytes written to the engine since the start, counted like `pendingWriteBytes`. */
  get writtenBytes(): number {
    return this.writePipeline.writtenBytes;
  }

  /** The memory that the value cache uses beyond its nominal size. */
  get cacheOverheadBytes(): number {
    return this.values.overheadBytes;
  }

  /** Undefined if the engine does not report it. */
  get compactionDebt(): CompactionDebt | undefined {
    return this.engine.compactionDebt?.();
  }

  get statistics(): StoreStatistics {
    return {
      unwrittenEntries: this.values.unwrittenCount,
      cachedBytes: this.values.bytes,
      cacheHits: this.valueReader.statistics.hits,
      cacheMisses: this.valueReader.statistics.misses,
      valueFiles: this.engine.separatedValues?.metrics(),
      engineBatches: this.writePipeline.statistics.batches,
      engineMutations: this.writePipeline.statistics.mutations,
    };
  }

  protected requireShard(shardId: ShardId): ShardState {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new RingraftError('WRONG_SHARD', `shard ${shardId} is not open on this node`);
    return shard;
  }

  protected resetShardState(shardId: ShardId): ShardState {
    const { sessions = defaultSessionLimits, removals } = this.options;
    const shard = new ShardState(shardId, (id) => this.arcResolver(id), sessions, removals);
    this.shards.set(shardId, shard);
    return shard;
  }

  /**
   * Loads a shard, and finishes a snapshot installation that a crash interrupted. In the result, an `appliedIndex` of 0
   * means that the node has no state of the shard. `needsSnapshot` means that an interrupted installation has lost its
   * staged file, or that the shard's system records are unreadable (`damagedShards`).
   */
  async openShard(shardId: ShardId, tables?: InheritedTables): Promise<ShardPosition> {
    const shard = this.resetShardState(shardId);
    shard.isInTransition = true;
    const isComplete = !(await this.hasUnfinishedReplacement(shardId)) || (await this.stateReplacer.resume(shard));
    this.buckets.onShardOpened(shardId);
    try {
      await this.load(shard, tables);
      shard.needsSnapshot = !isComplete;
      shard.isInTransition = false;
      this.onShardOpened(shard);
      return shard.position;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.damagedShards.markDamaged(shardId, messageOf(error));
      const emptyShard = this.resetShardState(shardId);
      emptyShard.needsSnapshot = true;
      return emptyShard.position;
    }
  }

  /** Called when a shard's state has been loaded, replaced or cleared. */
  protected onShardOpened(_shard: ShardState): void {}

  protected async load(shard: ShardState, tables?: InheritedTables): Promise<void> {
    shard.sessionCopy = this.inheritedSessions.copyTo(shard.shardId);
    if (!(await loadShard(this.engine, shard, this.knownIndexes, tables))) return;
    this.writePipeline.setWrittenPosition(shard.position);
    for (const id of this.buckets.onShardLoaded(shard)) this.shardCleaner.removeBucket(shard, id);
  }

  /** Reads a key from memory (see `ValueReader.getCached`). Returns undefined if the engine must be read (`getMany`). */
  getCached(bucketId: BucketId, key: Buffer, nowMs: number, maxBytes?: number): CachedRead {
    return this.valueReader.getCached({ bucketId, key }, nowMs, maxBytes);
  }

  readonly getMany: ValueReader['getMany'] = (...args) => this.valueReader.getMany(...args);

  /** Reads one page of a bucket's keys, in key order. */
  scan(bucketId: BucketId, query: ScanQuery, callback: ScanCallback): void {
    this.activityCount++;
    scan(this.scanDeps, this.writePipeline.addedKeys, bucketId, query, callback);
  }

  protected get scanDeps(): ScanDeps {
    const { engine, valueReader } = this;
    return {
      engine,
      reader: valueReader,
      onDamagedIndex: (error) => this.damagedShards.markIndexDamaged(messageOf(error)),
    };
  }

  /** The approximate size on disk of a bucket's data on an arc. Undefined if the engine cannot estimate it. */
  approximateBytes(bucketId: BucketId, { start, end }: Arc): Promise<number | undefined> {
    return bytesOfRange(this.engine, dataRange(bucketId, start, end));
  }

  /** Makes everything applied durable, and reports each shard's durable position. */
  syncMarker(done: SyncCallback): void {
    this.writePipeline.sync('applied', done);
  }

  /** Like `syncMarker`, but covers only what was already written to the engine, not the pending changes. */
  syncWritten(done: SyncCallback): void {
    this.writePipeline.sync('written', done);
  }

  /** Resolves once the engine has everything that the shard has applied so far, and no write is in flight. */
  protected untilWritten(shard: ShardState): Promise<void> {
    return new Promise((resolve) => this.writePipeline.whenWritten(shard, resolve));
  }

  /** Removes everything of a shard, durably, and opens it as a new one. Nothing may apply to it any more. Safe to repeat after a crash. */
  async clearShard(shardId: ShardId): Promise<void> {
    const oldShard = this.shards.get(shardId);
    if (oldShard !== undefined) await this.stateReplacer.quiesce(oldShard);
    // Clears only the shard's current hash range. After a split, the child may already be starting in the rest of
    // the former range.
    await this.stateReplacer.clear({ shardId, arc: oldShard?.storedArc ?? this.arcResolver(shardId) });
    const freshShard = this.resetShardState(shardId);
    this.damagedShards.clearDamage(shardId);
    this.onShardOpened(freshShard);
  }

  /** Whether the engine has a state of the shard, with or without a replica. */
  async hasStateOf(shardId: ShardId): Promise<boolean> {
    return (await readAllOrThrow(this.engine, [systemKey(shardId, SystemKind.Position)]))[0] !== undefined;
  }

  readonly hasUnfinishedReplacement: StateReplacer['hasUnfinishedReplacement'] = (shardId) =>
    this.stateReplacer.hasUnfinishedReplacement(shardId);

  /** Removes what is left of a shard whose replica is gone; it is not open afterwards. Safe to repeat. */
  async removeShard(shardId: ShardId, pacer?: Pacer): Promise<void> {
    await this.stateReplacer.markRemoval(shardId, pacer);
    await this.clearShard(shardId);
    this.shards.delete(shardId);
    this.writePipeline.forgetShard(shardId);
  }

  /** Stops background work, and makes everything applied durable. The engine stays open. */
  close(): Promise<void> {
    return this.backgroundTasks.stop().finally(() => {
      this.writePipeline.close();
      this.damagedShards.stopReporting();
    });
  }

  protected syncApplied(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.writePipeline.sync('applied', (error) => (error === undefined ? resolve() : reject(error)));
    });
  }
}
