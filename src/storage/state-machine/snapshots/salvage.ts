/**
 * Salvages a damaged engine: copies its readable shards into a new engine, one by one, as a snapshot would.
 *
 * Invariants:
 * 1. A shard is copied completely or not at all, because a partial shard would give wrong responses.
 * 2. Nothing is read from key ranges in which the engine's files are damaged. Iterators skip zeroed blocks and return
 *    stale data instead, and some damage makes LevelDB abort the process.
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
import type { Engine, EnginePair, KeyRange } from '../../engine/index.js';
import { KnownIndexes } from '../indexes/known-indexes.js';
import { readAllSoundly } from '../records/isolated-reads.js';
import {
  bucketOfDataKey,
  dataHeaderBytes,
  dataKey,
  dataRange,
  indexValue,
  isDataKey,
  lastBucketId,
  layoutKey,
  nodeRecords,
  ringOfDataKey,
  type ShardPlace,
  SystemKind,
  systemKey,
  systemRange,
} from '../records/keys.js';
import { firstKey, rangesOfShard, writeBatch } from '../records/ranges.js';
import { decodeDroppedBuckets, decodeKeptArc, decodePosition } from '../shards/shard-records.js';
import { clearShard } from './snapshot-install.js';
import { SnapshotParser } from './snapshot-parser.js';
import { openSnapshotSource, type SnapshotSource } from './snapshot-source.js';
import { putDerived } from './snapshot-writer.js';

const chunkBytes = 256 * 1024;

export type SalvageParts = {
  readonly clock: Clock;
  readonly from: Engine;
  /** The new engine, which must be empty. */
  readonly to: Engine;
  /** The damaged key ranges of `from` (`unreadableRanges`). */
  readonly damaged: readonly KeyRange[];
  /**
   * Every shard of the cluster, including the system shard, with the arc that applies unless a split has stored
   * another.
   */
  readonly shards: readonly ShardPlace[];
  /** Throws when the work must stop. */
  readonly goesOn: () => void;
};

const isWithin = (key: Buffer, { gte, lte }: KeyRange): boolean =>
  Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lte) <= 0;

/** Returns undefined if the record is missing or unreadable. */
async function recordIn(engine: Engine, damaged: readonly KeyRange[], key: Buffer): Promise<Buffer | undefined> {
  if (damaged.some((range) => isWithin(key, range))) return undefined;
  const [value] = await readAllSoundly(engine, [key]).catch(() => []);
  return value;
}

/** The saved cluster map (`NodeMetadata.savedMap`). Undefined if it is missing or unreadable. */
export const savedMapIn = (engine: Engine, damaged: readonly KeyRange[]): Promise<Buffer | undefined> =>
  recordIn(engine, damaged, systemKey(systemShardId, SystemKind.ClusterMap));

/** The layout of a leaderless store (`ReplicaRecords`). Empty if it has split no shard; undefined if it is unreadable. */
export async function savedLayoutIn(engine: Engine, damaged: readonly KeyRange[]): Promise<Buffer | undefined> {
  if (damaged.some((range) => isWithin(layoutKey, range))) return undefined;
  return readAllSoundly(engine, [layoutKey]).then(
    ([layout]) => layout ?? emptyBytes,
    () => undefined,
  );
}

/**
 * Resolves to the shards that were left out, each with a description of its damage. Rejects if a write to `to` fails.
 */
export async function copyReadable(parts: SalvageParts): Promise<ReadonlyMap<ShardId, string>> {
  const { from, to, damaged, shards } = parts;
  const buckets = await readableBuckets(from, damaged).catch(() => undefined);
  const leftOut = new Map<ShardId, string>();
  for (const uncut of shards) {
    const kept = await recordIn(from, damaged, systemKey(uncut.shardId, SystemKind.Arc));
    const shard = kept === undefined ? uncut : { ...uncut, arc: decodeKeptArc(kept) };
    const isTouched = buckets === undefined || damaged.some((range) => mayHold(shard, range));
    const problem = isTouched ? 'files of its state are unreadable' : await copyShard(parts, shard, buckets);
    if (problem !== undefined) leftOut.set(shard.shardId, problem);
  }
  const copied = shards.filter(({ shardId }) => !leftOut.has(shardId));
  const last = to.batch();
  for (const key of [
    // The node's own records are copied individually. Unreadable ones are dispensable: other nodes supply the cluster
    // map, and the log shows that this is not a first start.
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

/** The user buckets with data outside the damaged ranges. Data inside them belongs to shards that are left out. */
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

/** Resolves to a description of the damage, if any. In that case nothing of the shard is left in the new engine. */
async function copyShard(
  { from, to, goesOn, clock }: SalvageParts,
  { shardId, arc }: ShardPlace,
  userBuckets: readonly BucketId[],
): Promise<string | undefined> {
  const bucketIds = shardId === systemShardId ? [systemBucketId] : userBuckets;
  const found = await sourceOf(from, { shardId, arc }, bucketIds);
  if (found === undefined || typeof found === 'string') return found;
  const { source, featureLevel } = found;
  const pairs: EnginePair[] = [];
  const parser = new SnapshotParser((key, value) => pairs.push([key, value]));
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
      parser.add(chunk);
      for (const [key, value] of pairs.splice(0)) {
        batch.put(key, value);
        if (isDataKey(key)) putDerived(batch, key, value, featureLevel);
      }
      await writeBatch(batch, false);
    }
    parser.end(shardId);
    return undefined;
  } finally {
    await source.close();
  }
}

/**
 * Resolves to a string that describes the damage if the shard is unreadable. Resolves to undefined if the engine has no
 * state of the shard, or a half-installed one that the staged snapshot will replace. Rejects if a record is readable
 * but of an unknown format, which is not damage.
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
  // No large read-ahead, which could run into the damage of other shards.
  return { source: openSnapshotSource(engine, stands, arc, held, () => {}, {}), featureLevel };
}

/** Whether the key range may contain anything of the shard, including user data of any bucket, known or not. */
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

/**
 * The position of a key among data keys as one number: bucket, then ring position. A short key is padded with `filler`.
 */
function placeOf(key: Buffer, filler: number): number {
  const head = Buffer.alloc(dataHeaderBytes, filler);
  key.copy(head);
  if (isDataKey(head)) return bucketOfDataKey(head) * ringSize + ringOfDataKey(head);
  const isBefore = Buffer.compare(head, dataKey(systemBucketId, 0, emptyBytes)) < 0;
  return isBefore ? 0 : Number.POSITIVE_INFINITY;
}
