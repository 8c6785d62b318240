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
  BackgroundPacer,
  type BucketId,
  type Clock,
  emptyBytes,
  IdRanges,
  isFileLimitError,
  messageOf,
  type ShardId,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringSize } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair, KeyRange } from '../../engine/index.js';
import { KnownIndexes } from '../indexes/known-indexes.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import {
  bucketOfDataKey,
  dataHeaderBytes,
  dataKey,
  dataRange,
  isDataKey,
  lastBucketId,
  leaderlessLayoutKey,
  nodeRecordKinds,
  placeholderValue,
  ringPositionOfDataKey,
  type ShardIdAndArc,
  SystemKind,
  systemKey,
  systemRange,
} from '../records/keys.js';
import { firstKey, rangesOfShard, writeBatch } from '../records/ranges.js';
import { decodeDroppedBuckets, decodePosition, decodeStoredArc } from '../shards/shard-records.js';
import { lostSessionsError } from '../splits/inherited-sessions.js';
import { clearShard } from './snapshot-install.js';
import { SnapshotParser } from './snapshot-parser.js';
import { openSnapshotSource, type SnapshotSource } from './snapshot-source.js';
import { putDerivedRecords } from './snapshot-writer.js';

const chunkBytes = 256 * 1024;

export type SalvageDeps = {
  readonly clock: Clock;
  readonly sourceEngine: Engine;
  /** The new engine, which must be empty. */
  readonly targetEngine: Engine;
  /** The damaged key ranges of `from` (`unreadableRanges`). */
  readonly damagedRanges: readonly KeyRange[];
  /**
   * Every shard of the cluster, including the system shard, with the arc that applies unless a split has stored
   * another.
   */
  readonly shards: readonly ShardIdAndArc[];
  /** Throws when the work must stop. */
  readonly throwIfAborted: () => void;
};

const isWithin = (key: Buffer, { gte, lte }: KeyRange): boolean =>
  Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lte) <= 0;

/** Handles a failed read as damage. The limit on open files fails the whole copy instead, which would omit intact shards. */
const ifDamaged =
  <T>(fallback: (error: unknown) => T) =>
  (error: unknown): T => {
    if (isFileLimitError(error)) throw error;
    return fallback(error);
  };

/** Returns undefined if the record is missing or unreadable. */
async function readRecordIfIntact(
  engine: Engine,
  damagedRanges: readonly KeyRange[],
  key: Buffer,
): Promise<Buffer | undefined> {
  if (damagedRanges.some((range) => isWithin(key, range))) return undefined;
  const [value] = await readAllOrThrow(engine, [key]).catch(ifDamaged(() => []));
  return value;
}

/** The saved cluster map (`NodeMetadata.savedMap`). Undefined if it is missing or unreadable. */
export const readSavedMapIfIntact = (engine: Engine, damagedRanges: readonly KeyRange[]): Promise<Buffer | undefined> =>
  readRecordIfIntact(engine, damagedRanges, systemKey(systemShardId, SystemKind.ClusterMap));

/** The layout of a leaderless store (`ReplicaRecords`). Empty if it has split no shard; undefined if it is unreadable. */
export async function savedLayoutIn(engine: Engine, damagedRanges: readonly KeyRange[]): Promise<Buffer | undefined> {
  if (damagedRanges.some((range) => isWithin(leaderlessLayoutKey, range))) return undefined;
  return readAllOrThrow(engine, [leaderlessLayoutKey]).then(
    ([layout]) => layout ?? emptyBytes,
    ifDamaged(() => undefined),
  );
}

/**
 * Resolves to the shards that were left out, each with a description of its damage. Rejects if a write to `to` fails.
 */
export async function copyReadableShards(deps: SalvageDeps): Promise<ReadonlyMap<ShardId, string>> {
  const { sourceEngine, targetEngine, damagedRanges, shards } = deps;
  const buckets = await readableBuckets(sourceEngine, damagedRanges).catch(ifDamaged(() => undefined));
  const skippedShards = new Map<ShardId, string>();
  for (const mapShard of shards) {
    const arcRecord = await readRecordIfIntact(
      sourceEngine,
      damagedRanges,
      systemKey(mapShard.shardId, SystemKind.Arc),
    );
    const shard = arcRecord === undefined ? mapShard : { ...mapShard, arc: decodeStoredArc(arcRecord) };
    const isAffected = buckets === undefined || damagedRanges.some((range) => mayContainShard(shard, range));
    const problem = isAffected ? 'files of its state are unreadable' : await copyShard(deps, shard, buckets);
    if (problem !== undefined) skippedShards.set(shard.shardId, problem);
  }
  const copiedShards = shards.filter(({ shardId }) => !skippedShards.has(shardId));
  const finalBatch = targetEngine.batch();
  for (const key of [
    // The node's own records are copied individually. Unreadable ones are dispensable: other nodes supply the cluster
    // map, and the log shows that this is not a first start.
    ...nodeRecordKinds.map((kind) => systemKey(systemShardId, kind)),
    ...copiedShards.map(({ shardId }) => systemKey(shardId, SystemKind.Installing)),
  ]) {
    const value = await readRecordIfIntact(sourceEngine, damagedRanges, key);
    if (value !== undefined) finalBatch.put(key, value);
  }
  finalBatch.put(systemKey(systemShardId, SystemKind.Marker), placeholderValue);
  await writeBatch(finalBatch, true);
  return skippedShards;
}

/** The user buckets with data outside the damaged ranges. Data inside them belongs to shards that are left out. */
async function readableBuckets(engine: Engine, damagedRanges: readonly KeyRange[]): Promise<readonly BucketId[]> {
  const bucketIds: BucketId[] = [];
  const { lt } = dataRange(lastBucketId, 0, ringSize);
  let cursorKey = dataKey(1 as BucketId, 0, emptyBytes);
  while (Buffer.compare(cursorKey, lt) < 0) {
    const damagedRange = damagedRanges.find((range) => isWithin(cursorKey, range));
    if (damagedRange !== undefined) {
      cursorKey = Buffer.concat([damagedRange.lte, Buffer.from([0])]);
      continue;
    }
    const foundKey = await firstKey(engine, { gte: cursorKey, lt, keysOnly: true });
    if (foundKey === undefined) break;
    const bucketId = bucketOfDataKey(foundKey);
    bucketIds.push(bucketId);
    cursorKey = dataRange(bucketId, 0, ringSize).lt;
  }
  return bucketIds;
}

/** Resolves to a description of the damage, if any. In that case nothing of the shard is left in the new engine. */
async function copyShard(
  { sourceEngine, targetEngine, throwIfAborted, clock }: SalvageDeps,
  { shardId, arc }: ShardIdAndArc,
  userBuckets: readonly BucketId[],
): Promise<string | undefined> {
  const bucketIds = shardId === systemShardId ? [systemBucketId] : userBuckets;
  const opened = await openShardSource(sourceEngine, { shardId, arc }, bucketIds);
  if (opened === undefined || typeof opened === 'string') return opened;
  const { source, featureLevel } = opened;
  const pairs: EnginePair[] = [];
  const parser = new SnapshotParser((key, value) => pairs.push([key, value]));
  try {
    for (;;) {
      throwIfAborted();
      const chunk = await source.nextChunk(chunkBytes).catch(ifDamaged(messageOf));
      if (chunk === undefined) break;
      if (typeof chunk === 'string') {
        const pacer = new BackgroundPacer(clock);
        const indexes = new KnownIndexes();
        await clearShard({ engine: targetEngine, shardId, arc, bucketIds, indexes, pacer, onCleared: () => {} });
        return chunk;
      }
      const batch = targetEngine.batch();
      parser.add(chunk);
      for (const [key, value] of pairs.splice(0)) {
        batch.put(key, value);
        if (isDataKey(key)) putDerivedRecords(batch, key, value, featureLevel);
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
async function openShardSource(
  engine: Engine,
  { shardId, arc }: ShardIdAndArc,
  bucketIds: readonly BucketId[],
): Promise<{ readonly source: SnapshotSource; readonly featureLevel: number } | string | undefined> {
  const kinds = [SystemKind.Installing, SystemKind.Position, SystemKind.DroppedBuckets, SystemKind.SessionsIncomplete];
  const keys = kinds.map((kind) => systemKey(shardId, kind));
  const records = await readAllOrThrow(engine, keys).catch(ifDamaged(messageOf));
  if (typeof records === 'string') return records;
  const [installIntent, position, droppedRecord, sessionsIncomplete] = records;
  if (installIntent !== undefined || position === undefined) return undefined;
  if (sessionsIncomplete !== undefined) return messageOf(lostSessionsError());
  const { appliedIndex, appliedTerm, configuration, featureLevel } = decodePosition(shardId, position);
  const droppedBuckets = droppedRecord === undefined ? new IdRanges<BucketId>() : decodeDroppedBuckets(droppedRecord);
  const liveBuckets = bucketIds.filter((id) => !droppedBuckets.has(id));
  const shardPosition = { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot: false, droppedBuckets };
  // No large read-ahead, which could run into the damage of other shards.
  return { source: openSnapshotSource(engine, shardPosition, arc, liveBuckets, () => {}, {}), featureLevel };
}

/** Whether the key range may contain anything of the shard, including user data of any bucket, known or not. */
function mayContainShard({ shardId, arc }: ShardIdAndArc, { gte, lte }: KeyRange): boolean {
  const isSystem = shardId === systemShardId;
  const ranges = [
    ...rangesOfShard(shardId, arc, isSystem ? [systemBucketId] : []),
    systemRange(shardId, SystemKind.Installing),
  ];
  if (ranges.some((range) => Buffer.compare(gte, range.lt) < 0 && Buffer.compare(lte, range.gte) >= 0)) return true;
  if (isSystem) return false;
  const [startPosition, endPosition] = [keyPosition(gte, 0), keyPosition(lte, 0xff)];
  // The first bucket in which the shard's arc does not end before `from`.
  const bucket = Math.max(1, Math.ceil((startPosition - arc.end + 1) / ringSize));
  return bucket <= lastBucketId && bucket * ringSize + arc.start <= endPosition;
}

/**
 * The position of a key among data keys as one number: bucket, then ring position. A short key is padded with `padByte`.
 */
function keyPosition(key: Buffer, padByte: number): number {
  const header = Buffer.alloc(dataHeaderBytes, padByte);
  key.copy(header);
  if (isDataKey(header)) return bucketOfDataKey(header) * ringSize + ringPositionOfDataKey(header);
  const isBefore = Buffer.compare(header, dataKey(systemBucketId, 0, emptyBytes)) < 0;
  return isBefore ? 0 : Number.POSITIVE_INFINITY;
}
