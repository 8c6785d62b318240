/**
 * Trims each shard's removal records to their limits, and copies them to the child of a split. Each replica does
 * both independently, in the background, because no command depends on the records and digests exclude them.
 *
 * Invariants:
 * 1. `removalsFrom` rises before a record is deleted, and falls only once the engine has every record after it. So a
 *    crash can cost a watcher a reset, but never an event.
 * 2. Changes go through the shard's pending writes, and none is made while its state is being replaced. So they are
 *    ordered with snapshots.
 */
import { BackgroundPacer, type Clock, messageOf, RingraftError, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import {
  decodeRemoval,
  decodeRemovalsFrom,
  encodeRemovalsFrom,
  isDroppedHistoryKey,
  type Removal,
  readRemovals,
  removalKey,
  removalRange,
  revisionOfRemoval,
  timeOfRemoval,
} from '../changes/removals.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { isOnArc } from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readIteratorPages, readPages } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

const recordsPerPage = 1024;
const readAheadBytes = 256 * 1024;
/** If the shard has more pending bytes than this, the work waits until they are written. */
const maxPendingBytes = 1024 * 1024;

export type RemovalTrimmerDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly damagedShards: DamagedShards;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly onFailure: (error: Error) => void;
};

const bytesOf = ([key, record]: EnginePair): number => key.length + record.length;

const rangeFrom = (shardId: ShardId, revision: number): EngineRange => ({
  ...removalRange(shardId, revision),
  readAheadBytes,
});

export class RemovalTrimmer {
  private readonly shardsToTrim = new Set<ShardState>();
  private trimPromise: Promise<void> | undefined;
  private readonly runningCopies = new Set<Promise<void>>();
  private readonly pipelineWaits: PipelineWaits;
  /** The number of records that were deleted early because of a limit. */
  earlyDroppedRecordCount = 0;

  constructor(private readonly deps: RemovalTrimmerDeps) {
    this.pipelineWaits = new PipelineWaits(deps.pipeline);
  }

  /**
   * Schedules the deletion of the oldest records: those that watchers and backups are no longer promised, and those
   * beyond the limits. Returns at once.
   */
  scheduleTrim(shard: ShardState): void {
    this.shardsToTrim.add(shard);
    this.trimPromise ??= this.trimAll();
  }

  /**
   * Starts copying to the child of a split its share of the parent's records, and returns at once. Until
   * that is done, the child reports that it knows no removal from before the split.
   */
  inheritRemovals(parent: ShardState, child: ShardState): void {
    const copyPromise: Promise<void> = this.copyToChild(parent, child)
      .catch((error: unknown) => this.onError(parent, error))
      .finally(() => {
        child.removals.copyFromParentPromise = undefined;
        this.runningCopies.delete(copyPromise);
        this.scheduleTrim(child);
      });
    child.removals.copyFromParentPromise = copyPromise;
    this.runningCopies.add(copyPromise);
  }

  /**
   * See `StateMachine.removalsSince`. A negative `afterRevision` means the oldest record. Rejects if the state is replaced or
   * removed meanwhile, because records may then be missing.
   */
  async removalsSince(
    shard: ShardState,
    afterRevision: number,
    count: number,
  ): Promise<readonly Removal[] | undefined> {
    await shard.removals.copyFromParentPromise;
    await this.pipelineWaits.untilWritten(shard);
    const revision = afterRevision < 0 ? shard.removalsFrom : afterRevision;
    // A shard that has had no write since the feature level rose has no records.
    if (revision === Number.POSITIVE_INFINITY) return [];
    const removals = await readRemovals(this.deps.engine, shard.shardId, revision, count);
    if (!this.isOpen(shard))
      throw new RingraftError('WRONG_SHARD', `shard ${shard.shardId} was closed while its removals were read`);
    return revision < shard.removalsFrom ? undefined : removals;
  }

  /** Resolves once no copy or trim is running. */
  async untilIdle(): Promise<void> {
    while (this.trimPromise !== undefined || this.runningCopies.size > 0)
      await Promise.all([this.trimPromise, ...this.runningCopies]);
  }

  /** Resolves once the trimmer no longer uses the engine. */
  stop(): Promise<void> {
    this.pipelineWaits.stop();
    return this.untilIdle();
  }

  private isOpen(shard: ShardState): boolean {
    const isCurrent = !this.pipelineWaits.isStopped && this.deps.shards.get(shard.shardId) === shard;
    return isCurrent && !shard.isInTransition && !shard.needsSnapshot;
  }

  private onError(shard: ShardState, error: unknown): void {
    if (this.pipelineWaits.isStopped) return;
    if (isUnreadable(error)) this.deps.damagedShards.markDamaged(shard.shardId, messageOf(error));
    else this.deps.onFailure(error instanceof Error ? error : new Error(String(error)));
  }

  private async trimAll(): Promise<void> {
    // Deferred, because the caller is in the middle of applying an entry.
    await new Promise<void>((resolve) => this.deps.clock.defer(resolve));
    for (const shard of this.shardsToTrim) {
      this.shardsToTrim.delete(shard);
      if (shard.removals.copyFromParentPromise !== undefined || !Number.isFinite(shard.removalsFrom)) continue;
      await this.trimNow(shard).catch((error: unknown) => this.onError(shard, error));
    }
    this.trimPromise = undefined;
  }

  /** A trim never pauses: it costs a fraction of the removals that made it due, and must keep up with them. */
  private async trimNow(shard: ShardState): Promise<void> {
    const { removals, shardId } = shard;
    if (!this.isOpen(shard)) return;
    await (removals.hasCountedEngineRecords ? this.pipelineWaits.untilWritten(shard) : this.countRecords(shard));
    if (!this.isOpen(shard) || !removals.hasCountedEngineRecords) return;
    for await (const pairs of readPages(this.deps.engine, rangeFrom(shardId, removals.firstRevision), recordsPerPage)) {
      if (!this.isOpen(shard) || this.dropOldest(shard, pairs) < pairs.length) return;
      await this.waitIfBacklogged(shard);
    }
  }

  private async countRecords(shard: ShardState): Promise<void> {
    const { engine, pipeline } = this.deps;
    const { removals, shardId } = shard;
    removals.records = 0;
    removals.bytes = 0;
    const iterators: ReturnType<Engine['iterate']>[] = [];
    await this.pipelineWaits.until((done) =>
      pipeline.whenWrittenExactly(shard, () => {
        if (this.isOpen(shard)) iterators.push(engine.iterate(rangeFrom(shardId, 1)));
        done();
      }),
    );
    if (iterators.length === 0) return;
    for await (const pairs of readIteratorPages(iterators, recordsPerPage)) {
      if (!this.isOpen(shard)) return;
      removals.records += pairs.length;
      for (const pair of pairs) removals.bytes += bytesOf(pair);
    }
    removals.hasCountedEngineRecords = true;
  }

  /** Removes records from the beginning of the page, and returns their number. */
  private dropOldest(shard: ShardState, pairs: readonly EnginePair[]): number {
    const { pipeline } = this.deps;
    const { removals, shardId, timeMs } = shard;
    const oldestNeededRevision = shard.backupCuts.oldestRevision(timeMs, shard.removalsFrom);
    let droppedCount = 0;
    for (const pair of pairs) {
      const [key, record] = pair;
      const isNeededByBackup = revisionOfRemoval(key) >= oldestNeededRevision;
      const shouldKeep = isNeededByBackup || timeOfRemoval(record) >= timeMs - shard.outcomeRetentionMs;
      if (shouldKeep && !removals.isOverLimit(isNeededByBackup)) break;
      if (shouldKeep) this.earlyDroppedRecordCount++;
      pipeline.pendingWritesOf(shard).delete(key);
      removals.remove(bytesOf(pair));
      droppedCount++;
    }
    const [lastDroppedKey] = pairs[droppedCount - 1] ?? [];
    if (lastDroppedKey === undefined) return 0;
    removals.firstRevision = revisionOfRemoval(lastDroppedKey);
    // An interrupted copy after a split leaves records below `removalsFrom`. Deleting those must not lower it.
    if (removals.firstRevision >= shard.removalsFrom) {
      shard.removalsFrom = removals.firstRevision;
      pipeline
        .pendingWritesOf(shard)
        .put(removalKey(shardId, 0), encodeRemovalsFrom(shard.removalsFrom, isDroppedHistoryKey(lastDroppedKey)));
    }
    pipeline.markDirty(shard);
    return droppedCount;
  }

  private async waitIfBacklogged(shard: ShardState): Promise<void> {
    if ((shard.pendingWrites?.bytes ?? 0) > maxPendingBytes) await this.pipelineWaits.untilWritten(shard);
  }

  private async copyToChild(parent: ShardState, child: ShardState): Promise<void> {
    const { engine, pipeline, clock } = this.deps;
    // Captured now, because `child` may be split again during the copy, and the shard split off from it then copies
    // these records from `child`.
    const { arc, removalsFrom: splitRevision } = child;
    if (!Number.isFinite(splitRevision)) return;
    // The parent may itself be the child of a recent split.
    await parent.removals.copyFromParentPromise;
    if (!this.isOpen(parent)) return;
    const range = { ...rangeFrom(parent.shardId, 0), lt: removalKey(parent.shardId, splitRevision + 1) };
    const pairVerifier = new PairVerifier(engine);
    const pacer = new BackgroundPacer(clock);
    let completeFromRevision = splitRevision;
    for await (const pairs of readPages(engine, range, recordsPerPage)) {
      await pairVerifier.verify(pairs);
      if (!this.isOpen(child)) return;
      const pending = pipeline.pendingWritesOf(child);
      for (const [key, record] of pairs) {
        const revision = revisionOfRemoval(key);
        if (revision === 0) completeFromRevision = Math.min(completeFromRevision, decodeRemovalsFrom(record));
        // Only backups need records of dropped history, and no incremental backup has a base from before the split.
        else if (!isDroppedHistoryKey(key) && isOnArc(ringHash(decodeRemoval(key, record).key), arc))
          pending.put(removalKey(child.shardId, revision), record);
      }
      pipeline.markDirty(child);
      await this.waitIfBacklogged(child);
      await pacer.pace();
    }
    if (!this.isOpen(child)) return;
    pipeline.pendingWritesOf(child).put(removalKey(child.shardId, 0), encodeRemovalsFrom(completeFromRevision));
    pipeline.markDirty(child);
    await this.pipelineWaits.untilWritten(child);
    if (this.isOpen(child)) child.removalsFrom = completeFromRevision;
  }
}
