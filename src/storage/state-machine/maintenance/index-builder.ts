/**
 * Backfills a secondary index with a shard's existing keys, one range of the ring at a time, while the shard keeps
 * serving.
 *
 * Invariant: a write that is applied while a range is being read overrides what was read (`ShardIndex.meanwhile`).
 */
import { BackgroundWork, type Clock, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine } from '../../engine/index.js';
import { type FieldEntries, fieldEntries } from '../indexes/field-entries.js';
import { notBegun, type ShardIndex } from '../indexes/shard-indexes.js';
import { type Arc, dataName, ringPlaceAt } from '../records/keys.js';
import { isRemoved } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { readShardRange, type ShardRangePair, type ShardRangeResult } from '../values/shard-range.js';

const rangeBytes = 256 * 1024;
/** The number of pairs that are indexed before yielding to the event loop. */
const pairsPerSlice = 64;

export type IndexBuilderParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
};

/** The share of the shard that the index covers, from 0 to 1. */
export function builtPart({ upTo }: Pick<ShardIndex, 'upTo'>, { start, end }: Arc): number {
  if (upTo === undefined) return 1;
  return upTo.length === 0 ? 0 : (upTo.readUInt32BE(0) - start) / (end - start);
}

export class IndexBuilder {
  private readonly work: BackgroundWork;
  private giveUp: () => void = () => {};

  constructor(private readonly parts: IndexBuilderParts) {
    this.work = new BackgroundWork(parts.clock);
  }

  /** Abandons a build step that is waiting for the write pipeline. */
  stop(): void {
    this.giveUp();
  }

  /**
   * Indexes the next range. `goesOn` tells whether the shard still has the index and may be written to. Rejects with
   * CORRUPT on damage.
   */
  async buildNext(shard: ShardState, building: ShardIndex, goesOn: () => boolean): Promise<void> {
    const { pipeline } = this.parts;
    const meanwhile = new Map<string, FieldEntries>();
    building.meanwhile = meanwhile;
    try {
      const found = await this.read(shard, building, goesOn);
      if (found === undefined) return;
      const entries = await this.entriesOf(building, found.pairs);
      if (!goesOn()) return;
      const upTo = found.upTo.length === 0 ? undefined : Buffer.from(found.upTo);
      for (const [name, changed] of meanwhile) if (isUpTo(name, upTo)) entries.set(name, changed);
      const { indexChanges } = pipeline.pendingOf(shard);
      for (const records of entries.values()) for (const [name, record] of records) indexChanges.set(name, record);
      building.upTo = upTo;
      if (shard.indexes !== undefined) shard.indexes.isChanged = true;
      pipeline.touch(shard);
    } finally {
      building.meanwhile = undefined;
    }
    await this.work.rest();
  }

  /**
   * Reads the next range at the moment when the engine has everything applied so far. Resolves to undefined if the
   * build is stopped first.
   */
  private read(shard: ShardState, building: ShardIndex, goesOn: () => boolean): Promise<ShardRangeResult | undefined> {
    const { engine, clock, pipeline } = this.parts;
    const query = { after: building.upTo ?? notBegun, upTo: emptyBytes, maxBytes: rangeBytes };
    return new Promise((resolve, reject) => {
      this.giveUp = () => resolve(undefined);
      pipeline.whenWritten(shard, () => {
        this.giveUp = () => {};
        if (goesOn()) readShardRange(engine, clock, building.index.bucketId, shard.arc, query).then(resolve, reject);
        else resolve(undefined);
      });
    });
  }

  private async entriesOf({ index }: ShardIndex, pairs: readonly ShardRangePair[]): Promise<Map<string, FieldEntries>> {
    const found = new Map<string, FieldEntries>();
    for (const [at, pair] of pairs.entries()) {
      const [entries] = fieldEntries([index], pair.key, isRemoved(pair) ? undefined : pair);
      if (entries !== undefined) found.set(dataName(index.bucketId, ringHash(pair.key), pair.key), entries);
      if (at % pairsPerSlice === pairsPerSlice - 1) await this.work.rest();
    }
    return found;
  }
}

/**
 * Whether a data key, as a string, is at or before the place `upTo` in ring order. An undefined `upTo` means the end.
 */
const isUpTo = (name: string, upTo: Buffer | undefined): boolean =>
  upTo === undefined || name.slice(ringPlaceAt) <= upTo.toString('latin1');
