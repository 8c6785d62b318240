/** Helpers that read and clear key ranges of the engine in slices. */

import { append, type BucketId, keyAfter, type Pacer, type ShardId, systemShardId } from '../../../base/index.js';
import type { Engine, EngineBatch, EnginePair, EngineRange } from '../../engine/index.js';
import { unreadable } from './isolated-reads.js';
import {
  type Arc,
  bucketOfDataKey,
  dataRange,
  indexKey,
  isDataKey,
  lastBucketId,
  shardRecords,
  systemRange,
  userKeyOfDataKey,
} from './keys.js';
import { checkKey, PairCheck } from './pair-check.js';
import type { PairSource } from './range-list.js';
import { requestRange } from './remembered-keys.js';
import { orderRangeOfArc } from './revision-index.js';
import { transactionRange } from './transaction-records.js';

/** The number of pairs that background work handles between two pauses. */
export const pairsPerSlice = 128;
/** Every batch waits for the disk, so long-running work collects many slices into one. */
const mutationsPerBatch = 2048;
const bytesPerBatch = 1024 * 1024;

/** Whether a batch of long-running work is large enough to be written. */
export const isEnough = ({ size }: Pick<EngineBatch, 'size'>, bytes: number): boolean =>
  size >= mutationsPerBatch || bytes >= bytesPerBatch;

export const writeBatch = (batch: EngineBatch, sync: boolean): Promise<void> =>
  new Promise((resolve, reject) => batch.write(sync, (error) => (error === undefined ? resolve() : reject(error))));

/** The data ranges of these buckets on the arc, in key order. */
export const dataRanges = (arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] =>
  [...bucketIds].sort((one, other) => one - other).map((bucketId) => dataRange(bucketId, arc.start, arc.end));

/**
 * The ranges of everything that a shard has in the engine, except derived data such as the ordered index and expiry
 * hints.
 */
export function rangesOfShard(shardId: ShardId, arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] {
  return [
    ...shardRecords.map((kind) => systemRange(shardId, kind)),
    ...dataRanges(arc, bucketIds),
    // The system shard owns no part of the ring.
    ...(shardId === systemShardId ? [] : [orderRangeOfArc(arc), requestRange(arc), transactionRange(arc)]),
  ];
}

/** Reads all pairs of a range, which must be small. Rejects with CORRUPT unless they are intact. */
export async function readAll(engine: Engine, range: EngineRange): Promise<readonly EnginePair[]> {
  const found: EnginePair[] = [];
  const pairCheck = new PairCheck(engine);
  for await (const pairs of pages(engine, range)) {
    await pairCheck.check(pairs);
    append(found, pairs);
  }
  return found;
}

export async function* pages(
  engine: Engine,
  range: EngineRange,
  perPage = pairsPerSlice,
): AsyncGenerator<readonly EnginePair[]> {
  yield* pagesOf([engine.iterate(range)], perPage);
}

/** Yields the pages of the iterators, one after another. All iterators are closed at the end, even on an early exit. */
export async function* pagesOf(
  iterators: readonly PairSource[],
  perPage = pairsPerSlice,
): AsyncGenerator<readonly EnginePair[]> {
  let at = 0;
  try {
    while (at < iterators.length) {
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
        const take = (error: Error | undefined, some: readonly EnginePair[]): void =>
          error === undefined ? resolve(some) : reject(unreadable(error));
        iterators[at]?.next(perPage, take);
      });
      if (pairs.length > 0) yield pairs;
      else await closed(iterators[at++]);
    }
  } finally {
    for (const iterator of iterators.slice(at)) await closed(iterator);
  }
}

/** How many pages one iterator of `pagesOfLatest` reads. */
const pagesPerIterator = 64;

/**
 * Like `pages`, but not of one moment: the iterator is replaced now and then. An iterator keeps the write buffers and
 * the table files of its moment, however long the work takes.
 */
async function* pagesOfLatest(engine: Engine, range: EngineRange): AsyncGenerator<readonly EnginePair[]> {
  for (let gte: Buffer | undefined = range.gte; gte !== undefined; ) {
    const some = pages(engine, { ...range, gte });
    gte = undefined;
    let count = 0;
    for await (const pairs of some) {
      yield pairs;
      if (++count < pagesPerIterator) continue;
      gte = keyAfter((pairs.at(-1) as EnginePair)[0]);
      break;
    }
  }
}

export const closed = (iterator: PairSource | undefined): Promise<void> =>
  new Promise((resolve) => (iterator === undefined ? resolve() : iterator.close(resolve)));

export type Clearing = {
  readonly work: Pacer;
  /** Called for every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
  /** Clearing stops when this returns false. */
  readonly goesOn?: () => boolean;
  /** Whether nothing is written to the range until it is cleared. */
  readonly isUnused?: boolean;
  /** Returns further keys to delete with these pairs, derived from their values. */
  readonly alsoOf?: ((pairs: readonly EnginePair[]) => Promise<readonly Buffer[]>) | undefined;
};

/** Deletes all keys of a range and, for data keys, their entries in the ordered index. */
export async function clearRange(engine: Engine, range: EngineRange, clearing: Clearing): Promise<void> {
  const { work, onCleared, goesOn = () => true, isUnused = false, alsoOf } = clearing;
  let batch = engine.batch();
  for await (const pairs of (isUnused ? pagesOfLatest : pages)(engine, { ...range, keysOnly: alsoOf === undefined })) {
    if (!goesOn()) return;
    for (const key of (await alsoOf?.(pairs)) ?? []) batch.delete(key);
    for (const [key] of pairs) {
      batch.delete(key);
      if (!isDataKey(key)) continue;
      batch.delete(indexKey(bucketOfDataKey(key), userKeyOfDataKey(key)));
      onCleared(key);
    }
    if (isEnough(batch, 0)) {
      await writeBatch(batch, false);
      batch = engine.batch();
    }
    await work.rest();
  }
  if (batch.size > 0) await writeBatch(batch, false);
}

/**
 * Lists the user buckets that have data in the engine, with one seek per bucket. With `isChecked` it rejects with
 * CORRUPT on a damaged key, because the true key could be of any bucket.
 */
export async function bucketsIn(engine: Engine, isChecked: boolean): Promise<readonly BucketId[]> {
  const found: BucketId[] = [];
  for (let from = 1; from <= lastBucketId; ) {
    const { gte } = dataRange(from as BucketId, 0, 1);
    const { lt } = dataRange(lastBucketId, 0, 2 ** 32);
    const first = await firstKey(engine, { gte, lt, keysOnly: true });
    if (first === undefined) break;
    if (isChecked) await checkKey(engine, first);
    const bucketId = bucketOfDataKey(first);
    found.push(bucketId);
    from = bucketId + 1;
  }
  return found;
}

export async function firstKey(engine: Engine, range: EngineRange): Promise<Buffer | undefined> {
  for await (const [pair] of pages(engine, range, 1)) return pair === undefined ? undefined : Buffer.from(pair[0]);
  return undefined;
}

/** The approximate size of a range, in the tree and in value files. Undefined if the engine cannot estimate it. */
export async function bytesOfRange(engine: Engine, { gte, lt }: EngineRange): Promise<number | undefined> {
  const inTree = await engine.approximateBytes(gte, lt);
  return inTree === undefined ? undefined : inTree + (engine.apart?.liveBytesIn(gte, lt) ?? 0);
}
