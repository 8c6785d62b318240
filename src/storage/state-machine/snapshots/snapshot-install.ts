/**
 * Installs a staged snapshot, replacing a shard's state.
 *
 * Invariants:
 * 1. No data in use is touched until the staged file has been read through and verified, and an intent record is
 *    durable.
 * 2. Every step is idempotent, so `resumeInstall` recovers from a crash at any point.
 * 3. The shard's position is written with the last batch, which is synced and also deletes the intent record.
 */
import {
  type BackgroundWork,
  type BucketId,
  firstFeatureLevel,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine, EngineBatch, EnginePair } from '../../engine/index.js';
import { ClearedEntries } from '../indexes/cleared-entries.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { encodeShardIndexes } from '../indexes/shard-indexes.js';
import { indexEntryOf } from '../records/index-entries.js';
import {
  type Arc,
  bucketOfDataKey,
  expiryKey,
  indexKey,
  indexValue,
  isDataKey,
  replicaRecords,
  SystemKind,
  systemKey,
  systemRange,
  userKeyOfDataKey,
} from '../records/keys.js';
import { clearRange, isEnough, pairsPerSlice, rangesOfShard, readAll, writeBatch } from '../records/ranges.js';
import { decodeValue } from '../records/stored-values.js';
import { endedAtMs, isRemoved } from '../records/versions.js';
import { decodePosition } from '../shards/shard-records.js';
import type { SnapshotFiles } from './snapshot-files.js';
import { SnapshotCheck, SnapshotParser } from './snapshot-parser.js';

export type InstallParts = {
  readonly engine: Engine;
  readonly files: SnapshotFiles;
  readonly shardId: ShardId;
  readonly arc: Arc;
  readonly bucketIds: readonly BucketId[];
  readonly indexes: KnownIndexes;
  readonly work: BackgroundWork;
  /** Called for every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
};

/** Reads the whole staged file. Throws CORRUPT unless it is intact and is the expected snapshot. */
async function verify(
  { files, shardId, work }: InstallParts,
  path: string,
  expected?: SnapshotMetadata,
): Promise<void> {
  const bytes = await files.read(path);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `there is no staged snapshot ${path}`);
  const check = new SnapshotCheck();
  let checked = 0;
  for await (const piece of bytes) {
    check.add(piece);
    if (check.pairs - checked < pairsPerSlice) continue;
    checked = check.pairs;
    await work.rest();
  }
  check.end(shardId, expected);
}

export async function installSnapshot(parts: InstallParts, path: string, expected: SnapshotMetadata): Promise<void> {
  await verify(parts, path, expected);
  const intent = parts.engine.batch();
  intent.put(systemKey(parts.shardId, SystemKind.Installing), Buffer.from(path));
  await writeBatch(intent, true);
  await replace(parts, path);
}

/**
 * Finishes an interrupted installation, if any. Resolves to false if its staged file is missing or damaged, in which
 * case the state must not be used.
 */
export async function resumeInstall(parts: InstallParts): Promise<boolean> {
  const [intent] = await readAll(parts.engine, systemRange(parts.shardId, SystemKind.Installing));
  if (intent === undefined) return true;
  const path = intent[1].toString();
  try {
    await verify(parts, path);
  } catch (error) {
    if (error instanceof RingraftError) return false;
    throw error;
  }
  await replace(parts, path);
  return true;
}

async function replace(parts: InstallParts, path: string): Promise<void> {
  await clearShard(parts);
  const { engine, files, shardId, work } = parts;
  const indexes = parts.indexes.now();
  const bytes = await files.read(path);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `the staged snapshot ${path} has gone`);
  const positionKey = systemKey(shardId, SystemKind.Position);
  let position: EnginePair | undefined;
  // Taken from the position record, which precedes the data in the snapshot.
  let featureLevel = firstFeatureLevel;
  let batch = engine.batch();
  let batchBytes = 0;
  let pairs = 0;
  const parser = new SnapshotParser();
  for await (const piece of bytes) {
    for (const record of parser.records(piece)) {
      if ('header' in record) continue;
      const [key, value] = record.pair;
      if (key.equals(positionKey)) {
        position = [Buffer.from(key), Buffer.from(value)];
        ({ featureLevel } = decodePosition(shardId, value));
        continue;
      }
      putPair(batch, key, value, featureLevel);
      batchBytes += key.length + value.length;
      for (const [name, record] of indexes.entriesOf(key, value)) {
        batch.put(Buffer.from(name, 'latin1'), record);
        batchBytes += name.length + record.length;
      }
      if (isEnough(batch, batchBytes)) {
        await writeBatch(batch, false);
        batch = engine.batch();
        batchBytes = 0;
      }
      if (++pairs % pairsPerSlice === 0) await work.rest();
    }
  }
  parser.end();
  if (position === undefined) throw new RingraftError('CORRUPT', 'the staged snapshot has no position');
  batch.put(position[0], position[1]);
  const built = Array.from(indexes.all(), (index) => ({ index, upTo: undefined }));
  if (built.length > 0) batch.put(systemKey(shardId, SystemKind.FieldIndexes), encodeShardIndexes(built));
  batch.delete(systemKey(shardId, SystemKind.Installing));
  await writeBatch(batch, true);
  await files.remove(path);
}

/**
 * Puts a pair of the snapshot into the batch, with its derived records: the ordered index entry and the expiry hint.
 */
export function putPair(batch: EngineBatch, key: Buffer, value: Buffer, featureLevel: number): void {
  batch.put(Buffer.from(key), Buffer.from(value));
  if (!isDataKey(key)) return;
  batch.put(indexKey(bucketOfDataKey(key), userKeyOfDataKey(key)), indexEntryOf(value, featureLevel));
  const stored = decodeValue(value);
  // For a removed key with history the hint is due at once. The leader then determines when the history expires.
  const expiresAtMs = isRemoved(stored) ? endedAtMs(stored) : stored.expiresAtMs;
  if (expiresAtMs > 0) batch.put(expiryKey(expiresAtMs, key), indexValue);
}

/** Removes the shard's data, index entries and system records. The intent record stays. */
export async function clearShard(parts: Omit<InstallParts, 'files'>): Promise<void> {
  const { engine, shardId, arc, bucketIds, indexes, work, onCleared } = parts;
  const entries = new ClearedEntries(engine, indexes, arc, work);
  const records = replicaRecords.map((kind) => systemRange(shardId, kind));
  for (const range of [...records, ...rangesOfShard(shardId, arc, bucketIds)]) {
    const isIndexed = isDataKey(range.gte) && indexes.of(bucketOfDataKey(range.gte)).length > 0;
    const alsoOf = isIndexed ? (pairs: readonly EnginePair[]) => entries.of(pairs) : undefined;
    await clearRange(engine, range, { work, onCleared, alsoOf });
  }
}
