/**
 * Trims each shard's removal records to their limits, and copies them to the new half of a split. Each replica does
 * both independently, in the background, because no command depends on the records and digests exclude them.
 *
 * Invariants:
 * 1. `removalsFrom` rises before a record is deleted, and falls only once the engine has every record after it. So a
 *    crash can cost a watcher a reset, but never an event.
 * 2. Changes go through the shard's pending writes, and none is made while its state is being replaced. So they are
 *    ordered with snapshots.
 */
import { BackgroundWork, type Clock, messageOf, RingraftError, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import {
  decodeRemoval,
  decodeRemovalsFrom,
  encodeRemovalsFrom,
  isForgotten,
  type Removal,
  readRemovals,
  removalKey,
  removalRange,
  revisionOfRemoval,
  timeOfRemoval,
} from '../changes/removals.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { isOnArc } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { pages, pagesOf } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

const recordsPerPage = 1024;
const readAheadBytes = 256 * 1024;
/** If the shard has more pending bytes than this, the work waits until they are written. */
const maxPendingBytes = 1024 * 1024;

export type RemovalKeeperParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly damage: DamagedShards;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly onFailure: (error: Error) => void;
};

const bytesOf = ([key, record]: EnginePair): number => key.length + record.length;

const rangeFrom = (shardId: ShardId, revision: number): EngineRange => ({
  ...removalRange(shardId, revision),
  readAheadBytes,
});

export class RemovalKeeper {
  private readonly due = new Set<ShardState>();
  private trimming: Promise<void> | undefined;
  private readonly copying = new Set<Promise<void>>();
  private readonly waits: PipelineWaits;
  /** The number of records that were deleted early because of a limit. */
  droppedRecords = 0;

  constructor(private readonly parts: RemovalKeeperParts) {
    this.waits = new PipelineWaits(parts.pipeline);
  }

  /**
   * Schedules the deletion of the oldest records: those that watchers and backups are no longer promised, and those
   * beyond the limits. Returns at once.
   */
  trim(shard: ShardState): void {
    this.due.add(shard);
    this.trimming ??= this.trimAll();
  }

  /**
   * Starts copying to the new half of a split its share of the original shard's records, and returns at once. Until
   * that is done, the half reports that it knows no removal from before the split.
   */
  inherit(whole: ShardState, half: ShardState): void {
    const copying: Promise<void> = this.copy(whole, half)
      .catch((error: unknown) => this.fail(whole, error))
      .finally(() => {
        half.removals.inheriting = undefined;
        this.copying.delete(copying);
        this.trim(half);
      });
    half.removals.inheriting = copying;
    this.copying.add(copying);
  }

  /**
   * See `StateMachine.removalsSince`. A negative `after` means the oldest record. Rejects if the state is replaced or
   * removed meanwhile, because records may then be missing.
   */
  async since(shard: ShardState, after: number, count: number): Promise<readonly Removal[] | undefined> {
    await shard.removals.inheriting;
    await this.waits.written(shard);
    const revision = after < 0 ? shard.removalsFrom : after;
    // A shard that has had no write since the feature level rose has no records.
    if (revision === Number.POSITIVE_INFINITY) return [];
    const removals = await readRemovals(this.parts.engine, shard.shardId, revision, count);
    if (!this.isOpen(shard))
      throw new RingraftError('WRONG_SHARD', `shard ${shard.shardId} was closed while its removals were read`);
    return revision < shard.removalsFrom ? undefined : removals;
  }

  /** Resolves once no copy or trim is running. */
  async untilIdle(): Promise<void> {
    while (this.trimming !== undefined || this.copying.size > 0) await Promise.all([this.trimming, ...this.copying]);
  }

  /** Resolves once the keeper no longer uses the engine. */
  stop(): Promise<void> {
    this.waits.stop();
    return this.untilIdle();
  }

  private isOpen(shard: ShardState): boolean {
    const isCurrent = !this.waits.isStopped && this.parts.shards.get(shard.shardId) === shard;
    return isCurrent && !shard.isLeaving && !shard.needsSnapshot;
  }

  private fail(shard: ShardState, error: unknown): void {
    if (this.waits.isStopped) return;
    if (isUnreadable(error)) this.parts.damage.note(shard.shardId, messageOf(error));
    else this.parts.onFailure(error instanceof Error ? error : new Error(String(error)));
  }

  private async trimAll(): Promise<void> {
    // Deferred, because the caller is in the middle of applying an entry.
    await new Promise<void>((resolve) => this.parts.clock.defer(resolve));
    for (const shard of this.due) {
      this.due.delete(shard);
      if (shard.removals.inheriting !== undefined || !Number.isFinite(shard.removalsFrom)) continue;
      await this.trimNow(shard).catch((error: unknown) => this.fail(shard, error));
    }
    this.trimming = undefined;
  }

  /** A trim never pauses: it costs a fraction of the removals that made it due, and must keep up with them. */
  private async trimNow(shard: ShardState): Promise<void> {
    const { removals, shardId } = shard;
    if (!this.isOpen(shard)) return;
    await (removals.isCounted ? this.waits.written(shard) : this.count(shard));
    if (!this.isOpen(shard) || !removals.isCounted) return;
    for await (const pairs of pages(this.parts.engine, rangeFrom(shardId, removals.firstRevision), recordsPerPage)) {
      if (!this.isOpen(shard) || this.dropOldest(shard, pairs) < pairs.length) return;
      await this.pace(shard);
    }
  }

  private async count(shard: ShardState): Promise<void> {
    const { engine, pipeline } = this.parts;
    const { removals, shardId } = shard;
    removals.records = 0;
    removals.bytes = 0;
    const iterators: ReturnType<Engine['iterate']>[] = [];
    await this.waits.until((end) =>
      pipeline.whenWrittenAlone(shard, () => {
        if (this.isOpen(shard)) iterators.push(engine.iterate(rangeFrom(shardId, 1)));
        end();
      }),
    );
    if (iterators.length === 0) return;
    for await (const pairs of pagesOf(iterators, recordsPerPage)) {
      if (!this.isOpen(shard)) return;
      removals.records += pairs.length;
      for (const pair of pairs) removals.bytes += bytesOf(pair);
    }
    removals.isCounted = true;
  }

  /** Removes records from the beginning of the page, and returns their number. */
  private dropOldest(shard: ShardState, pairs: readonly EnginePair[]): number {
    const { pipeline } = this.parts;
    const { removals, shardId, timeMs } = shard;
    const neededFrom = shard.cuts.oldestRevision(timeMs, shard.removalsFrom);
    let dropped = 0;
    for (const pair of pairs) {
      const [key, record] = pair;
      const isNeeded = revisionOfRemoval(key) >= neededFrom;
      const isWanted = isNeeded || timeOfRemoval(record) >= timeMs - shard.rememberedMs;
      if (isWanted && !removals.isOverLimit(isNeeded)) break;
      if (isWanted) this.droppedRecords++;
      pipeline.pendingOf(shard).delete(key);
      removals.remove(bytesOf(pair));
      dropped++;
    }
    const [last] = pairs[dropped - 1] ?? [];
    if (last === undefined) return 0;
    removals.firstRevision = revisionOfRemoval(last);
    // An interrupted copy after a split leaves records below `removalsFrom`. Deleting those must not lower it.
    if (removals.firstRevision >= shard.removalsFrom) {
      shard.removalsFrom = removals.firstRevision;
      pipeline.pendingOf(shard).put(removalKey(shardId, 0), encodeRemovalsFrom(shard.removalsFrom, isForgotten(last)));
    }
    pipeline.touch(shard);
    return dropped;
  }

  private async pace(shard: ShardState): Promise<void> {
    if ((shard.pending?.bytes ?? 0) > maxPendingBytes) await this.waits.written(shard);
  }

  private async copy(whole: ShardState, half: ShardState): Promise<void> {
    const { engine, pipeline, clock } = this.parts;
    // Captured now, because `half` may be split again during the copy, and the shard split off from it then copies
    // these records from `half`.
    const { arc, removalsFrom: splitRevision } = half;
    if (!Number.isFinite(splitRevision)) return;
    // The original shard may itself be the new half of a recent split.
    await whole.removals.inheriting;
    if (!this.isOpen(whole)) return;
    const range = { ...rangeFrom(whole.shardId, 0), lt: removalKey(whole.shardId, splitRevision + 1) };
    const check = new PairCheck(engine);
    const work = new BackgroundWork(clock);
    let from = splitRevision;
    for await (const pairs of pages(engine, range, recordsPerPage)) {
      await check.check(pairs);
      if (!this.isOpen(half)) return;
      const pending = pipeline.pendingOf(half);
      for (const [key, record] of pairs) {
        const revision = revisionOfRemoval(key);
        if (revision === 0) from = Math.min(from, decodeRemovalsFrom(record));
        // Only backups need records of dropped history, and no incremental backup has a base from before the split.
        else if (!isForgotten(key) && isOnArc(ringHash(decodeRemoval(key, record).key), arc))
          pending.put(removalKey(half.shardId, revision), record);
      }
      pipeline.touch(half);
      await this.pace(half);
      await work.rest();
    }
    if (!this.isOpen(half)) return;
    pipeline.pendingOf(half).put(removalKey(half.shardId, 0), encodeRemovalsFrom(from));
    pipeline.touch(half);
    await this.waits.written(half);
    if (this.isOpen(half)) half.removalsFrom = from;
  }
}
