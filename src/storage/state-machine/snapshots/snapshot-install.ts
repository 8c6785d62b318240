/**
 * Installs a staged snapshot, replacing a shard's state.
 *
 * Invariants:
 * 1. No data in use is touched until the staged file has been read through and verified, and an intent record is
 *    durable.
 * 2. Every step is idempotent, so `resumeInstall` recovers from a crash at any point.
 * 3. The shard's position is written with the last batch, which is synced and also deletes the intent record.
 */
import { type BucketId, type Pacer, RingraftError, type ShardId } from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { ClearedEntries } from '../indexes/cleared-entries.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import {
  type Arc,
  bucketOfDataKey,
  isDataKey,
  replicaRecords,
  SystemKind,
  systemKey,
  systemRange,
} from '../records/keys.js';
import { clearRange, rangesOfShard, readAll, writeBatch } from '../records/ranges.js';
import type { SnapshotFiles } from './snapshot-files.js';
import { SnapshotParser } from './snapshot-parser.js';
import { parseInSlices, SnapshotWriter } from './snapshot-writer.js';

/** The intent record of a preload (`snapshot-preload.ts`). That of a staged snapshot is the path of its file. */
export const preloadIntent = Buffer.from('preload');

export type InstallParts = {
  readonly engine: Engine;
  readonly files: SnapshotFiles;
  readonly shardId: ShardId;
  readonly arc: Arc;
  readonly bucketIds: readonly BucketId[];
  readonly indexes: KnownIndexes;
  readonly work: Pacer;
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
  if (bytes === undefined) throw new RingraftError('CORRUPT', `the staged snapshot ${path} was not found`);
  const parser = new SnapshotParser();
  for await (const piece of bytes) await parseInSlices(parser, piece, work);
  parser.end(shardId, expected);
}

/** Durably writes the shard's intent record or, without `intent`, deletes it. */
export function writeIntent(engine: Engine, shardId: ShardId, intent?: Buffer): Promise<void> {
  const batch = engine.batch();
  if (intent === undefined) batch.delete(systemKey(shardId, SystemKind.Installing));
  else batch.put(systemKey(shardId, SystemKind.Installing), intent);
  return writeBatch(batch, true);
}

export async function installSnapshot(parts: InstallParts, path: string, expected: SnapshotMetadata): Promise<void> {
  await verify(parts, path, expected);
  await writeIntent(parts.engine, parts.shardId, Buffer.from(path));
  await replace(parts, path);
}

/**
 * Finishes an interrupted installation, if any. Resolves to false if its staged file is missing or damaged, in which
 * case the state must not be used. An interrupted preload is undone.
 */
export async function resumeInstall(parts: InstallParts): Promise<boolean> {
  const [intent] = await readAll(parts.engine, systemRange(parts.shardId, SystemKind.Installing));
  if (intent === undefined) return true;
  if (intent[1].equals(preloadIntent)) {
    await clearShard(parts);
    await writeIntent(parts.engine, parts.shardId);
    return true;
  }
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
  const { engine, files, shardId, indexes, work } = parts;
  const bytes = await files.read(path);
  if (bytes === undefined) throw new RingraftError('CORRUPT', `the staged snapshot ${path} has disappeared`);
  const writer = new SnapshotWriter(engine, shardId, indexes);
  const parser = new SnapshotParser((key, value) => writer.put(key, value));
  for await (const piece of bytes) {
    await parseInSlices(parser, piece, work);
    await writer.writeIfFull(work);
  }
  parser.end(shardId);
  await writer.commit(work);
  await files.remove(path);
}

/** Removes the shard's data, index entries and system records. The intent record stays. */
export async function clearShard(parts: Omit<InstallParts, 'files'>): Promise<void> {
  const { engine, shardId, arc, bucketIds, indexes, work, onCleared } = parts;
  const entries = new ClearedEntries(engine, indexes, arc, work);
  const records = replicaRecords.map((kind) => systemRange(shardId, kind));
  for (const range of [...records, ...rangesOfShard(shardId, arc, bucketIds)]) {
    const isIndexed = isDataKey(range.gte) && indexes.of(bucketOfDataKey(range.gte)).length > 0;
    const alsoOf = isIndexed ? (pairs: readonly EnginePair[]) => entries.of(pairs) : undefined;
    await clearRange(engine, range, { work, onCleared, alsoOf, isUnused: true });
  }
}
