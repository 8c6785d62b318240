/**
 * Brings what reads well of a damaged engine into a new one, shard by shard, as a snapshot would.
 *
 * Invariants:
 * 1. A shard is copied as a whole or not at all: with a part of it missing it would answer wrongly.
 * 2. Nothing is read that stands between keys where the engine's files are damaged: iterators pass over blocks that were zeroed, show
 *    what was there before, and LevelDB ends the process over some.
 * 3. The damaged engine is only read.
 */
import {
  BackgroundWork,
  type BucketId,
  type Clock,
  emptyBytes,
  IdRanges,
  messageOf,
  type ShardId,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringSize } from '../../../protocol/ring/index.js';
import type { Engine, KeyRange } from '../../engine/index.js';
import { KnownIndexes } from '../indexes/known-indexes.js';
import {
  bucketOfDataKey,
  dataHeaderBytes,
  dataKey,
  dataRange,
  indexValue,
  isDataKey,
  lastBucketId,
  nodeRecords,
  ringOfDataKey,
  type ShardPlace,
  SystemKind,
  systemKey,
  systemRange,
} from '../records/keys.js';
import { firstKey, rangesOfShard, writeBatch } from '../records/ranges.js';
import { readAllSoundly } from '../records/sound-reads.js';
import { decodeDroppedBuckets, decodeKeptArc, decodePosition } from '../shards/shard-records.js';
import { clearShard, putPair } from './snapshot-install.js';
import { SnapshotParser } from './snapshot-parser.js';
import { openSnapshotSource, type SnapshotSource } from './snapshot-source.js';

const chunkBytes = 256 * 1024;

export type SalvageParts = {
  readonly clock: Clock;
  readonly from: Engine;
  /** Empty. */
  readonly to: Engine;
  /** Where the files of `from` do not read (`unreadableRanges`). */
  readonly damaged: readonly KeyRange[];
  /** Every shard of the cluster, the system shard among them, with the arc that it has as long as no split has cut it. */
  readonly shards: readonly ShardPlace[];
  /** Throws when the work is to end. */
  readonly goesOn: () => void;
};

const isWithin = (key: Buffer, { gte, lte }: KeyRange): boolean =>
  Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lte) <= 0;

/** undefined as well where it does not read. */
async function recordIn(engine: Engine, damaged: readonly KeyRange[], key: Buffer): Promise<Buffer | undefined> {
  if (damaged.some((range) => isWithin(key, range))) return undefined;
  const [value] = await readAllSoundly(engine, [key]).catch(() => []);
  return value;
}

/** The copy of the cluster map, as `NodeMetadata.savedMap` has it; undefined as well where it does not read. */
export const savedMapIn = (engine: Engine, damaged: readonly KeyRange[]): Promise<Buffer | undefined> =>
  recordIn(engine, damaged, systemKey(systemShardId, SystemKind.ClusterMap));

/** Resolves with the shards that were left out, and what of them did not read. Rejects when `to` takes no more. */
export async function copyReadable(parts: SalvageParts): Promise<ReadonlyMap<ShardId, string>> {
  const { from, to, damaged, shards } = parts;
  const buckets = await readableBuckets(from, damaged).catch(() => undefined);
  const leftOut = new Map<ShardId, string>();
  for (const uncut of shards) {
    const kept = await recordIn(from, damaged, systemKey(uncut.shardId, SystemKind.Arc));
    const shard = kept === undefined ? uncut : { ...uncut, arc: decodeKeptArc(kept) };
    const isTouched = buckets === undefined || damaged.some((range) => mayHold(shard, range));
    const problem = isTouched ? 'files of its state do not read' : await copyShard(parts, shard, buckets);
    if (problem !== undefined) leftOut.set(shard.shardId, problem);
  }
  const copied = shards.filter(({ shardId }) => !leftOut.has(shardId));
  const last = to.batch();
  for (const key of [
    // The node's own go over one by one. These can be done without: the others tell the map, and the log that this is no first start.
    ...nodeRecords.map((kind) => systemKey(systemShardId, kind)),
    ...copied.map(({ shardId }) => systemKey(shardId, SystemKind.Installing)),
  ]) {
    const value = await recordIn(from, damaged, key);
    if (value !== undefined) last.put(key, value);
  }
  last.put(systemKey(systemShardId, SystemKind.Marker), indexValue);
  await writeBatch(last, true);
  return leftOut;
}

/** Buckets of users that have data outside the damage; whatever is within it is of shards that are left out. */
async function readableBuckets(engine: Engine, damaged: readonly KeyRange[]): Promise<readonly BucketId[]> {
  const found: BucketId[] = [];
  const { lt } = dataRange(lastBucketId, 0, ringSize);
  let at = dataKey(1 as BucketId, 0, emptyBytes);
  while (Buffer.compare(at, lt) < 0) {
    const gap = damaged.find((range) => isWithin(at, range));
    if (gap !== undefined) {
      at = Buffer.concat([gap.lte, Buffer.from([0])]);
      continue;
    }
    const first = await firstKey(engine, { gte: at, lt, keysOnly: true });
    if (first === undefined) break;
    const bucketId = bucketOfDataKey(first);
    found.push(bucketId);
    at = dataRange(bucketId, 0, ringSize).lt;
  }
  return found;
}

/** Resolves with what does not read; nothing of the shard is in the new engine then. */
async function copyShard(
  { from, to, goesOn, clock }: SalvageParts,
  { shardId, arc }: ShardPlace,
  userBuckets: readonly BucketId[],
): Promise<string | undefined> {
  const bucketIds = shardId === systemShardId ? [systemBucketId] : userBuckets;
  const found = await sourceOf(from, { shardId, arc }, bucketIds);
  if (found === undefined || typeof found === 'string') return found;
  const { source, featureLevel } = found;
  const parser = new SnapshotParser();
  try {
    for (;;) {
      goesOn();
      const chunk = await source.nextChunk(chunkBytes).catch(messageOf);
      if (chunk === undefined) break;
      if (typeof chunk === 'string') {
        const work = new BackgroundWork(clock);
        const indexes = new KnownIndexes();
        await clearShard({ engine: to, shardId, arc, bucketIds, indexes, work, onCleared: () => {} });
        return chunk;
      }
      const batch = to.batch();
      for (const record of parser.records(chunk)) if ('pair' in record) putPair(batch, ...record.pair, featureLevel);
      await writeBatch(batch, false);
    }
    parser.end();
    return undefined;
  } finally {
    await source.close();
  }
}

/**
 * A text: what does not read. undefined: there is nothing of the shard here, or half of one state and half of another, which staged
 * bytes replace. Rejects where a record reads well and is of a format that this version does not know: that is no damage.
 */
async function sourceOf(
  engine: Engine,
  { shardId, arc }: ShardPlace,
  bucketIds: readonly BucketId[],
): Promise<{ readonly source: SnapshotSource; readonly featureLevel: number } | string | undefined> {
  const kinds = [SystemKind.Installing, SystemKind.Position, SystemKind.DroppedBuckets];
  const keys = kinds.map((kind) => systemKey(shardId, kind));
  const records = await readAllSoundly(engine, keys).catch(messageOf);
  if (typeof records === 'string') return records;
  const [intent, position, dropped] = records;
  if (intent !== undefined || position === undefined) return undefined;
  const { appliedIndex, appliedTerm, configuration, featureLevel } = decodePosition(shardId, position);
  const droppedBuckets = dropped === undefined ? new IdRanges<BucketId>() : decodeDroppedBuckets(dropped);
  const held = bucketIds.filter((id) => !droppedBuckets.has(id));
  const stands = { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot: false, droppedBuckets };
  // To read far ahead would be to meet the damage of other shards.
  return { source: openSnapshotSource(engine, stands, arc, held, () => {}, {}), featureLevel };
}

/** Whether something of the shard may stand between two keys; of users' data in any bucket, known or not. */
function mayHold({ shardId, arc }: ShardPlace, { gte, lte }: KeyRange): boolean {
  const isSystem = shardId === systemShardId;
  const ranges = [
    ...rangesOfShard(shardId, arc, isSystem ? [systemBucketId] : []),
    systemRange(shardId, SystemKind.Installing),
  ];
  if (ranges.some((range) => Buffer.compare(gte, range.lt) < 0 && Buffer.compare(lte, range.gte) >= 0)) return true;
  if (isSystem) return false;
  const [from, to] = [placeOf(gte, 0), placeOf(lte, 0xff)];
  // The first bucket in which the shard's arc does not end before `from`.
  const bucket = Math.max(1, Math.ceil((from - arc.end + 1) / ringSize));
  return bucket <= lastBucketId && bucket * ringSize + arc.start <= to;
}

/** Where a key stands among those of data, as one number: bucket, then ring. What it lacks is filled up. */
function placeOf(key: Buffer, filler: number): number {
  const head = Buffer.alloc(dataHeaderBytes, filler);
  key.copy(head);
  if (isDataKey(head)) return bucketOfDataKey(head) * ringSize + ringOfDataKey(head);
  const isBefore = Buffer.compare(head, dataKey(systemBucketId, 0, emptyBytes)) < 0;
  return isBefore ? 0 : Number.POSITIVE_INFINITY;
}
