/**
 * Applies the log entry that splits a shard. No data moves, because everything that belongs to a key is stored under
 * its ring position. The child gets a copy of the shard-wide records, and its log continues from the same entry.
 *
 * Invariants:
 * 1. The shard applies nothing else meanwhile.
 * 2. One engine batch holds the arcs and positions of parent and child. Until it is written, the child does not exist,
 *    and every step can be repeated.
 * 3. That batch is durable before the child is opened.
 * 4. No command depends on removal records, so they are copied afterwards, while parent and child serve (`RemovalTrimmer`).
 * 5. Parked sessions are copied afterwards too (`InheritedSessions`), or beforehand below the format of `sessionEpochs`.
 */
import { assert, BackgroundPacer, type Clock, messageOf, type ShardId } from '../../../base/index.js';
import { FailoverLog, type SplitRecord } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { encodeRemovalsFrom, removalKey } from '../changes/removals.js';
import type { AppliedEntry, Applier } from '../commands/apply.js';
import { emptyPrefetch } from '../commands/prefetch.js';
import type { PreparedEntry } from '../commands/prepared-entry.js';
import { followsRule } from '../formats/entry-rules.js';
import { encodeShardIndexes } from '../indexes/shard-indexes.js';
import { epochOf } from '../records/deduplication-keys.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { type Arc, SystemKind, systemKey } from '../records/keys.js';
import { clearRange } from '../records/ranges.js';
import { currentEpochOf } from '../sessions/parked-sessions.js';
import { encodeSessionRecord } from '../sessions/sessions.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { InheritedTables } from '../shards/shard-loader.js';
import { encodeDroppedBuckets, encodePosition, encodeStoredArc, type PositionRecord } from '../shards/shard-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { copyParkedSessions, type InheritedSessions } from './inherited-sessions.js';
import { SplitRecordCopier } from './split-record-copier.js';

const recordsPerPage = 4096;

const oldestLiveEpochOf = ({ sessionSlot }: ShardState): number => epochOf(Math.max(0, sessionSlot - 1), 0);

/**
 * Keeps the tallies of the parent in the shard, and returns those of the child. Tallies that cannot be divided
 * are recounted.
 */
function splitTallies(shard: ShardState, position: number): ShardState['quotaTallies'] {
  let childTallies: ShardState['quotaTallies'];
  for (const [bucketId, tally] of shard.quotaTallies ?? []) {
    const talliesAfterSplit = tally.splitAt(position);
    tally.end();
    if (talliesAfterSplit === undefined) continue;
    shard.quotaTallies?.set(bucketId, talliesAfterSplit[0]);
    childTallies = (childTallies ?? new Map()).set(bucketId, talliesAfterSplit[1]);
  }
  return childTallies;
}

/** The callbacks through which the owner of the shards' Raft logs takes part in a split. */
export type SplitListener = {
  /**
   * Resolves once the split may proceed, or to false if the replica is gone. `voters` are the voters of parent and child.
   */
  prepare(shardId: ShardId, splitRecord: SplitRecord, voters: Configuration['voters']): Promise<boolean>;
  /** Called at the moment from which the shard no longer owns the child. */
  onSplit(shardId: ShardId, splitRecord: SplitRecord): void;
  /** Called once parent and child are durable and open, or the split was abandoned. */
  onSplitEnded(shardId: ShardId, splitRecord: SplitRecord): void;
};

export type SplitterDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly applier: Applier;
  readonly damagedShards: DamagedShards;
  /** See `RemovalTrimmer`. */
  readonly removals: { inheritRemovals(parent: ShardState, child: ShardState): void };
  readonly inheritedSessions: InheritedSessions;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly open: (shardId: ShardId, tables: InheritedTables) => Promise<ShardState>;
  readonly onFailure: (error: Error) => void;
};

export class Splitter {
  listener: SplitListener = { prepare: () => Promise.resolve(true), onSplit: () => {}, onSplitEnded: () => {} };
  private readonly runningSplits = new Set<Promise<void>>();
  private readonly pipelineWaits: PipelineWaits;

  constructor(private readonly deps: SplitterDeps) {
    this.pipelineWaits = new PipelineWaits(deps.pipeline);
  }

  private get isStopped(): boolean {
    return this.pipelineWaits.isStopped;
  }

  /** Resolves once no split uses the engine any more. */
  async stop(): Promise<void> {
    this.pipelineWaits.stop();
    await Promise.all(this.runningSplits);
  }

  /** `done` is called without entries if the entry cannot be applied. */
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    splitRecord: SplitRecord,
    done: (applied?: readonly AppliedEntry[]) => void,
  ): void {
    const { damagedShards, onFailure } = this.deps;
    const splitPromise: Promise<void> = this.split(shard, entry, splitRecord)
      .catch((error: unknown) => {
        if (isUnreadable(error)) damagedShards.markDamaged(shard.shardId, messageOf(error));
        else onFailure(error instanceof Error ? error : new Error(String(error)));
        return undefined;
      })
      .then((applied) => {
        shard.splitPromise = undefined;
        done(applied);
        if (!this.isStopped) this.listener.onSplitEnded(shard.shardId, splitRecord);
      })
      .catch((error: unknown) => onFailure(error instanceof Error ? error : new Error(String(error))))
      .finally(() => this.runningSplits.delete(splitPromise));
    shard.splitPromise = splitPromise;
    this.runningSplits.add(splitPromise);
  }

  private async split(
    shard: ShardState,
    entry: PreparedEntry,
    splitRecord: SplitRecord,
  ): Promise<readonly AppliedEntry[] | undefined> {
    const { engine, applier, damagedShards, removals: removalTrimmer, sync, open: openChildShard } = this.deps;
    const { shardId } = shard;
    const childArc = { start: splitRecord.at, end: shard.arc.end };
    if (!(await this.listener.prepare(shardId, splitRecord, shard.configuration.voters)) || this.isStopped)
      return undefined;
    await this.pipelineWaits.untilWritten(shard);
    if (this.isStopped) return undefined;
    await this.clearChildRecords(splitRecord.into);
    const copier = new SplitRecordCopier(engine, splitRecord.into);
    if (!followsRule(Math.max(shard.featureLevel, entry.featureLevel), 'sessionEpochs')) {
      const source = { shardId, from: oldestLiveEpochOf(shard), below: Number.POSITIVE_INFINITY };
      await copyParkedSessions(engine, source, copier, recordsPerPage);
    }
    const leaseRecordKeys = await this.copyLeases(shard, childArc, copier);
    await copier.finish();
    assert(shard.isApplying, 'a shard must apply nothing while it is split');
    const applied = [applier.applyEntry(shard, entry, emptyPrefetch)];
    const { lastChangePosition } = shard;
    const tables = this.divideState(shard, splitRecord.into, childArc, leaseRecordKeys);
    const tallies = splitTallies(shard, splitRecord.at);
    this.listener.onSplit(shardId, splitRecord);
    await sync();
    const childShard = await openChildShard(splitRecord.into, tables);
    // The parent's changes in the change ring serve parent and child.
    childShard.lastChangePosition = lastChangePosition;
    childShard.quotaTallies = tallies;
    removalTrimmer.inheritRemovals(shard, childShard);
    const damageReason = damagedShards.reasonOf(shardId);
    if (damageReason !== undefined) damagedShards.markDamaged(splitRecord.into, damageReason);
    return applied;
  }

  /**
   * Removes what an interrupted split has left. It uses one range for all record kinds, because each iterator may have
   * to skip the tombstones after its range.
   */
  private async clearChildRecords(shardId: ShardId): Promise<void> {
    const { engine, clock, inheritedSessions } = this.deps;
    await inheritedSessions.finish(shardId);
    const range = { gte: systemKey(shardId, SystemKind.Position), lt: systemKey(shardId, 0xff as SystemKind) };
    await clearRange(engine, range, { pacer: new BackgroundPacer(clock), onCleared: () => {} });
  }

  /** Copies the records of the child's leases, and returns their keys in the parent. */
  private async copyLeases(
    { leases }: ShardState,
    childArc: Arc,
    copier: SplitRecordCopier,
  ): Promise<readonly Buffer[]> {
    const keys: Buffer[] = [];
    for (const [key, record] of leases.recordsOnArc(childArc)) {
      keys.push(key);
      if (copier.add(key, record)) await copier.flush();
    }
    return keys;
  }

  /** Divides the shard's state between parent and child. Returns the tables of the child. */
  private divideState(
    shard: ShardState,
    childShardId: ShardId,
    childArc: Arc,
    leaseRecordKeys: readonly Buffer[],
  ): InheritedTables {
    const { pipeline } = this.deps;
    const pending = pipeline.pendingWritesOf(shard);
    const put = (kind: SystemKind, record: Buffer): void => pending.put(systemKey(childShardId, kind), record);
    const hasEpochs = followsRule(shard.featureLevel, 'sessionEpochs');
    const { keepsOutcomesUntilMs = 0, splitSlots: earlierSlots = [] } = shard.storedArc ?? {};
    const { sessionSlot } = shard;
    const splitSlots = hasEpochs ? [...earlierSlots.filter((slot) => slot >= sessionSlot - 1), sessionSlot] : [];
    put(SystemKind.Position, encodePosition(this.childPosition(shard)));
    put(
      SystemKind.Arc,
      encodeStoredArc({
        ...childArc,
        keepsOutcomesUntilMs: shard.sessionTimeMs + shard.outcomeRetentionMs,
        splitSlots,
      }),
    );
    const sessions = this.copySessions(shard, childShardId, pending);
    const fences = shard.keyFences.copyTo(childShardId, pending);
    if (Number.isFinite(shard.removalsFrom))
      pending.put(removalKey(childShardId, 0), encodeRemovalsFrom(shard.revision));
    const { droppedBuckets, uniqueFields, indexes, featureLevel } = shard;
    if (droppedBuckets.size > 0) put(SystemKind.DroppedBuckets, encodeDroppedBuckets(droppedBuckets, featureLevel));
    if (shard.failoverLog !== FailoverLog.initial) put(SystemKind.FailoverLog, shard.failoverLog.bytes);
    if (shard.receiverState.epoch > 0) put(SystemKind.Receiver, shard.receiverState.encode());
    if (!uniqueFields.isEmpty) put(SystemKind.UniqueFields, uniqueFields.encode());
    if (indexes !== undefined) put(SystemKind.FieldIndexes, encodeShardIndexes(indexes.splitOff(childArc.start)));
    const heads = shard.bucketHeads.splitOff(childArc);
    if (heads.size > 0) put(SystemKind.BucketHeads, heads.encode());
    for (const key of leaseRecordKeys) pending.delete(key);
    const leases = shard.leases.splitOff(childArc, childShardId);
    shard.transactions.splitOff(childArc);
    // The next backup of parent and child is a full one.
    shard.backupCuts = new RememberedCuts();
    pending.delete(systemKey(shard.shardId, SystemKind.Cuts));
    shard.storedArc = { start: shard.arc.start, end: childArc.start, keepsOutcomesUntilMs, splitSlots };
    pending.put(systemKey(shard.shardId, SystemKind.Arc), encodeStoredArc(shard.storedArc));
    if (hasEpochs) {
      // The parent keeps all parked sessions too, because a session does not belong to a key.
      const source = { shardId: shard.shardId, from: oldestLiveEpochOf(shard), below: currentEpochOf(shard) };
      this.deps.inheritedSessions.begin(source, shard.sessionCopy, childShardId, pending);
    }
    pipeline.markDirty(shard);
    return { leases, sessions, fences };
  }

  /** Learners stay with the parent, because each is about to replace one of its replicas. */
  private childPosition(shard: ShardState): PositionRecord {
    const { featureLevel, appliedIndex, appliedTerm, revision, timeMs, sessionTimeMs } = shard;
    const { voters, nodes = {} } = shard.configuration;
    const voterNodes = Object.fromEntries(
      Object.entries(nodes).filter(([id]) => voters.some((voter) => voter === Number(id))),
    );
    const configuration = { ...shard.configuration, learners: [], nodes: voterNodes };
    return { featureLevel, appliedIndex, appliedTerm, revision, timeMs, sessionTimeMs, configuration };
  }

  private copySessions(
    { appliedIndex, sessions }: ShardState,
    childShardId: ShardId,
    pending: PendingWrites,
  ): ShardState['sessions'] {
    pending.put(systemKey(childShardId, SystemKind.SessionTable), encodeSessionRecord(appliedIndex, sessions));
    return sessions.clone();
  }
}
