/**
 * Serializes a shard's state as a snapshot stream (docs/data-format.md).
 *
 *   snapshot = header pair* trailer
 *   header   = "H" length:u32 JSON {version, shardId, index, term, configuration (base64)}
 *   pair     = "P" key-length:u32 value-length:u32 key value        engine keys, values as they are stored
 *   trailer  = "T" pairs:u48 crc:u32                                crc over everything before it
 */
import { crc32 } from 'node:zlib';
import { type BucketId, RingraftError } from '../../../base/index.js';
import { encodeConfiguration } from '../../../raft/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import { isUnreadable, readAllSoundly, unreadable } from '../records/isolated-reads.js';
import { type Arc, singleRecords, systemKey } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { iterateAll, type PairSource } from '../records/range-list.js';
import { closed, dataRanges, rangesOfShard } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import type { ShardPosition, ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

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
  close(): Promise<void>;
};

/**
 * Reads are large, because each read and each check waits for a pool thread. During compactions that wait is longer
 * than the read.
 */
const pairsPerRead = 1024;
const usualReadAhead = { readAheadBytes: 256 * 1024 };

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

function encodePair([key, value]: EnginePair): Buffer {
  const bytes = Buffer.allocUnsafe(pairHeadBytes + key.length + value.length);
  bytes[0] = pairTag;
  bytes.writeUInt32BE(key.length, 1);
  bytes.writeUInt32BE(value.length, 5);
  key.copy(bytes, pairHeadBytes);
  value.copy(bytes, pairHeadBytes + key.length);
  return bytes;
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
  const data = dataRanges(arc, bucketIds).map((range) => ({ ...range, ...readAhead }));
  const iterators = [...others.map((range) => engine.iterate(range)), iterateAll(engine, data)];
  const begin = async (): Promise<EnginePair[]> => {
    const values = await records;
    return keys.flatMap((key, at) => (values[at] === undefined ? [] : [[key, values[at]] as const]));
  };
  return new RangeSource(position, begin, iterators, new PairCheck(engine), onDamage);
}

class RangeSource implements SnapshotSource {
  private crc = 0;
  private pairs = 0;
  private ahead: EnginePair[] = [];
  private started = false;
  private finished = false;

  constructor(
    readonly position: ShardPosition,
    /** Returns the pairs that precede those of the iterators. */
    private readonly begin: () => Promise<EnginePair[]>,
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
    const pieces: Buffer[] = [];
    let bytes = 0;
    const add = (piece: Buffer): void => {
      this.crc = crc32(piece, this.crc);
      pieces.push(piece);
      bytes += piece.length;
    };
    if (!this.started) {
      this.started = true;
      this.ahead = await this.begin();
      add(encodeHeader(this.position));
    }
    while (bytes < maxBytes) {
      const pair = await this.nextPair();
      if (pair === undefined) {
        pieces.push(this.trailer());
        this.finished = true;
        break;
      }
      const size = pairHeadBytes + pair[0].length + pair[1].length;
      if (bytes > 0 && bytes + size > maxBytes) {
        this.ahead.unshift(pair);
        break;
      }
      this.pairs++;
      add(encodePair(pair));
    }
    return Buffer.concat(pieces);
  }

  private trailer(): Buffer {
    const bytes = Buffer.alloc(trailerBytes);
    bytes[0] = trailerTag;
    bytes.writeUIntBE(this.pairs, 1, 6);
    bytes.writeUInt32BE(this.crc, 7);
    return bytes;
  }

  private async nextPair(): Promise<EnginePair | undefined> {
    while (this.ahead.length === 0) {
      const [iterator] = this.iterators;
      if (iterator === undefined) return undefined;
      const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
        iterator.next(pairsPerRead, (error, some) => (error === undefined ? resolve(some) : reject(unreadable(error))));
      });
      await this.pairCheck.check(pairs);
      this.ahead = [...pairs];
      if (pairs.length === 0) {
        this.iterators.shift();
        await closed(iterator);
      }
    }
    return this.ahead.shift();
  }

  async close(): Promise<void> {
    this.finished = true;
    for (const iterator of this.iterators.splice(0)) await closed(iterator);
  }
}
