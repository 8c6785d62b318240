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
import { isUnreadable, readAllSoundly, unreadable } from '../records/isolated-reads.js';
import { type Arc, copyBytes, singleRecords, systemKey } from '../records/keys.js';
import { writeU32 } from '../records/numbers.js';
import { PairCheck } from '../records/pair-check.js';
import { iterateAll, type PairSource } from '../records/range-list.js';
import { closed, dataRanges, rangesOfShard } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import type { ShardPosition, ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { weighBuckets } from './snapshot-progress.js';

export const snapshotVersion = 1;
export const headerTag = 0x48;
export const pairTag = 0x50;
export const trailerTag = 0x54;
export const pairHeadBytes = 9;
export const trailerBytes = 11;

export type SnapshotSource = {
  readonly position: ShardPosition;
  /**
   * Returns about `maxBytes` more bytes, and at least one pair, or undefined at the end. Rejects with CORRUPT if the
   * state is damaged.
   */
  nextChunk(maxBytes: number): Promise<Buffer | undefined>;
  /** The approximate share of the snapshot that was returned so far, from 0 to 1. Undefined if it is unknown. */
  readonly part: number | undefined;
  close(): Promise<void>;
};

/**
 * Reads are large, because each read and each check waits for a pool thread. During compactions that wait is longer
 * than the read. They are no larger, because the engine hands a read to JavaScript in one piece, during which clients wait.
 */
const pairsPerRead = 1024;
const usualReadAhead = { readAheadBytes: 128 * 1024 };

function encodeHeader(position: ShardPosition): Buffer {
  const text = JSON.stringify({
    version: snapshotVersion,
    shardId: position.shardId,
    index: position.appliedIndex,
    term: position.appliedTerm,
    configuration: encodeConfiguration(position.configuration).toString('base64'),
  });
  const head = Buffer.alloc(5);
  head[0] = headerTag;
  const body = Buffer.from(text);
  head.writeUInt32BE(body.length, 1);
  return Buffer.concat([head, body]);
}

const pairBytes = ([key, value]: EnginePair): number => pairHeadBytes + key.length + value.length;

/** Returns the offset after the pair. */
function writePair(bytes: Buffer, at: number, [key, value]: EnginePair): number {
  bytes[at] = pairTag;
  writeU32(bytes, key.length, at + 1);
  writeU32(bytes, value.length, at + 5);
  copyBytes(key, bytes, at + pairHeadBytes);
  bytes.set(value, at + pairHeadBytes + key.length);
  return at + pairHeadBytes + key.length + value.length;
}

export type SnapshotParts = {
  readonly engine: Engine;
  readonly pipeline: WritePipeline;
  readonly buckets: HeldBuckets;
  readonly damage: DamagedShards;
};

/** Opens a snapshot once the engine has everything that the shard has applied so far. */
export function snapshotOf(parts: SnapshotParts, shard: ShardState): Promise<SnapshotSource> {
  const { engine, pipeline, buckets, damage } = parts;
  const { shardId, arc: uncut } = shard;
  return new Promise((resolve, reject) => {
    pipeline.whenWritten(shard, () => {
      const position = pipeline.writtenPosition(shardId);
      if (position === undefined || position.appliedIndex === 0) {
        reject(new RingraftError('NOT_FOUND', `shard ${shardId} has no state to take a snapshot of`));
      } else {
        const onDamage = (error: Error): void => damage.note(shardId, error.message);
        resolve(openSnapshotSource(engine, position, position.keptArc ?? uncut, buckets.of(position), onDamage));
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
  readAhead: Pick<EngineRange, 'readAheadBytes'> = usualReadAhead,
): SnapshotSource {
  const { shardId } = position;
  const keys = singleRecords.map((kind) => systemKey(shardId, kind));
  // Read now, because these records change with every batch and would later belong to another position.
  const records = readAllSoundly(engine, keys);
  records.catch(() => {});
  const others = rangesOfShard(shardId, arc, []).filter(({ gte }) => !keys.some((key) => key.equals(gte)));
  const data = dataRanges(arc, bucketIds).map((range) => ({ ...range, ...readAhead, withBytesInTree: true }));
  const iterators = [...others.map((range) => engine.iterate(range)), iterateAll(engine, data)];
  const begin = async (): Promise<Beginning> => {
    const values = await records;
    const pairs = keys.flatMap((key, at) => (values[at] === undefined ? [] : [[key, values[at]] as const]));
    return { pairs, partAt: await weighBuckets(engine, arc, bucketIds) };
  };
  return new RangeSource(position, begin, iterators, new PairCheck(engine), onDamage);
}

type Beginning = {
  /** The pairs that precede those of the iterators. */
  readonly pairs: readonly EnginePair[];
  readonly partAt: ((key: Buffer) => number | undefined) | undefined;
};

class RangeSource implements SnapshotSource {
  part: number | undefined;
  private partAt: Beginning['partAt'];
  private crc = 0;
  private pairs = 0;
  private page: readonly EnginePair[] = [];
  /** The number of pairs of `page` that were returned. */
  private taken = 0;
  /** The next page, which the engine reads on its own threads while this one is encoded and sent. */
  private reading: Promise<readonly EnginePair[]> | undefined;
  private started = false;
  private finished = false;

  constructor(
    readonly position: ShardPosition,
    private readonly begin: () => Promise<Beginning>,
    private readonly iterators: PairSource[],
    private readonly pairCheck: PairCheck,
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
    if (this.finished) return undefined;
    const header = this.started ? emptyBytes : await this.start();
    const pairs: EnginePair[] = [];
    let bytes = header.length;
    while (bytes < maxBytes) {
      if (this.taken === this.page.length) await this.turnPage();
      const pair = this.page[this.taken];
      this.finished ||= pair === undefined;
      if (pair === undefined || (bytes > 0 && bytes + pairBytes(pair) > maxBytes)) break;
      this.taken++;
      pairs.push(pair);
      bytes += pairBytes(pair);
    }
    return this.encode(header, pairs, bytes);
  }

  /** Returns the header. */
  private async start(): Promise<Buffer> {
    this.started = true;
    ({ pairs: this.page, partAt: this.partAt } = await this.begin());
    return encodeHeader(this.position);
  }

  private encode(header: Buffer, pairs: readonly EnginePair[], bytes: number): Buffer {
    const chunk = Buffer.allocUnsafe(bytes + (this.finished ? trailerBytes : 0));
    let at = header.copy(chunk);
    for (const pair of pairs) at = writePair(chunk, at, pair);
    this.pairs += pairs.length;
    if (at > 0) this.crc = crc32(chunk.subarray(0, at), this.crc);
    this.part = this.partAt?.(pairs.at(-1)?.[0] ?? emptyBytes) ?? this.part;
    if (!this.finished) return chunk;
    chunk[at] = trailerTag;
    chunk.writeUIntBE(this.pairs, at + 1, 6);
    chunk.writeUInt32BE(this.crc, at + 7);
    this.part = 1;
    return chunk;
  }

  /** The new page is empty at the end of the snapshot. */
  private async turnPage(): Promise<void> {
    this.page = await (this.reading ?? this.readPage());
    this.taken = 0;
    this.reading = this.readPage();
    // The next turn reports a failure.
    this.reading.catch(() => {});
  }

  private async readPage(): Promise<readonly EnginePair[]> {
    for (;;) {
      const [iterator] = this.iterators;
      if (iterator === undefined || this.finished) return [];
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
        iterator.next(pairsPerRead, (error, some) => (error === undefined ? resolve(some) : reject(unreadable(error))));
      });
      await this.pairCheck.check(pairs);
      if (pairs.length > 0) return pairs;
      this.iterators.shift();
      await closed(iterator);
    }
  }

  async close(): Promise<void> {
    this.finished = true;
    await this.reading?.catch(() => {});
    for (const iterator of this.iterators.splice(0)) await closed(iterator);
  }
}
