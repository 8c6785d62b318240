/**
 * Replaces a shard's state by a staged snapshot.
 *
 * Invariants:
 * 1. Nothing in use is touched before the staged bytes were read through once and found whole, and the intent to install
 *    them is durable.
 * 2. Every step may be done again: a crash at any point is made good by `resumeInstall`.
 * 3. The shard's position appears with the last batch, which also removes the intent, synced.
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
  /** Told of every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
};

/** Reads the staged bytes through; throws CORRUPT unless they are whole and what is expected. */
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

/** Finishes an interrupted installation. false: there was one and its bytes are gone; the state cannot be used. */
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
  // The position comes before the data.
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

/** A pair of the snapshot with what follows from it: the index, and the hint of when it ends. */
export function putPair(batch: EngineBatch, key: Buffer, value: Buffer, featureLevel: number): void {
  batch.put(Buffer.from(key), Buffer.from(value));
  if (!isDataKey(key)) return;
  batch.put(indexKey(bucketOfDataKey(key), userKeyOfDataKey(key)), indexEntryOf(value, featureLevel));
  const stored = decodeValue(value);
  // Of what is left of a key whoever leads finds out when it goes.
  const expiresAtMs = isRemoved(stored) ? endedAtMs(stored) : stored.expiresAtMs;
  if (expiresAtMs > 0) batch.put(expiryKey(expiresAtMs, key), indexValue);
}

/** Removes what the shard holds: data, indexes, sessions, dropped buckets; the intent stays. */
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
