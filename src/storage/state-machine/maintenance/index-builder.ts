/**
 * Backfills a secondary index with a shard's existing keys, one range of the ring at a time, while the shard keeps
 * serving.
 *
 * Invariant: a write that is applied while a range is being read overrides what was read (`ShardIndex.concurrentWrites`).
 */
import { BackgroundPacer, type Clock, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine } from '../../engine/index.js';
import { type SecondaryIndexEntries, secondaryIndexEntries } from '../indexes/field-entries.js';
import { buildNotStarted, mayBeTruncated, type ShardIndex } from '../indexes/shard-indexes.js';
import { type Arc, dataKeyString, ringPositionOffset } from '../records/keys.js';
import { isRemoved } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { readShardRange, type ShardRangePair, type ShardRangeResult } from '../values/shard-range.js';

const bytesPerBuildStep = 256 * 1024;
/** The number of pairs that are indexed before yielding to the event loop. */
const pairsPerSlice = 64;

export type IndexBuilderDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
};

/** The share of the shard that the index covers, from 0 to 1. */
export function builtFraction(
  { builtUpTo, lists }: Pick<ShardIndex, 'builtUpTo' | 'lists'>,
  { start, end }: Arc,
): number {
  if (builtUpTo === undefined || lists === 'extending') return 1;
  return builtUpTo.length === 0 ? 0 : (builtUpTo.readUInt32BE(0) - start) / (end - start);
}

export class IndexBuilder {
  private readonly pacer: BackgroundPacer;
  private abortWait: () => void = () => {};

  constructor(private readonly deps: IndexBuilderDeps) {
    this.pacer = new BackgroundPacer(deps.clock);
  }

  /** Abandons a build step that is waiting for the write pipeline. */
  stop(): void {
    this.abortWait();
  }

  /**
   * Indexes the next range. `shouldContinue` tells whether the shard still has the index and may be written to. Rejects with
   * CORRUPT on damage.
   */
  async buildNext(shard: ShardState, shardIndex: ShardIndex, shouldContinue: () => boolean): Promise<void> {
    const { pipeline } = this.deps;
    const concurrentWrites = new Map<string, SecondaryIndexEntries>();
    shardIndex.concurrentWrites = concurrentWrites;
    try {
      const range = await this.readNextRange(shard, shardIndex, shouldContinue);
      if (range === undefined) return;
      const entries = await this.entriesOf(shardIndex, range.pairs);
      if (!shouldContinue()) return;
      const upTo = range.upTo.length === 0 ? undefined : Buffer.from(range.upTo);
      for (const [name, changedEntries] of concurrentWrites) if (isUpTo(name, upTo)) entries.set(name, changedEntries);
      const { indexChanges } = pipeline.pendingWritesOf(shard);
      for (const records of entries.values()) {
        if (shardIndex.lists === 'extending' && !mayBeTruncated(records)) continue;
        for (const [name, record] of records) indexChanges.set(name, record);
      }
      shardIndex.builtUpTo = upTo;
      if (shard.indexes !== undefined) shard.indexes.isDirty = true;
      pipeline.markDirty(shard);
    } finally {
      shardIndex.concurrentWrites = undefined;
    }
    await this.pacer.pace();
  }

  /**
   * Reads the next range at the moment when the engine has everything applied so far. Resolves to undefined if the
   * build is stopped first.
   */
  private readNextRange(
    shard: ShardState,
    shardIndex: ShardIndex,
    shouldContinue: () => boolean,
  ): Promise<ShardRangeResult | undefined> {
    const { engine, clock, pipeline } = this.deps;
    const query = { after: shardIndex.builtUpTo ?? buildNotStarted, upTo: emptyBytes, maxBytes: bytesPerBuildStep };
    return new Promise((resolve, reject) => {
      this.abortWait = () => resolve(undefined);
      pipeline.whenWritten(shard, () => {
        this.abortWait = () => {};
        if (shouldContinue())
          readShardRange(engine, clock, shardIndex.index.bucketId, shard.arc, query).then(resolve, reject);
        else resolve(undefined);
      });
    });
  }

  private async entriesOf(
    { index, lists }: ShardIndex,
    pairs: readonly ShardRangePair[],
  ): Promise<Map<string, SecondaryIndexEntries>> {
    const entriesByKey = new Map<string, SecondaryIndexEntries>();
    for (const [i, pair] of pairs.entries()) {
      const [entries] = secondaryIndexEntries(
        [index],
        pair.key,
        isRemoved(pair) ? undefined : pair,
        lists !== 'truncated',
      );
      if (entries !== undefined) entriesByKey.set(dataKeyString(index.bucketId, ringHash(pair.key), pair.key), entries);
      if (i % pairsPerSlice === pairsPerSlice - 1) await this.pacer.pace();
    }
    return entriesByKey;
  }
}

/**
 * Whether a data key, as a string, is at or before the place `upTo` in ring order. An undefined `upTo` means the end.
 */
const isUpTo = (name: string, upTo: Buffer | undefined): boolean =>
  upTo === undefined || name.slice(ringPositionOffset) <= upTo.toString('latin1');
