/** Ranges of the engine, a slice at a time. */
import { append, type BackgroundWork, type BucketId, type ShardId, systemShardId } from '../../../base/index.js';
import type { Engine, EngineBatch, EnginePair, EngineRange } from '../../engine/index.js';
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
import { unreadable } from './sound-reads.js';
import { transactionRange } from './transaction-records.js';

/** What is done between two rests. */
export const pairsPerSlice = 128;
/** Each batch waits for the disk, so long work gathers many slices for one. */
const mutationsPerBatch = 2048;
const bytesPerBatch = 1024 * 1024;

/** Whether what has gathered in a batch of long work is to be written. */
export const isEnough = ({ size }: EngineBatch, bytes: number): boolean =>
  size >= mutationsPerBatch || bytes >= bytesPerBatch;

export const writeBatch = (batch: EngineBatch, sync: boolean): Promise<void> =>
  new Promise((resolve, reject) => batch.write(sync, (error) => (error === undefined ? resolve() : reject(error))));

/** In their order, whatever that of the buckets is. */
export const dataRanges = (arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] =>
  [...bucketIds].sort((one, other) => one - other).map((bucketId) => dataRange(bucketId, arc.start, arc.end));

/** Everything that a shard has in the engine, but for what follows from it: the ordered index, and hints of what expires. */
export function rangesOfShard(shardId: ShardId, arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] {
  return [
    ...shardRecords.map((kind) => systemRange(shardId, kind)),
    ...dataRanges(arc, bucketIds),
    // The system shard has no part of the ring.
    ...(shardId === systemShardId ? [] : [requestRange(arc), transactionRange(arc)]),
  ];
}

/** Every pair of a range, which must be small. Rejects with CORRUPT unless they are as they were written. */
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

/** What the iterators have, one after another. All are closed at the end, wherever that is. */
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

export const closed = (iterator: PairSource | undefined): Promise<void> =>
  new Promise((resolve) => (iterator === undefined ? resolve() : iterator.close(resolve)));

export type Clearing = {
  readonly work: BackgroundWork;
  /** Told of every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
  /** False: the rest is left as it is. */
  readonly goesOn?: () => boolean;
  /** What else goes with data, by their values; absent: nothing. */
  readonly alsoOf?: ((pairs: readonly EnginePair[]) => Promise<readonly Buffer[]>) | undefined;
};

/** Removes what the engine holds of a range, and of data the ordered index. */
export async function clearRange(engine: Engine, range: EngineRange, clearing: Clearing): Promise<void> {
  const { work, onCleared, goesOn = () => true, alsoOf } = clearing;
  let batch = engine.batch();
  for await (const pairs of pages(engine, { ...range, keysOnly: alsoOf === undefined })) {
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
 * Every bucket of users that has data in the engine: one look a bucket, however much it holds. With `isChecked` it rejects with CORRUPT
 * when it comes upon a key that is not one that was written: the bucket of the true one may be any.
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

/** Roughly, in the tree and beside it; undefined where the engine cannot tell. */
export async function bytesOfRange(engine: Engine, { gte, lt }: EngineRange): Promise<number | undefined> {
  const inTree = await engine.approximateBytes(gte, lt);
  return inTree === undefined ? undefined : inTree + (engine.apart?.liveBytesIn(gte, lt) ?? 0);
}
