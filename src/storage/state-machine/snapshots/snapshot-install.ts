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
import { ClearedIndexEntryFinder } from '../indexes/cleared-entries.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { type Arc, bucketOfDataKey, isDataKey, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { clearRange, rangesOfShard, readRange, writeBatch } from '../records/ranges.js';
import type { SnapshotFiles } from './snapshot-files.js';
import { SnapshotParser } from './snapshot-parser.js';
import { parseInSlices, SnapshotWriter } from './snapshot-writer.js';

/** The intent record of a preload (`snapshot-preload.ts`). That of a staged snapshot is the path of its file. */
export const preloadIntent = Buffer.from('preload');

export type InstallDeps = {
  readonly engine: Engine;
  readonly files: SnapshotFiles;
  readonly shardId: ShardId;
  readonly arc: Arc;
  readonly bucketIds: readonly BucketId[];
  readonly indexes: KnownIndexes;
  readonly pacer: Pacer;
  /** Called for every data key that is removed. */
  readonly onCleared: (dataKey: Buffer) => void;
};

/** Reads the whole staged file. Throws CORRUPT unless it is intact and is the expected snapshot. */
async function verifyStagedFile(
  { files, shardId, pacer }: InstallDeps,
  path: string,
  expected?: SnapshotMetadata,
): Promise<void> {
  const stream = await files.read(path);
  if (stream === undefined) throw new RingraftError('CORRUPT', `the staged snapshot ${path} was not found`);
  const parser = new SnapshotParser();
  for await (const chunk of stream) await parseInSlices(parser, chunk, pacer);
  parser.end(shardId, expected);
}

/** Durably writes the shard's intent record or, without `intent`, deletes it. */
export function setOrClearInstallIntent(engine: Engine, shardId: ShardId, intent?: Buffer): Promise<void> {
  const batch = engine.batch();
  if (intent === undefined) batch.delete(systemKey(shardId, SystemKind.Installing));
  else batch.put(systemKey(shardId, SystemKind.Installing), intent);
  return writeBatch(batch, true);
}

export async function installSnapshot(deps: InstallDeps, path: string, expected: SnapshotMetadata): Promise<void> {
  await verifyStagedFile(deps, path, expected);
  await setOrClearInstallIntent(deps.engine, deps.shardId, Buffer.from(path));
  await replaceState(deps, path);
}

/**
 * Finishes an interrupted installation, if any. Resolves to false if its staged file is missing or damaged, in which
 * case the state must not be used. An interrupted preload is undone.
 */
export async function resumeInstall(deps: InstallDeps): Promise<boolean> {
  const [intent] = await readRange(deps.engine, systemRange(deps.shardId, SystemKind.Installing));
  if (intent === undefined) return true;
  if (intent[1].equals(preloadIntent)) {
    await clearShard(deps);
    await setOrClearInstallIntent(deps.engine, deps.shardId);
    return true;
  }
  const path = intent[1].toString();
  try {
    await verifyStagedFile(deps, path);
  } catch (error) {
    if (error instanceof RingraftError) return false;
    throw error;
  }
  await replaceState(deps, path);
  return true;
}

async function replaceState(deps: InstallDeps, path: string): Promise<void> {
  await clearShard(deps);
  const { engine, files, shardId, indexes, pacer } = deps;
  const stream = await files.read(path);
  if (stream === undefined) throw new RingraftError('CORRUPT', `the staged snapshot ${path} has disappeared`);
  const writer = new SnapshotWriter(engine, shardId, indexes);
  const parser = new SnapshotParser((key, value) => writer.put(key, value));
  for await (const chunk of stream) {
    await parseInSlices(parser, chunk, pacer);
    await writer.writeIfFull(pacer);
  }
  parser.end(shardId);
  await writer.commit(pacer);
  await files.remove(path);
}

/** Removes the shard's data, index entries and system records. The intent record stays. */
export async function clearShard(deps: Omit<InstallDeps, 'files'>): Promise<void> {
  const { engine, shardId, arc, bucketIds, indexes, pacer, onCleared } = deps;
  const clearedEntries = new ClearedIndexEntryFinder(engine, indexes, arc, pacer);
  // These two kinds of records are local to a replica, and so not in snapshots.
  const indexRange = systemRange(shardId, SystemKind.FieldIndexes);
  // This record must outlast the position, or a crash would leave a shard that takes its lost sessions for absent.
  const incompleteRange = systemRange(shardId, SystemKind.SessionsIncomplete);
  for (const range of [indexRange, ...rangesOfShard(shardId, arc, bucketIds), incompleteRange]) {
    const isIndexed = isDataKey(range.gte) && indexes.forBucket(bucketOfDataKey(range.gte)).length > 0;
    const derivedKeysOf = isIndexed ? (pairs: readonly EnginePair[]) => clearedEntries.entryKeysOf(pairs) : undefined;
    await clearRange(engine, range, { pacer, onCleared, derivedKeysOf, hasNoConcurrentWrites: true });
  }
}
