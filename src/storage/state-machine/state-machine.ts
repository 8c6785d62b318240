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
import type { Configuration, Entry, SnapshotMetadata } from '../../raft/index.js';
import type { Engine } from '../engine/index.js';
import { Checkpoints } from './backups/checkpoints.js';
import { type Change, type ChangedKey, type ChangeFilter, ChangeRing } from './changes/change-ring.js';
import type { Removal } from './changes/removals.js';
import { type AppliedEntry, Applier } from './commands/apply.js';
import { DirectShard, ReplicaRecords } from './commands/direct-shard.js';
import { EntryQueue } from './commands/entry-queue.js';
import { KeyWriter } from './commands/key-writer.js';
import { OldValues } from './commands/old-values.js';
import { Digests } from './digests/digests.js';
import { KnownIndexes } from './indexes/known-indexes.js';
import type { LeaseTable } from './leases/lease-table.js';
import { Compactor } from './maintenance/compactor.js';
import { keysOver } from './maintenance/expired-keys.js';
import { defaultMinHintsPerPass, ExpiryHints } from './maintenance/expiry-hints.js';
import { IndexKeeper } from './maintenance/index-keeper.js';
import { RemovalKeeper } from './maintenance/removal-keeper.js';
import { ShardCleaner } from './maintenance/shard-cleaner.js';
import { TallyKeeper } from './maintenance/tally-keeper.js';
import { RecentVersions } from './ordered/recent-versions.js';
import { VersionReader } from './ordered/version-reader.js';
import { isUnreadable, readAllSoundly } from './records/isolated-reads.js';
import { type Arc, dataRange, SystemKind, systemKey } from './records/keys.js';
import { bytesOfRange } from './records/ranges.js';
import { defaultSessionLimits } from './sessions/sessions.js';
import { CallRecords } from './shards/call-records.js';
import { DamagedShards } from './shards/damaged-shards.js';
import { HeldBuckets } from './shards/held-buckets.js';
import { findInShards, type ShardQuery } from './shards/shard-find.js';
import { loadShard } from './shards/shard-loader.js';
import { ShardPlaces } from './shards/shard-places.js';
import { type ArcOf, type ShardPosition, ShardState } from './shards/shard-state.js';
import type { TransactionTable } from './shards/transaction-table.js';
import { pendingLimits, WritePipeline } from './shards/write-pipeline.js';
import { type SnapshotSource, snapshotOf } from './snapshots/snapshot-source.js';
import { type ReceivedSnapshot, StateReplacer } from './snapshots/state-replacer.js';
import { Splitter, type SplitterParts } from './splits/splitter.js';
import type { StateMachineOptions, StoreStatistics } from './state-machine-options.js';
import { TransactionParticipant } from './transactions/transactions.js';
import type { ScanCallback, ScanParts } from './values/page.js';
import { type FoundNow, Reader } from './values/reader.js';
import { type ScanQuery, scan } from './values/scan.js';
import { readShardRange, type ShardRangeQuery, type ShardRangeResult } from './values/shard-range.js';
import { ValueTable } from './values/value-table.js';
import { BucketViews } from './views/bucket-views.js';

type Synced = (error: Error | undefined, durable: readonly ShardPosition[]) => void;

export class StateMachine {
  /** See `useArcs`. */
  private arcOf: ArcOf = (shardId) => {
    throw new RingraftError('WRONG_SHARD', `the ring range of shard ${shardId} is not known yet`);
  };
  private readonly shards = new Map<ShardId, ShardState>();
  readonly places = new ShardPlaces(this.shards);
  private readonly changes: ChangeRing;
  readonly damage = new DamagedShards();
  readonly buckets: HeldBuckets;
  private readonly values: ValueTable;
  private readonly pipeline: WritePipeline;
  readonly reader: Reader;
  private readonly entries: EntryQueue;
  readonly oldValues: OldValues;
  readonly calls: CallRecords;
  readonly splitter: Splitter;
  private entriesAndPages = 0;
  readonly demand = (): number => this.entriesAndPages + this.reader.statistics.hits + this.reader.statistics.misses;
  private readonly writer: KeyWriter;
  readonly replacer: StateReplacer;
  private readonly cleaner: ShardCleaner;
  readonly removals: RemovalKeeper;
  readonly hints: ExpiryHints;
  readonly digests: Digests;
  readonly copyRecords: ReplicaRecords;
  /** The checkpoints for backups. */
  readonly copies: Checkpoints;
  readonly views: BucketViews;
  private readonly knownIndexes = new KnownIndexes();
  readonly indexes: IndexKeeper;
  readonly tallies: TallyKeeper;
  /** Reads of ordered buckets. */
  readonly versions: VersionReader;
  private readonly compactor: Compactor | undefined;

  private constructor(
    private readonly engine: Engine,
    private readonly options: StateMachineOptions,
  ) {
    const { clock, cacheBytes, files, onFailure, pending = pendingLimits(cacheBytes) } = options;
    const { freeBytes = () => Promise.resolve(Number.POSITIVE_INFINITY) } = options;
    const { damage, shards } = this;
    this.changes = new ChangeRing(options.changeBytes);
    const buckets = new HeldBuckets(engine, shards, damage);
    const { orderBytes: orderMemoryBytes = cacheBytes, minHintsPerPass = defaultMinHintsPerPass } = options;
    const values = new ValueTable(cacheBytes, ringHash, options.policyBytes);
    const pipeline = new WritePipeline(engine, values, clock, pending, onFailure);
    const reader = new Reader(engine, values, (key, error) => this.noteDamage(key, error));
    this.copyRecords = new ReplicaRecords(engine);
    this.buckets = buckets;
    this.values = values;
    this.pipeline = pipeline;
    this.reader = reader;
    const removals = new RemovalKeeper({ engine, clock, pipeline, damage, shards, onFailure });
    const hints = new ExpiryHints({ engine, clock, reader, pipeline, shards, minHintsPerPass });
    this.removals = removals;
    this.hints = hints;
    this.cleaner = new ShardCleaner({
      engine,
      clock,
      reader,
      sync: () => this.syncApplied(),
      isOpen: (shard) => shards.get(shard.shardId) === shard,
      onFailure,
      hints,
      onRemoved: (bucketId) => buckets.forget(bucketId),
    });
    const onDropped = (shard: ShardState, bucketId: BucketId): void => {
      if (buckets.noteDropped(bucketId) || shard.heads.of(bucketId)) this.cleaner.removeBucket(shard, bucketId);
    };
    const recent = new RecentVersions();
    this.versions = new VersionReader({ engine, clock, pipeline, reader, recent, shardOf: (id) => this.shard(id) });
    const { changes } = this;
    const writer = new KeyWriter({ pipeline, values, reader, buckets, changes, recent, hints, removals, onDropped });
    this.writer = writer;
    const digests = new Digests({ engine, clock, pipeline, buckets, damage, shards, onFailure, demand: this.demand });
    this.digests = digests;
    const copies = new Checkpoints({ engine, clock, pipeline, buckets, damage, changes, demand: this.demand });
    this.copies = copies;
    this.views = new BucketViews(this.scanParts, pipeline, (id) => this.shard(id));
    const onSlotOver = (shard: ShardState): void => {
      this.cleaner.forgetWrites(shard);
      removals.trim(shard);
    };
    const transactions = new TransactionParticipant(writer, pipeline);
    const onDigest = (shard: ShardState): void => digests.take(shard);
    const onBarrier: Checkpoints['take'] = (shard, barrier) => copies.take(shard, barrier);
    const applier = new Applier(pipeline, reader, writer, onSlotOver, onDigest, onBarrier, transactions);
    const sync = (): Promise<void> => this.syncApplied();
    const open: SplitterParts['open'] = (id, leases) => this.openShard(id, leases).then(() => this.shard(id));
    this.splitter = new Splitter({ engine, clock, pipeline, applier, damage, removals, sync, open, onFailure });
    this.calls = new CallRecords(engine, shards, applier.counters);
    this.oldValues = new OldValues(shards, reader, pipeline);
    this.entries = new EntryQueue(engine, reader, applier, damage, this.splitter, this.oldValues);
    const { knownIndexes: known } = this;
    const replacing = { engine, clock, files, reader, pipeline, buckets, shards, onFailure };
    this.replacer = new StateReplacer({ ...replacing, indexes: known, demand: this.demand });
    this.indexes = new IndexKeeper({ engine, clock, pipeline, damage, shards, known, sync, onFailure });
    this.tallies = new TallyKeeper({ engine, clock, pipeline, shards, orderMemoryBytes });
    const { deletions } = engine;
    const isDeleting = (): boolean => this.replacer.isRemoving;
    this.compactor = deletions && new Compactor({ engine, deletions, clock, freeBytes, isDeleting });
  }

  /** The engine must be open already, and the caller remains responsible for closing it. */
  static async open(engine: Engine, options: StateMachineOptions): Promise<StateMachine> {
    const store = new StateMachine(engine, options);
    await store.buckets.find(true);
    await store.indexes.find();
    await store.compactor?.start();
    return store;
  }

  /** Sets how to find the arc of a shard that was never split. No shard can be opened before this call. */
  useArcs(arcOf: ArcOf): void {
    this.arcOf = arcOf;
  }

  /** Sets each bucket's share of the cache and its cache eviction policy. */
  useBuckets(buckets: readonly Pick<MapBucket, 'id' | 'cacheShare' | 'cacheEvict' | 'isRemoved'>[]): void {
    const shares = buckets.filter(({ cacheShare, isRemoved }) => cacheShare > 0 && !isRemoved);
    this.values.useShares(new Map(shares.map(({ id, cacheShare }) => [id, cacheShare])));
    this.values.usePolicies(new Map(shares.flatMap(({ id, cacheEvict }) => (cacheEvict ? [[id, cacheEvict]] : []))));
  }

  /** Resizes the cache to this fraction of its configured size. Another store on the node uses the rest. */
  usePartOfMemory(part: number): void {
    this.values.resize(Math.floor(this.options.cacheBytes * part));
  }

  /** Whether a shard here has dropped the bucket. If so, it was removed, whatever this node's cluster map says. */
  isDropped(bucketId: BucketId): boolean {
    return this.buckets.isDropped(bucketId);
  }

  /** The buckets that the shard has dropped. */
  droppedBuckets(shardId: ShardId): IdRanges<BucketId> {
    return this.shard(shardId).droppedBuckets;
  }

  /** Whether the shard has ever applied a mutation here, including before a restart. False if the shard is not open. */
  hasMutations(shardId: ShardId): boolean {
    return (this.shards.get(shardId)?.revision ?? 0) > 0;
  }

  private noteDamage(dataKey: Buffer, error: Error): void {
    for (const shardId of this.places.holdersOf(dataKey)) this.damage.note(shardId, messageOf(error));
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
      unwrittenEntries: this.values.unwritten,
      cachedBytes: this.values.bytes,
      cacheHits: this.reader.statistics.hits,
      cacheMisses: this.reader.statistics.misses,
      valueFiles: this.engine.apart?.figures(),
      engineBatches: this.pipeline.statistics.batches,
      engineMutations: this.pipeline.statistics.mutations,
    };
  }

  private shard(shardId: ShardId): ShardState {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new RingraftError('WRONG_SHARD', `shard ${shardId} is not open on this node`);
    return shard;
  }

  private putNewShard(shardId: ShardId): ShardState {
    const { sessions = defaultSessionLimits, removals } = this.options;
    const shard = new ShardState(shardId, (id) => this.arcOf(id), sessions, removals);
    this.shards.set(shardId, shard);
    return shard;
  }

  /**
   * Loads a shard, and finishes a snapshot installation that a crash interrupted. In the result, an `appliedIndex` of 0
   * means that the node has no state of the shard. `needsSnapshot` means that an interrupted installation has lost its
   * staged file, or that the shard's system records are unreadable (`damage`). For `leases`, see `loadShard`.
   */
  async openShard(shardId: ShardId, leases?: LeaseTable): Promise<ShardPosition> {
    const shard = this.putNewShard(shardId);
    shard.isLeaving = true;
    const isWhole = !(await this.isInterrupted(shardId)) || (await this.replacer.resume(shard));
    this.buckets.noteOpened(shardId);
    try {
      await this.load(shard, leases);
      shard.needsSnapshot = !isWhole;
      shard.isLeaving = false;
      this.indexes.adopt(shard);
      return shard.position;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.damage.note(shardId, messageOf(error));
      const empty = this.putNewShard(shardId);
      empty.needsSnapshot = true;
      return empty.position;
    }
  }

  private async load(shard: ShardState, leases?: LeaseTable): Promise<void> {
    if (!(await loadShard(this.engine, shard, this.knownIndexes, leases))) return;
    this.pipeline.noteWritten(shard.position);
    for (const id of this.buckets.noteLoaded(shard)) this.cleaner.removeBucket(shard, id);
  }

  /** Initializes a shard that has applied nothing. */
  createShard(shardId: ShardId, configuration: Configuration): void {
    const shard = this.shard(shardId);
    shard.configuration = configuration;
    this.pipeline.noteWritten(shard.position);
  }

  /**
   * Applies committed entries. `done` runs once their effects are visible to reads: synchronously unless something has
   * to be looked up, and in call order for each shard. It never runs again once an entry needs a value that cannot be
   * read (`damage`).
   */
  apply(shardId: ShardId, entries: readonly Entry[], done: (applied: readonly AppliedEntry[]) => void): void {
    this.entriesAndPages += entries.length;
    this.replacer.abortPreload(shardId);
    this.entries.apply(this.shard(shardId), entries, done);
  }

  /** Prefetches the old values of commands that the leader has proposed, while they are being replicated. */
  foresee(shardId: ShardId, batch: CommandBatch): void {
    const shard = this.shards.get(shardId);
    if (shard !== undefined) this.oldValues.foresee(shard, batch);
  }

  /** The write interface of an open shard that has no Raft log. No entries may be applied to that shard. */
  direct(shardId: ShardId): DirectShard {
    return new DirectShard(this.shard(shardId), this.writer, this.pipeline);
  }

  /** Whether an entry needs a value that cannot be read. If so, the shard applies nothing more. */
  isStuck(shardId: ShardId): boolean {
    return this.shards.get(shardId)?.isStuck === true;
  }

  /** The shard's two-phase commit state: its locks and decisions. The table changes as entries are applied. */
  transactionsIn(shardId: ShardId): TransactionTable {
    return this.shard(shardId).transactions;
  }

  /** Reads a key from memory (see `Reader.getNow`). Returns undefined if the engine must be read (`getMany`). */
  getNow(bucketId: BucketId, key: Buffer, nowMs: number, maxBytes?: number): FoundNow {
    return this.reader.getNow({ bucketId, key }, nowMs, maxBytes);
  }

  readonly getMany: Reader['getMany'] = (...asked) => this.reader.getMany(...asked);

  /** Reads one page of a bucket's keys, in key order. */
  scan(bucketId: BucketId, query: ScanQuery, callback: ScanCallback): void {
    this.entriesAndPages++;
    scan(this.scanParts, this.pipeline.addedKeys, bucketId, query, callback);
  }

  /** Reads one page of a secondary index for these shards, which must have built it. */
  find(shardIds: readonly ShardId[], query: ShardQuery, callback: ScanCallback): void {
    const shards = shardIds.map((id) => this.shard(id));
    this.entriesAndPages++;
    findInShards(this.scanParts, shards, query, callback);
  }

  private get scanParts(): ScanParts {
    const { engine, reader } = this;
    return { engine, reader, onDamagedIndex: (error) => this.damage.noteIndex(messageOf(error)) };
  }

  /** See `readShardRange`. A read from the start of the shard includes everything applied so far. */
  async stretch(shardId: ShardId, bucketId: BucketId, query: ShardRangeQuery): Promise<ShardRangeResult> {
    const shard = this.shard(shardId);
    if (query.after.length === 0) await this.written(shard);
    try {
      return await readShardRange(this.engine, this.options.clock, bucketId, shard.arc, query);
    } catch (error) {
      if (isUnreadable(error)) this.damage.note(shardId, messageOf(error));
      throw error;
    }
  }

  /** Sets whether the change ring keeps values, which is worthwhile only while there are watchers. */
  rememberValues(isWatched: boolean): void {
    this.changes.keepsValues = isWatched;
  }

  /** The shard's lease table. It is live, and changes as entries are applied. */
  leasesOf(shardId: ShardId): LeaseTable {
    return this.shard(shardId).leases;
  }

  /** The approximate size on disk of a bucket's data on an arc. Undefined if the engine cannot estimate it. */
  approximateBytes(bucketId: BucketId, { start, end }: Arc): Promise<number | undefined> {
    return bytesOfRange(this.engine, dataRange(bucketId, start, end));
  }

  /** The shard's newest revision. */
  revisionOf(shardId: ShardId): number {
    return this.shard(shardId).revision;
  }

  /** The shard's changes after a revision, in order. Undefined if the change ring has lost some of them. */
  changesSince(shardId: ShardId, since: number, of?: BucketId, filter?: ChangeFilter): Iterable<Change> | undefined {
    return this.changes.since(this.shard(shardId), since, of, filter);
  }

  /** Like `changesSince`, but for a set of buckets and without values. */
  changedKeysSince(
    shardId: ShardId,
    revision: number,
    buckets: { has(bucketId: BucketId): boolean },
  ): readonly ChangedKey[] | undefined {
    return this.changes.keysSince(this.shard(shardId), revision, buckets);
  }

  /** Up to `count` of all removals so far after a revision, in order. Undefined if some are no longer kept. */
  async removalsSince(shardId: ShardId, revision: number, count: number): Promise<readonly Removal[] | undefined> {
    return this.removals.since(this.shard(shardId), revision, count);
  }

  /** A bucket's keys that were written after a revision and have expired at `wallMs`, but are not reclaimed yet. */
  async overSince(shardId: ShardId, bucketId: BucketId, revision: number, wallMs: number): Promise<readonly Removal[]> {
    const shard = this.shard(shardId);
    await this.written(shard);
    return keysOver(this.scanParts, shard, bucketId, revision, wallMs);
  }

  /** Makes everything applied durable, and reports each shard's durable position. */
  syncMarker(done: Synced): void {
    this.pipeline.sync('applied', done);
  }

  /** Like `syncMarker`, but covers only what was already written to the engine, not the pending changes. */
  syncWritten(done: Synced): void {
    this.pipeline.sync('written', done);
  }

  /** Opens a snapshot at the current applied position or later. It pins engine data until the caller closes it. */
  createSnapshot(shardId: ShardId): Promise<SnapshotSource> {
    const shard = this.shard(shardId);
    const { engine, pipeline, buckets, damage } = this;
    const inheriting = shard.removals.inheriting?.then(() => this.createSnapshot(shardId));
    return inheriting ?? snapshotOf({ engine, pipeline, buckets, damage }, shard);
  }

  /**
   * Replaces a shard's state with a received snapshot, which must match `expected`. It is crash-safe: the next
   * `openShard` finishes an interrupted installation. The shard must not apply anything meanwhile. If the staged file
   * is damaged, it rejects with CORRUPT and leaves the state untouched.
   */
  async installSnapshot(shardId: ShardId, snapshot: ReceivedSnapshot, expected: SnapshotMetadata): Promise<void> {
    await this.replacer.install(this.shard(shardId), snapshot, expected);
    this.damage.forget(shardId);
    const fresh = this.putNewShard(shardId);
    fresh.isLeaving = true;
    await this.load(fresh);
    fresh.isLeaving = false;
    this.indexes.adopt(fresh);
  }

  /** Resolves once the engine has everything that the shard has applied so far, and no write is in flight. */
  private written(shard: ShardState): Promise<void> {
    return new Promise((resolve) => this.pipeline.whenWritten(shard, resolve));
  }

  /** Removes everything of a shard, durably, and opens it as a new one. Nothing may apply to it any more. Safe to repeat after a crash. */
  async clearShard(shardId: ShardId): Promise<void> {
    const old = this.shards.get(shardId);
    if (old !== undefined) await this.replacer.quiesce(old);
    // Clears only the shard's current hash range. After a split, the other half may already be starting in the rest of
    // the former range.
    await this.replacer.clear({ shardId, arc: old?.keptArc ?? this.arcOf(shardId) });
    const fresh = this.putNewShard(shardId);
    this.damage.forget(shardId);
    this.indexes.adopt(fresh);
  }

  /** Whether the engine has a state of the shard, with or without a replica. */
  async hasStateOf(shardId: ShardId): Promise<boolean> {
    return (await readAllSoundly(this.engine, [systemKey(shardId, SystemKind.Position)]))[0] !== undefined;
  }

  readonly isInterrupted: StateReplacer['isInterrupted'] = (shardId) => this.replacer.isInterrupted(shardId);

  /** Removes what is left of a shard whose replica is gone; it is not open afterwards. Safe to repeat. */
  async removeShard(shardId: ShardId, work?: Pacer): Promise<void> {
    await this.replacer.markRemoval(shardId, work);
    await this.clearShard(shardId);
    this.shards.delete(shardId);
    this.pipeline.forget(shardId);
  }

  /** Stops background work, and makes everything applied durable. The engine stays open. */
  async close(): Promise<void> {
    this.oldValues.isStopped = true;
    await this.replacer.stop();
    await this.splitter.stop();
    await this.removals.stop();
    await this.hints.stop();
    await this.indexes.stop();
    await this.tallies.stop();
    await this.cleaner.stop();
    await this.digests.stop();
    await this.copies.stop();
    await this.views.stop();
    await this.versions.stop();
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
