/**
 * The replicated state machine of a node: a `KeyStore` that Raft entries change, and the features on top of it.
 *
 * Invariant: what `apply` reports is visible to every read that starts afterwards.
 */

import {
  type BucketId,
  bytesToMapKey,
  CoreGate,
  type IdRanges,
  type ShardId,
  type SpareCoreProbe,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import { type CommandBatch, type FailoverLog, type KeyName, okCode } from '../../protocol/wire/index.js';
import type { Configuration, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import type { Engine } from '../engine/index.js';
import { Checkpoints } from './backups/checkpoints.js';
import type { ChangedKey, ChangeFilter, ChangeRingEntry } from './changes/change-ring.js';
import type { Removal } from './changes/removals.js';
import { type AppliedEntry, Applier } from './commands/apply.js';
import { EntryQueue } from './commands/entry-queue.js';
import { OldValueBudget } from './commands/old-value-budget.js';
import type { CommandSource } from './commands/prepared-entry.js';
import { Digests } from './digests/digests.js';
import { KeyStore, type KeyStoreOptions } from './key-store.js';
import type { LeaseTable } from './leases/lease-table.js';
import { unreclaimedExpiries } from './maintenance/expired-keys.js';
import { IndexReconciler } from './maintenance/index-reconciler.js';
import { QuotaTallies } from './maintenance/quota-tallies.js';
import { VersionReader } from './ordered/version-reader.js';
import { type Arc, isOnArc } from './records/keys.js';
import { isSuccessRecordFor, requestKeysOf, type WriteIdentity } from './sessions/request-records.js';
import type { ShardPosition, ShardState } from './shards/shard-state.js';
import type { TransactionTable } from './shards/transaction-table.js';
import { openSnapshot, type SnapshotSource } from './snapshots/snapshot-source.js';
import type { ReceivedSnapshot } from './snapshots/state-replacer.js';
import { lostSessionsError } from './splits/inherited-sessions.js';
import { Splitter, type SplitterDeps } from './splits/splitter.js';
import { TransactionParticipant } from './transactions/participant.js';
import { type FindQuery, find } from './values/find.js';
import { type EntryQuery, findEntries } from './values/find-entries.js';
import type { ScanCallback } from './values/page-builder.js';
import { BucketViews } from './views/bucket-views.js';

export type StateMachineOptions = KeyStoreOptions & {
  /** The memory for the eviction orders of buckets. Defaults to the size of the cache. */
  readonly evictionOrderBytes?: number;
  /** If absent, background work never waits for a core. */
  readonly hasSpareCore?: SpareCoreProbe | undefined;
};

export type ShardIndexQuery = Omit<FindQuery, 'hasAppliedSinceStart' | 'isWrittenSinceStart'> &
  Partial<Pick<EntryQuery, 'entries'>>;

export class StateMachine extends KeyStore {
  private readonly applier: Applier;
  private readonly entryQueue: EntryQueue;
  readonly oldValueBudget: OldValueBudget;
  readonly splitter: Splitter;
  readonly digests: Digests;
  /** Shared by the node's snapshots, backups and removals. */
  readonly coreGate: CoreGate | undefined;
  /** The checkpoints for backups. */
  readonly checkpoints: Checkpoints;
  readonly bucketViews: BucketViews;
  readonly indexes: IndexReconciler;
  readonly quotaTallies: QuotaTallies;
  /** Reads of ordered buckets. */
  readonly versionReader: VersionReader;

  private constructor(engine: Engine, options: StateMachineOptions) {
    super(engine, options);
    const { clock, onFailure, evictionOrderBytes = options.cacheBytes } = options;
    const {
      backgroundTasks,
      shards,
      damagedShards,
      buckets,
      writePipeline,
      valueReader,
      writer,
      removals,
      inheritedSessions,
      foregroundActivity,
    } = this;
    const sync = (): Promise<void> => this.syncApplied();
    const shardOf = (shardId: ShardId): ShardState => this.requireShard(shardId);
    const deps = {
      engine,
      clock,
      shards,
      damagedShards,
      buckets,
      pipeline: writePipeline,
      reader: valueReader,
      foregroundActivity,
      sync,
      onFailure,
    };

    this.versionReader = backgroundTasks.add(
      new VersionReader({ ...deps, recentVersions: this.recentVersions, shardOf }),
    );
    this.bucketViews = backgroundTasks.add(new BucketViews(this.scanDeps, writePipeline, shardOf));
    this.coreGate = options.hasSpareCore && new CoreGate(clock, options.hasSpareCore);
    this.checkpoints = backgroundTasks.add(
      new Checkpoints({ ...deps, changeRing: this.changeRing, coreGate: this.coreGate }),
    );
    this.digests = backgroundTasks.add(new Digests(deps));
    this.quotaTallies = backgroundTasks.add(new QuotaTallies({ ...deps, evictionOrderBytes }));
    this.indexes = backgroundTasks.add(new IndexReconciler({ ...deps, knownIndexes: this.knownIndexes }));

    const onSlotEnded = (shard: ShardState): void => {
      this.shardCleaner.scheduleDedupCleanup(shard);
      removals.scheduleTrim(shard);
    };
    const onDigest = (shard: ShardState): void => this.digests.startDigest(shard);
    const onBarrier: Checkpoints['takeCheckpoint'] = (shard, barrier) =>
      this.checkpoints.takeCheckpoint(shard, barrier);
    const transactions = new TransactionParticipant(writer, writePipeline);
    const applier = new Applier(writePipeline, valueReader, writer, onSlotEnded, onDigest, onBarrier, transactions);
    const open: SplitterDeps['open'] = (id, tables) => this.openShard(id, tables).then(() => shardOf(id));
    this.applier = applier;
    this.splitter = backgroundTasks.add(new Splitter({ ...deps, applier, removals, inheritedSessions, open }));
    this.oldValueBudget = backgroundTasks.add(new OldValueBudget(shards, valueReader, writePipeline));
    this.entryQueue = new EntryQueue(engine, valueReader, applier, damagedShards, this.splitter, this.oldValueBudget);
  }

  /** The engine must be open already, and the caller remains responsible for closing it. */
  static async open(engine: Engine, options: StateMachineOptions): Promise<StateMachine> {
    const store = new StateMachine(engine, options);
    await store.start();
    return store;
  }

  protected override onShardOpened(shard: ShardState): void {
    this.indexes.onShardOpened(shard);
  }

  isShardOpen(shardId: ShardId): boolean {
    return this.shards.has(shardId);
  }

  /** The arc according to the shard's own state, which the cluster map may be ahead of. Undefined if it is not open. */
  arcOf(shardId: ShardId): Arc | undefined {
    return this.shards.get(shardId)?.arc;
  }

  /** Whether a split has moved the key to another shard. Hot path. */
  hasMovedKey(shardId: ShardId, key: Buffer): boolean {
    return this.shards.get(shardId)?.hasMovedKey(key) === true;
  }

  /** The shard's applied position, whether or not the engine has it yet. */
  positionOf(shardId: ShardId): ShardPosition {
    return this.requireShard(shardId).position;
  }

  /** The log time of the last write that the shard has applied. */
  logTimeOf(shardId: ShardId): number {
    return this.requireShard(shardId).timeMs;
  }

  failoverLogOf(shardId: ShardId): FailoverLog {
    return this.requireShard(shardId).failoverLog;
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

  /** Initializes a shard that has applied nothing. */
  createShard(shardId: ShardId, configuration: Configuration): void {
    const shard = this.requireShard(shardId);
    shard.configuration = configuration;
    this.writePipeline.setWrittenPosition(shard.position);
  }

  /**
   * Applies committed entries. `done` runs once their effects are visible to reads: synchronously unless something has
   * to be looked up, and in call order for each shard. It never runs again once an entry needs a value that cannot be
   * read (`damagedShards`).
   */
  apply(shardId: ShardId, entries: readonly RaftEntry[], done: (applied: readonly AppliedEntry[]) => void): void {
    this.activityCount += entries.length;
    this.stateReplacer.abortPreload(shardId);
    this.entryQueue.apply(this.requireShard(shardId), entries, done);
  }

  /** Prefetches the old values of commands that the leader has proposed, while they are being replicated. */
  prefetch(shardId: ShardId, batch: CommandBatch, sources: readonly CommandSource[] = []): void {
    const shard = this.shards.get(shardId);
    if (shard !== undefined) this.oldValueBudget.prefetch(shard, batch, sources);
  }

  /** Whether an entry needs a value that cannot be read. If so, the shard applies nothing more. */
  isApplyHalted(shardId: ShardId): boolean {
    return this.shards.get(shardId)?.isApplyHalted === true;
  }

  /** The number of key fences in all open shards. */
  get keyFences(): number {
    let count = 0;
    for (const { keyFences } of this.shards.values()) count += keyFences.size;
    return count;
  }

  get keyFencesEvicted(): number {
    return this.applier.counters.keyFencesEvicted;
  }

  /** The size of the values that the shard's sessions hold in memory. */
  sessionValueBytes(shardId: ShardId): number {
    return this.shards.get(shardId)?.sessions.valueBytes ?? 0;
  }

  isFenced(shardId: ShardId, name: KeyName, writerId: number, callSequence: number): boolean {
    return this.shards.get(shardId)?.keyFences.refuses(name, writerId, callSequence) === true;
  }

  /** See `KeyFences.isFencedInUndroppedBucket`. */
  isFencedInUndroppedBucket(shardId: ShardId, writerId: number, removedBuckets: Pick<Set<BucketId>, 'has'>): boolean {
    return this.shards.get(shardId)?.keyFences.isFencedInUndroppedBucket(writerId, removedBuckets) === true;
  }

  /**
   * Whether memory shows that the write has succeeded. One whose outcome would be in a page is taken to have succeeded.
   * `clientId` owns its sequence.
   */
  isKnownToHaveSucceeded(shardId: ShardId, write: WriteIdentity, clientId: string): boolean {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return false;
    const session = shard.sessions.find(clientId);
    if (session?.isPaged(write.sequence) || session?.recall(write.sequence)?.code === okCode) return true;
    return requestKeysOf(shard.sessionSlot, write).some((key) =>
      isSuccessRecordFor(shard.readPending(bytesToMapKey(key)), write),
    );
  }

  /** Looks a request id up in the engine. If the engine fails, the write may have succeeded. */
  lookUpRequestOutcome(shardId: ShardId, write: WriteIdentity, done: (mayHaveSucceeded: boolean) => void): void {
    const shard = this.shards.get(shardId);
    const keys = shard === undefined ? [] : requestKeysOf(shard.sessionSlot, write);
    if (keys.length === 0) done(false);
    else
      this.engine.getMany(keys, (error, records) =>
        done(error !== undefined || records.some((record) => isSuccessRecordFor(record, write))),
      );
  }

  /** The shard's two-phase commit state: its locks and decisions. The table changes as entries are applied. */
  transactionsIn(shardId: ShardId): TransactionTable {
    return this.requireShard(shardId).transactions;
  }

  /** Reads one page of a secondary index for these shards, which must have built it. */
  find(shardIds: readonly ShardId[], query: ShardIndexQuery, callback: ScanCallback): void {
    const shards = shardIds.map((id) => this.requireShard(id));
    this.activityCount++;
    const startRevisions = shards.map(({ revision }) => revision);
    const hasAppliedSinceStart = (): boolean => shards.some(({ revision }, i) => revision !== startRevisions[i]);
    const isWrittenSinceStart = (key: Buffer, revision: number): boolean => {
      const ringPosition = ringHash(key);
      return revision > (startRevisions[shards.findIndex(({ arc }) => isOnArc(ringPosition, arc))] ?? 0);
    };
    const changes = shards.flatMap((shard) => [...shard.unwrittenIndexChanges()]);
    const { entries = [] } = query;
    if (entries.length > 0) findEntries(this.scanDeps, changes, { ...query, entries }, callback);
    else find(this.scanDeps, changes, { ...query, hasAppliedSinceStart, isWrittenSinceStart }, callback);
  }

  /** Sets whether the change ring keeps values, which is worthwhile only while there are watchers. */
  setKeepsChangeValues(isWatched: boolean): void {
    this.changeRing.keepsValues = isWatched;
  }

  /** The shard's lease table. It is live, and changes as entries are applied. */
  leasesOf(shardId: ShardId): LeaseTable {
    return this.requireShard(shardId).leases;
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

  /** Opens a snapshot at the current applied position or later. It pins engine data until the caller closes it. */
  createSnapshot(shardId: ShardId): Promise<SnapshotSource> {
    const shard = this.requireShard(shardId);
    const { engine, writePipeline, buckets, damagedShards } = this;
    if (this.inheritedSessions.copyTo(shardId) !== undefined)
      return this.inheritedSessions.finish(shardId).then(() => this.createSnapshot(shardId));
    if (shard.sessionCopy?.isLost === true) return Promise.reject(lostSessionsError());
    const deferredSnapshot = shard.removals.copyFromParentPromise?.then(() => this.createSnapshot(shardId));
    return deferredSnapshot ?? openSnapshot({ engine, pipeline: writePipeline, buckets, damagedShards }, shard);
  }

  /**
   * Replaces a shard's state with a received snapshot, which must match `expected`. It is crash-safe: the next
   * `openShard` finishes an interrupted installation. The shard must not apply anything meanwhile. If the staged file
   * is damaged, it rejects with CORRUPT and leaves the state untouched.
   */
  async installSnapshot(shardId: ShardId, snapshot: ReceivedSnapshot, expected: SnapshotMetadata): Promise<void> {
    await this.stateReplacer.install(this.requireShard(shardId), snapshot, expected);
    this.damagedShards.clearDamage(shardId);
    const freshShard = this.resetShardState(shardId);
    freshShard.isInTransition = true;
    await this.load(freshShard);
    freshShard.isInTransition = false;
    this.indexes.onShardOpened(freshShard);
  }
}
