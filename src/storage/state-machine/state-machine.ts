/**
 * The replicated state machine of a node: all its shards on one storage engine. This file wires together the submodules
 * beside it.
 *
 * Invariants:
 * 1. What `apply` reports is visible to every read that starts afterwards.
 * 2. A failed engine write stops the node (`onFailure`), and nothing is reported as applied after it.
 */

import { type BucketId, type IdRanges, messageOf, type Pacer, RingraftError, type ShardId } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { CommandBatch, MapBucket } from '../../protocol/wire/index.js';
import type { Configuration, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import type { Engine } from '../engine/index.js';
import { Checkpoints } from './backups/checkpoints.js';
import { type ChangedKey, type ChangeFilter, ChangeRing, type ChangeRingEntry } from './changes/change-ring.js';
import type { Removal } from './changes/removals.js';
import { type AppliedEntry, Applier } from './commands/apply.js';
import { DirectShard, ReplicaRecords } from './commands/direct-shard.js';
import { EntryQueue } from './commands/entry-queue.js';
import { OldValueBudget } from './commands/old-value-budget.js';
import { KeyWriter } from './commands/writers/key-writer.js';
import { Digests } from './digests/digests.js';
import { KnownIndexes } from './indexes/known-indexes.js';
import type { LeaseTable } from './leases/lease-table.js';
import { Compactor } from './maintenance/compactor.js';
import { unreclaimedExpiries } from './maintenance/expired-keys.js';
import { defaultMinHintsPerPass, ExpiryHints } from './maintenance/expiry-hints.js';
import { IndexReconciler } from './maintenance/index-reconciler.js';
import { QuotaTallies } from './maintenance/quota-tallies.js';
import { RemovalTrimmer } from './maintenance/removal-trimmer.js';
import { ShardCleaner } from './maintenance/shard-cleaner.js';
import { RecentVersions } from './ordered/recent-versions.js';
import { VersionReader } from './ordered/version-reader.js';
import { isUnreadable, readAllOrThrow } from './records/isolated-reads.js';
import { type Arc, dataRange, SystemKind, systemKey } from './records/keys.js';
import { bytesOfRange } from './records/ranges.js';
import { defaultSessionLimits } from './sessions/sessions.js';
import { CallRecords } from './shards/call-records.js';
import { DamagedShards } from './shards/damaged-shards.js';
import { LocalBuckets } from './shards/local-buckets.js';
import { OpenShards } from './shards/open-shards.js';
import { findInShards, type ShardQuery } from './shards/shard-find.js';
import { loadShard } from './shards/shard-loader.js';
import { type ArcOf, type ShardPosition, ShardState } from './shards/shard-state.js';
import type { TransactionTable } from './shards/transaction-table.js';
import { pendingLimits, WritePipeline } from './shards/write-pipeline.js';
import { openSnapshot, type SnapshotSource } from './snapshots/snapshot-source.js';
import { type ReceivedSnapshot, StateReplacer } from './snapshots/state-replacer.js';
import { Splitter, type SplitterDeps } from './splits/splitter.js';
import type { StateMachineOptions, StoreStatistics } from './state-machine-options.js';
import { TransactionParticipant } from './transactions/participant.js';
import type { ScanCallback, ScanDeps } from './values/page-builder.js';
import { type ScanQuery, scan } from './values/scan.js';
import { readShardRange, type ShardRangeQuery, type ShardRangeResult } from './values/shard-range.js';
import { type CachedRead, ValueReader } from './values/value-reader.js';
import { ValueTable } from './values/value-table.js';
import { BucketViews } from './views/bucket-views.js';

type SyncCallback = (error: Error | undefined, durablePositions: readonly ShardPosition[]) => void;

export class StateMachine {
  /** See `setArcResolver`. */
  private arcOf: ArcOf = (shardId) => {
    throw new RingraftError('WRONG_SHARD', `the ring range of shard ${shardId} is not known yet`);
  };
  private readonly shards = new Map<ShardId, ShardState>();
  readonly openShards = new OpenShards(this.shards);
  private readonly changeRing: ChangeRing;
  readonly damagedShards = new DamagedShards();
  readonly buckets: LocalBuckets;
  private readonly values: ValueTable;
  private readonly pipeline: WritePipeline;
  readonly reader: ValueReader;
  private readonly entryQueue: EntryQueue;
  readonly oldValueBudget: OldValueBudget;
  readonly callRecords: CallRecords;
  readonly splitter: Splitter;
  private activityCount = 0;
  readonly foregroundActivity = (): number =>
    this.activityCount + this.reader.statistics.hits + this.reader.statistics.misses;
  private readonly writer: KeyWriter;
  readonly replacer: StateReplacer;
  private readonly cleaner: ShardCleaner;
  readonly removals: RemovalTrimmer;
  readonly expiryHints: ExpiryHints;
  readonly digests: Digests;
  readonly replicaRecords: ReplicaRecords;
  /** The checkpoints for backups. */
  readonly checkpoints: Checkpoints;
  readonly views: BucketViews;
  private readonly knownIndexes = new KnownIndexes();
  readonly indexes: IndexReconciler;
  readonly tallies: QuotaTallies;
  /** Reads of ordered buckets. */
  readonly versionReader: VersionReader;
  private readonly compactor: Compactor | undefined;

  private constructor(
    private readonly engine: Engine,
    private readonly options: StateMachineOptions,
  ) {
    const { clock, cacheBytes, files, onFailure, pending = pendingLimits(cacheBytes) } = options;
    const { freeBytes = () => Promise.resolve(Number.POSITIVE_INFINITY) } = options;
    const { damagedShards, shards } = this;
    this.changeRing = new ChangeRing(options.changeBytes);
    const buckets = new LocalBuckets(engine, shards, damagedShards);
    const { orderBytes: orderMemoryBytes = cacheBytes, minHintsPerPass = defaultMinHintsPerPass } = options;
    const values = new ValueTable(cacheBytes, ringHash, options.policyBytes);
    const pipeline = new WritePipeline(engine, values, clock, pending, onFailure);
    const reader = new ValueReader(engine, values, (key, error) => this.markKeyDamaged(key, error));
    this.replicaRecords = new ReplicaRecords(engine);
    this.buckets = buckets;
    this.values = values;
    this.pipeline = pipeline;
    this.reader = reader;
    const removalKeeper = new RemovalTrimmer({ engine, clock, pipeline, damagedShards, shards, onFailure });
    const expiryHints = new ExpiryHints({ engine, clock, reader, pipeline, shards, minHintsPerPass });
    this.removals = removalKeeper;
    this.expiryHints = expiryHints;
    this.cleaner = new ShardCleaner({
      engine,
      clock,
      reader,
      sync: () => this.syncApplied(),
      isOpen: (shard) => shards.get(shard.shardId) === shard,
      onFailure,
      expiryHints,
      onRemoved: (bucketId) => buckets.forgetIfEmpty(bucketId),
    });
    const onDropped = (shard: ShardState, bucketId: BucketId): void => {
      if (buckets.onDropped(bucketId) || shard.heads.headOf(bucketId)) this.cleaner.removeBucket(shard, bucketId);
    };
    const recentVersions = new RecentVersions();
    this.versionReader = new VersionReader({
      engine,
      clock,
      pipeline,
      reader,
      recentVersions,
      shardOf: (id) => this.requireShard(id),
    });
    const { changeRing } = this;
    const writer = new KeyWriter({
      pipeline,
      values,
      reader,
      buckets,
      changeRing,
      recentVersions,
      expiryHints,
      removalTrimmer: removalKeeper,
      onDropped,
    });
    this.writer = writer;
    const digests = new Digests({
      engine,
      clock,
      pipeline,
      buckets,
      damagedShards,
      shards,
      onFailure,
      foregroundActivity: this.foregroundActivity,
    });
    this.digests = digests;
    const checkpoints = new Checkpoints({
      engine,
      clock,
      pipeline,
      buckets,
      damagedShards,
      changes: changeRing,
      foregroundActivity: this.foregroundActivity,
    });
    this.checkpoints = checkpoints;
    this.views = new BucketViews(this.scanDeps, pipeline, (id) => this.requireShard(id));
    const onSlotEnded = (shard: ShardState): void => {
      this.cleaner.expireDedupRecords(shard);
      removalKeeper.trim(shard);
    };
    const transactions = new TransactionParticipant(writer, pipeline);
    const onDigest = (shard: ShardState): void => digests.startDigest(shard);
    const onBarrier: Checkpoints['takeCheckpoint'] = (shard, barrier) => checkpoints.takeCheckpoint(shard, barrier);
    const applier = new Applier(pipeline, reader, writer, onSlotEnded, onDigest, onBarrier, transactions);
    const sync = (): Promise<void> => this.syncApplied();
    const open: SplitterDeps['open'] = (id, leases) => this.openShard(id, leases).then(() => this.requireShard(id));
    this.splitter = new Splitter({
      engine,
      clock,
      pipeline,
      applier,
      damagedShards,
      removals: removalKeeper,
      sync,
      open,
      onFailure,
    });
    this.callRecords = new CallRecords(engine, shards, applier.counters);
    this.oldValueBudget = new OldValueBudget(shards, reader, pipeline);
    this.entryQueue = new EntryQueue(engine, reader, applier, damagedShards, this.splitter, this.oldValueBudget);
    const { knownIndexes } = this;
    const replacerDeps = { engine, clock, files, reader, pipeline, buckets, shards, onFailure };
    this.replacer = new StateReplacer({
      ...replacerDeps,
      indexes: knownIndexes,
      foregroundActivity: this.foregroundActivity,
    });
    this.indexes = new IndexReconciler({
      engine,
      clock,
      pipeline,
      damagedShards,
      shards,
      knownIndexes,
      sync,
      onFailure,
    });
    this.tallies = new QuotaTallies({ engine, clock, pipeline, shards, orderMemoryBytes });
    const { deletions } = engine;
    const isDeleting = (): boolean => this.replacer.isRemoving;
    this.compactor = deletions && new Compactor({ engine, deletions, clock, freeBytes, isDeleting });
  }

  /** The engine must be open already, and the caller remains responsible for closing it. */
  static async open(engine: Engine, options: StateMachineOptions): Promise<StateMachine> {
    const store = new StateMachine(engine, options);
    await store.buckets.discover(true);
    await store.indexes.discoverIndexes();
    await store.compactor?.start();
    return store;
  }

  /** Sets how to find the arc of a shard that was never split. No shard can be opened before this call. */
  setArcResolver(arcOf: ArcOf): void {
    this.arcOf = arcOf;
  }

  /** Sets each bucket's share of the cache and its cache eviction policy. */
  configureBuckets(buckets: readonly Pick<MapBucket, 'id' | 'cacheShare' | 'cacheEvict' | 'isRemoved'>[]): void {
    const shares = buckets.filter(({ cacheShare, isRemoved }) => cacheShare > 0 && !isRemoved);
    this.values.setShares(new Map(shares.map(({ id, cacheShare }) => [id, cacheShare])));
    this.values.setPolicies(new Map(shares.flatMap(({ id, cacheEvict }) => (cacheEvict ? [[id, cacheEvict]] : []))));
  }

  /** Resizes the cache to this fraction of its configured size. Another store on the node uses the rest. */
  setCacheFraction(fraction: number): void {
    this.values.resize(Math.floor(this.options.cacheBytes * fraction));
  }

  /** Whether a shard here has dropped the bucket. If so, it was removed, whatever this node's cluster map says. */
  isDropped(bucketId: BucketId): boolean {
    return this.buckets.isDropped(bucketId);
  }

  /** The buckets that the shard has dropped. */
  droppedBuckets(shardId: ShardId): IdRanges<BucketId> {
    return this.requireShard(shardId).droppedBuckets;
  }

  /** Whether the shard has ever applied a mutation here, including before a restart. False if the shard is not open. */
  hasMutations(shardId: ShardId): boolean {
    return (this.shards.get(shardId)?.revision ?? 0) > 0;
  }

  private markKeyDamaged(dataKey: Buffer, error: Error): void {
    for (const shardId of this.openShards.shardsHolding(dataKey))
      this.damagedShards.markDamaged(shardId, messageOf(error));
  }

  /** Bytes applied and not yet in the engine. */
  get pendingWriteBytes(): number {
    return this.pipeline.pendingBytes;
  }

  /** Bytes written to the engine since the start, counted like `pendingWriteBytes`. */
  get writtenBytes(): number {
    return this.pipeline.writtenBytes;
  }

  /** The memory that the value cache uses beyond its nominal size. */
  get cacheOverheadBytes(): number {
    return this.values.overheadBytes;
  }

  get statistics(): StoreStatistics {
    return {
      unwrittenEntries: this.values.unwrittenCount,
      cachedBytes: this.values.bytes,
      cacheHits: this.reader.statistics.hits,
      cacheMisses: this.reader.statistics.misses,
      valueFiles: this.engine.separatedValues?.metrics(),
      engineBatches: this.pipeline.statistics.batches,
      engineMutations: this.pipeline.statistics.mutations,
    };
  }

  private requireShard(shardId: ShardId): ShardState {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new RingraftError('WRONG_SHARD', `shard ${shardId} is not open on this node`);
    return shard;
  }

  private resetShardState(shardId: ShardId): ShardState {
    const { sessions = defaultSessionLimits, removals } = this.options;
    const shard = new ShardState(shardId, (id) => this.arcOf(id), sessions, removals);
    this.shards.set(shardId, shard);
    return shard;
  }

  /**
   * Loads a shard, and finishes a snapshot installation that a crash interrupted. In the result, an `appliedIndex` of 0
   * means that the node has no state of the shard. `needsSnapshot` means that an interrupted installation has lost its
   * staged file, or that the shard's system records are unreadable (`damagedShards`). For `leases`, see `loadShard`.
   */
  async openShard(shardId: ShardId, leases?: LeaseTable): Promise<ShardPosition> {
    const shard = this.resetShardState(shardId);
    shard.isInTransition = true;
    const isComplete = !(await this.isInterrupted(shardId)) || (await this.replacer.resume(shard));
    this.buckets.onShardOpened(shardId);
    try {
      await this.load(shard, leases);
      shard.needsSnapshot = !isComplete;
      shard.isInTransition = false;
      this.indexes.onShardOpened(shard);
      return shard.position;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.damagedShards.markDamaged(shardId, messageOf(error));
      const emptyShard = this.resetShardState(shardId);
      emptyShard.needsSnapshot = true;
      return emptyShard.position;
    }
  }

  private async load(shard: ShardState, leases?: LeaseTable): Promise<void> {
    if (!(await loadShard(this.engine, shard, this.knownIndexes, leases))) return;
    this.pipeline.setWrittenPosition(shard.position);
    for (const id of this.buckets.onShardLoaded(shard)) this.cleaner.removeBucket(shard, id);
  }

  /** Initializes a shard that has applied nothing. */
  createShard(shardId: ShardId, configuration: Configuration): void {
    const shard = this.requireShard(shardId);
    shard.configuration = configuration;
    this.pipeline.setWrittenPosition(shard.position);
  }

  /**
   * Applies committed entries. `done` runs once their effects are visible to reads: synchronously unless something has
   * to be looked up, and in call order for each shard. It never runs again once an entry needs a value that cannot be
   * read (`damagedShards`).
   */
  apply(shardId: ShardId, entries: readonly RaftEntry[], done: (applied: readonly AppliedEntry[]) => void): void {
    this.activityCount += entries.length;
    this.replacer.abortPreload(shardId);
    this.entryQueue.apply(this.requireShard(shardId), entries, done);
  }

  /** Prefetches the old values of commands that the leader has proposed, while they are being replicated. */
  prefetch(shardId: ShardId, batch: CommandBatch): void {
    const shard = this.shards.get(shardId);
    if (shard !== undefined) this.oldValueBudget.prefetch(shard, batch);
  }

  /** The write interface of an open shard that has no Raft log. No entries may be applied to that shard. */
  directShard(shardId: ShardId): DirectShard {
    return new DirectShard(this.requireShard(shardId), this.writer, this.pipeline);
  }

  /** Whether an entry needs a value that cannot be read. If so, the shard applies nothing more. */
  isStuck(shardId: ShardId): boolean {
    return this.shards.get(shardId)?.isStuck === true;
  }

  /** The shard's two-phase commit state: its locks and decisions. The table changes as entries are applied. */
  transactionsIn(shardId: ShardId): TransactionTable {
    return this.requireShard(shardId).transactions;
  }

  /** Reads a key from memory (see `ValueReader.getCached`). Returns undefined if the engine must be read (`getMany`). */
  getCached(bucketId: BucketId, key: Buffer, nowMs: number, maxBytes?: number): CachedRead {
    return this.reader.getCached({ bucketId, key }, nowMs, maxBytes);
  }

  readonly getMany: ValueReader['getMany'] = (...args) => this.reader.getMany(...args);

  /** Reads one page of a bucket's keys, in key order. */
  scan(bucketId: BucketId, query: ScanQuery, callback: ScanCallback): void {
    this.activityCount++;
    scan(this.scanDeps, this.pipeline.addedKeys, bucketId, query, callback);
  }

  /** Reads one page of a secondary index for these shards, which must have built it. */
  find(shardIds: readonly ShardId[], query: ShardQuery, callback: ScanCallback): void {
    const shards = shardIds.map((id) => this.requireShard(id));
    this.activityCount++;
    findInShards(this.scanDeps, shards, query, callback);
  }

  private get scanDeps(): ScanDeps {
    const { engine, reader } = this;
    return { engine, reader, onDamagedIndex: (error) => this.damagedShards.markIndexDamaged(messageOf(error)) };
  }

  /** See `readShardRange`. A read from the start of the shard includes everything applied so far. */
  async readRingRange(shardId: ShardId, bucketId: BucketId, query: ShardRangeQuery): Promise<ShardRangeResult> {
    const shard = this.requireShard(shardId);
    if (query.after.length === 0) await this.untilWritten(shard);
    try {
      return await readShardRange(this.engine, this.options.clock, bucketId, shard.arc, query);
    } catch (error) {
      if (isUnreadable(error)) this.damagedShards.markDamaged(shardId, messageOf(error));
      throw error;
    }
  }

  /** Sets whether the change ring keeps values, which is worthwhile only while there are watchers. */
  setKeepsChangeValues(isWatched: boolean): void {
    this.changeRing.keepsValues = isWatched;
  }

  /** The shard's lease table. It is live, and changes as entries are applied. */
  leasesOf(shardId: ShardId): LeaseTable {
    return this.requireShard(shardId).leases;
  }

  /** The approximate size on disk of a bucket's data on an arc. Undefined if the engine cannot estimate it. */
  approximateBytes(bucketId: BucketId, { start, end }: Arc): Promise<number | undefined> {
    return bytesOfRange(this.engine, dataRange(bucketId, start, end));
  }

  /** The shard's newest revision. */
  revisionOf(shardId: ShardId): number {
    return this.requireShard(shardId).revision;
  }

  /** The shard's changes after a revision, in order. Undefined if the change ring has lost some of them. */
  changesSince(
    shardId: ShardId,
    sinceRevision: number,
    bucketId?: BucketId,
    filter?: ChangeFilter,
  ): Iterable<ChangeRingEntry> | undefined {
    return this.changeRing.changesSince(this.requireShard(shardId), sinceRevision, bucketId, filter);
  }

  /** Like `changesSince`, but for a set of buckets and without values. */
  changedKeysSince(
    shardId: ShardId,
    revision: number,
    buckets: { has(bucketId: BucketId): boolean },
  ): readonly ChangedKey[] | undefined {
    return this.changeRing.keysSince(this.requireShard(shardId), revision, buckets);
  }

  /** Up to `count` of all removals so far after a revision, in order. Undefined if some are no longer kept. */
  async removalsSince(shardId: ShardId, revision: number, count: number): Promise<readonly Removal[] | undefined> {
    return this.removals.removalsSince(this.requireShard(shardId), revision, count);
  }

  /** A bucket's keys that were written after a revision and have expired at `wallMs`, but are not reclaimed yet. */
  async expiredSince(
    shardId: ShardId,
    bucketId: BucketId,
    revision: number,
    wallMs: number,
  ): Promise<readonly Removal[]> {
    const shard = this.requireShard(shardId);
    await this.untilWritten(shard);
    return unreclaimedExpiries(this.scanDeps, shard, bucketId, revision, wallMs);
  }

  /** Makes everything applied durable, and reports each shard's durable position. */
  syncMarker(done: SyncCallback): void {
    this.pipeline.sync('applied', done);
  }

  /** Like `syncMarker`, but covers only what was already written to the engine, not the pending changes. */
  syncWritten(done: SyncCallback): void {
    this.pipeline.sync('written', done);
  }

  /** Opens a snapshot at the current applied position or later. It pins engine data until the caller closes it. */
  createSnapshot(shardId: ShardId): Promise<SnapshotSource> {
    const shard = this.requireShard(shardId);
    const { engine, pipeline, buckets, damagedShards } = this;
    const deferredSnapshot = shard.removals.inheritPromise?.then(() => this.createSnapshot(shardId));
    return deferredSnapshot ?? openSnapshot({ engine, pipeline, buckets, damagedShards }, shard);
  }

  /**
   * Replaces a shard's state with a received snapshot, which must match `expected`. It is crash-safe: the next
   * `openShard` finishes an interrupted installation. The shard must not apply anything meanwhile. If the staged file
   * is damaged, it rejects with CORRUPT and leaves the state untouched.
   */
  async installSnapshot(shardId: ShardId, snapshot: ReceivedSnapshot, expected: SnapshotMetadata): Promise<void> {
    await this.replacer.install(this.requireShard(shardId), snapshot, expected);
    this.damagedShards.clearDamage(shardId);
    const freshShard = this.resetShardState(shardId);
    freshShard.isInTransition = true;
    await this.load(freshShard);
    freshShard.isInTransition = false;
    this.indexes.onShardOpened(freshShard);
  }

  /** Resolves once the engine has everything that the shard has applied so far, and no write is in flight. */
  private untilWritten(shard: ShardState): Promise<void> {
    return new Promise((resolve) => this.pipeline.whenWritten(shard, resolve));
  }

  /** Removes everything of a shard, durably, and opens it as a new one. Nothing may apply to it any more. Safe to repeat after a crash. */
  async clearShard(shardId: ShardId): Promise<void> {
    const oldShard = this.shards.get(shardId);
    if (oldShard !== undefined) await this.replacer.quiesce(oldShard);
    // Clears only the shard's current hash range. After a split, the other half may already be starting in the rest of
    // the former range.
    await this.replacer.clear({ shardId, arc: oldShard?.storedArc ?? this.arcOf(shardId) });
    const freshShard = this.resetShardState(shardId);
    this.damagedShards.clearDamage(shardId);
    this.indexes.onShardOpened(freshShard);
  }

  /** Whether the engine has a state of the shard, with or without a replica. */
  async hasStateOf(shardId: ShardId): Promise<boolean> {
    return (await readAllOrThrow(this.engine, [systemKey(shardId, SystemKind.Position)]))[0] !== undefined;
  }

  readonly isInterrupted: StateReplacer['isInterrupted'] = (shardId) => this.replacer.isInterrupted(shardId);

  /** Removes what is left of a shard whose replica is gone; it is not open afterwards. Safe to repeat. */
  async removeShard(shardId: ShardId, pacer?: Pacer): Promise<void> {
    await this.replacer.markRemoval(shardId, pacer);
    await this.clearShard(shardId);
    this.shards.delete(shardId);
    this.pipeline.forgetShard(shardId);
  }

  /** Stops background work, and makes everything applied durable. The engine stays open. */
  async close(): Promise<void> {
    this.oldValueBudget.isStopped = true;
    await this.replacer.stop();
    await this.splitter.stop();
    await this.removals.stop();
    await this.expiryHints.stop();
    await this.indexes.stop();
    await this.tallies.stop();
    await this.cleaner.stop();
    await this.digests.stop();
    await this.checkpoints.stop();
    await this.views.stop();
    await this.versionReader.stop();
    try {
      await this.syncApplied();
    } finally {
      await this.compactor?.stop();
    }
  }

  private syncApplied(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.pipeline.sync('applied', (error) => (error === undefined ? resolve() : reject(error)));
    });
  }
}
