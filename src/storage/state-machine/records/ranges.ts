/** Helpers that read and clear key ranges of the engine in slices. */

import { append, type BucketId, keyAfter, type Pacer, type ShardId, systemShardId } from '../../../base/index.js';
import type { Engine, EngineBatch, EnginePair, EngineRange } from '../../engine/index.js';
import { requestRecordRange } from './deduplication-keys.js';
import { unreadableError } from './isolated-reads.js';
import {
  type Arc,
  bucketOfDataKey,
  dataRange,
  isDataKey,
  lastBucketId,
  orderedIndexKey,
  shardRecordKinds,
  systemRange,
  userKeyOfDataKey,
} from './keys.js';
import { PairVerifier, verifyScanMatchesLookup } from './pair-verifier.js';
import type { PairSource } from './range-list.js';
import { revisionIndexRangeOfArc } from './revision-index.js';
import { transactionRange } from './transaction-records.js';

/** The number of pairs that background work handles between two pauses. */
const pairsPerSlice = 128;
/** Every batch waits for the disk, so long-running work collects many slices into one. */
const mutationsPerBatch = 2048;
const bytesPerBatch = 1024 * 1024;

/**
 * The read-ahead of snapshots and backups: a few hundred small pairs. The engine hands a read to JavaScript in one piece,
 * during which clients wait. It counts the bytes in the tree, where a value in a file is only a pointer.
 */
export const bulkReadAheadBytes = ({ separatedValues }: Engine): number =>
  (separatedValues?.hasFiles() === true ? 16 : 64) * 1024;

/** Whether a batch of long-running work is large enough to be written. */
export const isBatchFull = ({ size }: Pick<EngineBatch, 'size'>, bytes: number): boolean =>
  size >= mutationsPerBatch || bytes >= bytesPerBatch;

export const writeBatch = (batch: EngineBatch, sync: boolean): Promise<void> =>
  new Promise((resolve, reject) => batch.write(sync, (error) => (error === undefined ? resolve() : reject(error))));

/** The data ranges of these buckets on the arc, in key order. */
export const dataRanges = (arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] =>
  [...bucketIds].sort((a, b) => a - b).map((bucketId) => dataRange(bucketId, arc.start, arc.end));

/**
 * The ranges of everything that a shard has in the engine, except derived data such as the ordered index and expiry
 * hints.
 */
export function rangesOfShard(shardId: ShardId, arc: Arc, bucketIds: readonly BucketId[]): readonly EngineRange[] {
  return [
    ...shardRecordKinds.map((kind) => systemRange(shardId, kind)),
    ...dataRanges(arc, bucketIds),
    // The system shard owns no part of the ring.
    ...(shardId === systemShardId
      ? []
      : [revisionIndexRangeOfArc(arc), requestRecordRange(arc), transactionRange(arc)]),
  ];
}

/** Reads all pairs of a range, which must be small. Rejects with CORRUPT unless they are intact. */
export async function readRange(engine: Engine, range: EngineRange): Promise<readonly EnginePair[]> {
  const allPairs: EnginePair[] = [];
  const pairVerifier = new PairVerifier(engine);
  for await (const pairs of readPages(engine, range)) {
    await pairVerifier.verify(pairs);
    append(allPairs, pairs);
  }
  return allPairs;
}

export async function* readPages(
  engine: Engine,
  range: EngineRange,
  perPage = pairsPerSlice,
): AsyncGenerator<readonly EnginePair[]> {
  yield* readIteratorPages([engine.iterate(range)], perPage);
}

/** Yields the pages of the iterators, one after another. All iterators are closed at the end, even on an early exit. */
export async function* readIteratorPages(
  iterators: readonly PairSource[],
  perPage = pairsPerSlice,
): AsyncGenerator<readonly EnginePair[]> {
  let iteratorIndex = 0;
  try {
    while (iteratorIndex < iterators.length) {
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
        const onPage = (error: Error | undefined, page: readonly EnginePair[]): void =>
          error === undefined ? resolve(page) : reject(unreadableError(error));
        iterators[iteratorIndex]?.next(perPage, onPage);
      });
      if (pairs.length > 0) yield pairs;
      else await closeIterator(iterators[iteratorIndex++]);
    }
  } finally {
    for (const iterator of iterators.slice(iteratorIndex)) await closeIterator(iterator);
  }
}

/** How many pages one iterator of `readLatestPages` reads. */
const pagesPerIterator = 64;

/**
 * Like `readPages`, but not of one moment: the iterator is replaced now and then. An iterator keeps the write buffers and
 * the table files of its moment, however long the work takes.
 */
async function* readLatestPages(engine: Engine, range: EngineRange): AsyncGenerator<readonly EnginePair[]> {
  for (let gte: Buffer | undefined = range.gte; gte !== undefined;) {
    const pageStream = readPages(engine, { ...range, gte });
    gte = undefined;
    let pageCount = 0;
    for await (const pairs of pageStream) {
      yield pairs;
      if (++pageCount < pagesPerIterator) continue;
      gte = keyAfter((pairs.at(-1) as EnginePair)[0]);
      break;
    }
  }
}

export const closeIterator = (iterator: PairSource | undefined): Promise<void> =>
  new Promise((resolve) => (iterator === undefined ? resolve() : iterator.close(resolve)));

export type ClearRangeOptions = {
  readonly pacer: Pacer;
  /** Called for every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
  /** Clearing stops when this returns false. */
  readonly shouldContinue?: () => boolean;
  /** Whether nothing is written to the range until it is cleared. */
  readonly hasNoConcurrentWrites?: boolean;
  /** Returns further keys to delete with these pairs, derived from their values. */
  readonly derivedKeysOf?: ((pairs: readonly EnginePair[]) => Promise<readonly Buffer[]>) | undefined;
};

/** Deletes all keys of a range and, for data keys, their entries in the ordered index. */
export async function clearRange(engine: Engine, range: EngineRange, options: ClearRangeOptions): Promise<void> {
  const { pacer, onCleared, shouldContinue = () => true, hasNoConcurrentWrites = false, derivedKeysOf } = options;
  let batch = engine.batch();
  for await (const pairs of (hasNoConcurrentWrites ? readLatestPages : readPages)(engine, {
    ...range,
    keysOnly: derivedKeysOf === undefined,
  })) {
    if (!shouldContinue()) return;
    for (const key of (await derivedKeysOf?.(pairs)) ?? []) batch.delete(key);
    for (const [key] of pairs) {
      batch.delete(key);
      if (!isDataKey(key)) continue;
      batch.delete(orderedIndexKey(bucketOfDataKey(key), userKeyOfDataKey(key)));
      onCleared(key);
    }
    if (isBatchFull(batch, 0)) {
      await writeBatch(batch, false);
      batch = engine.batch();
    }
    await pacer.pace();
  }
  if (batch.size > 0) await writeBatch(batch, false);
}

/**
 * Lists the user buckets that have data in the engine, with one seek per bucket. With `verifiesKeys` it rejects with
 * CORRUPT on a damaged key, because the true key could be of any bucket.
 */
export async function findBucketsWithData(engine: Engine, verifiesKeys: boolean): Promise<readonly BucketId[]> {
  const bucketIds: BucketId[] = [];
  for (let nextBucketId = 1; nextBucketId <= lastBucketId;) {
    const { gte } = dataRange(nextBucketId as BucketId, 0, 1);
    const { lt } = dataRange(lastBucketId, 0, 2 ** 32);
    const foundKey = await firstKey(engine, { gte, lt, keysOnly: true });
    if (foundKey === undefined) break;
    if (verifiesKeys) await verifyScanMatchesLookup(engine, foundKey);
    const bucketId = bucketOfDataKey(foundKey);
    bucketIds.push(bucketId);
    nextBucketId = bucketId + 1;
  }
  return bucketIds;
}

export async function firstKey(engine: Engine, range: EngineRange): Promise<Buffer | undefined> {
  for await (const [pair] of readPages(engine, range, 1)) return pair === undefined ? undefined : Buffer.from(pair[0]);
  return undefined;
}

/** The approximate size of a range, in the tree and in value files. Undefined if the engine cannot estimate it. */
export async function bytesOfRange(engine: Engine, { gte, lt }: EngineRange): Promise<number | undefined> {
  const treeBytes = await engine.approximateBytes(gte, lt);
  return treeBytes === undefined ? undefined : treeBytes + (engine.separatedValues?.liveBytesIn(gte, lt) ?? 0);
}
