/**
 * Serializes a shard's state as a snapshot stream (docs/internals/data-format.md).
 *
 *   snapshot = header pair* trailer
 *   header   = "H" length:u32 JSON {version, shardId, index, term, configuration (base64)}
 *   pair     = "P" key-length:u32 value-length:u32 key value        engine keys, values as they are stored
 *   trailer  = "T" pairs:u48 crc:u32                                crc over everything before it
 */
import { crc32 } from 'node:zlib';
import { type BucketId, emptyBytes, RingraftError } from '../../../base/index.js';
import { encodeConfiguration } from '../../../raft/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import { isUnreadable, readAllOrThrow, unreadableError } from '../records/isolated-reads.js';
import { type Arc, copyBytes, singletonRecordKinds, systemKey } from '../records/keys.js';
import { writeU32 } from '../records/numbers.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { iterateRanges, type PairSource } from '../records/range-list.js';
import { bulkReadAheadBytes, closeIterator, dataRanges, rangesOfShard } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { LocalBuckets } from '../shards/local-buckets.js';
import type { ShardPosition, ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { createProgressEstimator } from './snapshot-progress.js';

export const snapshotVersion = 1;
export const headerTag = 0x48;
export const pairTag = 0x50;
export const trailerTag = 0x54;
export const pairHeaderBytes = 9;
export const trailerBytes = 11;

export type SnapshotSource = {
  readonly position: ShardPosition;
  /**
   * Returns about `maxBytes` more bytes, and at least one pair, or undefined at the end. Rejects with CORRUPT if the
   * state is damaged.
   */
  nextChunk(maxBytes: number): Promise<Buffer | undefined>;
  /** The approximate share of the snapshot that was returned so far, from 0 to 1. Undefined if it is unknown. */
  readonly progress: number | undefined;
  close(): Promise<void>;
};

/** About one chunk. Nothing is read before `nextChunk` needs it, because the caller could not pace that work. */
const pairsPerRead = 256;

function encodeHeader(position: ShardPosition): Buffer {
  const text = JSON.stringify({
    version: snapshotVersion,
    shardId: position.shardId,
    index: position.appliedIndex,
    term: position.appliedTerm,
    configuration: encodeConfiguration(position.configuration).toString('base64'),
  });
  const prefix = Buffer.alloc(5);
  prefix[0] = headerTag;
  const body = Buffer.from(text);
  prefix.writeUInt32BE(body.length, 1);
  return Buffer.concat([prefix, body]);
}

const pairBytes = ([key, value]: EnginePair): number => pairHeaderBytes + key.length + value.length;

/** Returns the offset after the pair. */
function writePair(bytes: Buffer, offset: number, [key, value]: EnginePair): number {
  bytes[offset] = pairTag;
  writeU32(bytes, key.length, offset + 1);
  writeU32(bytes, value.length, offset + 5);
  copyBytes(key, bytes, offset + pairHeaderBytes);
  bytes.set(value, offset + pairHeaderBytes + key.length);
  return offset + pairHeaderBytes + key.length + value.length;
}

export type SnapshotDeps = {
  readonly engine: Engine;
  readonly pipeline: WritePipeline;
  readonly buckets: LocalBuckets;
  readonly damagedShards: DamagedShards;
};

/** Opens a snapshot once the engine has everything that the shard has applied so far. */
export function openSnapshot(deps: SnapshotDeps, shard: ShardState): Promise<SnapshotSource> {
  const { engine, pipeline, buckets, damagedShards } = deps;
  const { shardId, arc: originalArc } = shard;
  return new Promise((resolve, reject) => {
    pipeline.whenWritten(shard, () => {
      const position = pipeline.writtenPosition(shardId);
      if (position === undefined || position.appliedIndex === 0) {
        reject(new RingraftError('NOT_FOUND', `shard ${shardId} has no state to take a snapshot of`));
      } else {
        const onDamage = (error: Error): void => damagedShards.markDamaged(shardId, error.message);
        resolve(
          openSnapshotSource(
            engine,
            position,
            position.storedArc ?? originalArc,
            buckets.bucketsOf(position),
            onDamage,
          ),
        );
      }
    });
  });
}

/**
 * Must be called while the engine holds exactly `position`, because everything is read as of this call. Pairs are
 * verified as they are read.
 */
export function openSnapshotSource(
  engine: Engine,
  position: ShardPosition,
  arc: Arc,
  bucketIds: readonly BucketId[],
  onDamage: (error: Error) => void,
  readAhead: Pick<EngineRange, 'readAheadBytes'> = { readAheadBytes: bulkReadAheadBytes(engine) },
): SnapshotSource {
  const { shardId } = position;
  const keys = singletonRecordKinds.map((kind) => systemKey(shardId, kind));
  // Read now, because these records change with every batch and would later belong to another position.
  const records = readAllOrThrow(engine, keys);
  records.catch(() => {});
  const systemRanges = rangesOfShard(shardId, arc, []).filter(({ gte }) => !keys.some((key) => key.equals(gte)));
  const dataRangesToRead = dataRanges(arc, bucketIds).map((range) => ({
    ...range,
    ...readAhead,
    withBytesInTree: true,
  }));
  const iterators = [...systemRanges.map((range) => engine.iterate(range)), iterateRanges(engine, dataRangesToRead)];
  const loadPreamble = async (): Promise<SnapshotPreamble> => {
    const values = await records;
    const pairs = keys.flatMap((key, i) => (values[i] === undefined ? [] : [[key, values[i]] as const]));
    return { pairs, progressAt: await createProgressEstimator(engine, arc, bucketIds) };
  };
  return new IteratorSnapshotSource(position, loadPreamble, iterators, new PairVerifier(engine), onDamage);
}

type SnapshotPreamble = {
  /** The pairs that precede those of the iterators. */
  readonly pairs: readonly EnginePair[];
  readonly progressAt: ((key: Buffer) => number | undefined) | undefined;
};

class IteratorSnapshotSource implements SnapshotSource {
  progress: number | undefined;
  private progressAt: SnapshotPreamble['progressAt'];
  private crc = 0;
  private pairs = 0;
  private page: readonly EnginePair[] = [];
  /** The number of pairs of `page` that were returned. */
  private pageCursor = 0;
  private pendingRead: Promise<unknown> | undefined;
  private isStarted = false;
  private isFinished = false;

  constructor(
    readonly position: ShardPosition,
    private readonly loadPreamble: () => Promise<SnapshotPreamble>,
    private readonly iterators: PairSource[],
    private readonly pairVerifier: PairVerifier,
    private readonly onDamage: (error: Error) => void,
  ) {}

  async nextChunk(maxBytes: number): Promise<Buffer | undefined> {
    try {
      return await this.read(maxBytes);
    } catch (error) {
      if (isUnreadable(error)) this.onDamage(error as Error);
      throw error;
    }
  }

  private async read(maxBytes: number): Promise<Buffer | undefined> {
    if (this.isFinished) return undefined;
    const header = this.isStarted ? emptyBytes : await this.start();
    const pairs: EnginePair[] = [];
    let bytes = header.length;
    while (bytes < maxBytes) {
      if (this.pageCursor === this.page.length) await this.advancePage();
      const pair = this.page[this.pageCursor];
      this.isFinished ||= pair === undefined;
      if (pair === undefined || (bytes > 0 && bytes + pairBytes(pair) > maxBytes)) break;
      this.pageCursor++;
      pairs.push(pair);
      bytes += pairBytes(pair);
    }
    return this.encode(header, pairs, bytes);
  }

  /** Returns the header. */
  private async start(): Promise<Buffer> {
    this.isStarted = true;
    ({ pairs: this.page, progressAt: this.progressAt } = await this.loadPreamble());
    return encodeHeader(this.position);
  }

  private encode(header: Buffer, pairs: readonly EnginePair[], bytes: number): Buffer {
    const chunk = Buffer.allocUnsafe(bytes + (this.isFinished ? trailerBytes : 0));
    let offset = header.copy(chunk);
    for (const pair of pairs) offset = writePair(chunk, offset, pair);
    this.pairs += pairs.length;
    this.crc = crc32(chunk.subarray(0, offset), this.crc);
    this.progress = this.progressAt?.(pairs.at(-1)?.[0] ?? emptyBytes) ?? this.progress;
    if (!this.isFinished) return chunk;
    chunk[offset] = trailerTag;
    chunk.writeUIntBE(this.pairs, offset + 1, 6);
    chunk.writeUInt32BE(this.crc, offset + 7);
    this.progress = 1;
    return chunk;
  }

  /** The new page is empty at the end of the snapshot. */
  private async advancePage(): Promise<void> {
    const pendingRead = this.readPage();
    this.pendingRead = pendingRead;
    this.page = await pendingRead;
    this.pageCursor = 0;
  }

  private async readPage(): Promise<readonly EnginePair[]> {
    for (;;) {
      const [iterator] = this.iterators;
      if (iterator === undefined || this.isFinished) return [];
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
        iterator.next(pairsPerRead, (error, page) =>
          error === undefined ? resolve(page) : reject(unreadableError(error)),
        );
      });
      await this.pairVerifier.verify(pairs);
      if (pairs.length > 0) return pairs;
      this.iterators.shift();
      await closeIterator(iterator);
    }
  }

  async close(): Promise<void> {
    this.isFinished = true;
    await this.pendingRead?.catch(() => {});
    for (const iterator of this.iterators.splice(0)) await closeIterator(iterator);
  }
}
