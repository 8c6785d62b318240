/**
 * Reads what the data directory of a node holds. Opening a store changes its files, so each function opens a copy.
 * The copy of a running node's files may be inconsistent, so read those within `until`.
 */
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { type ShardId, systemShardId } from '../../src/base/index.js';
import type { ClusterMap } from '../../src/protocol/wire/index.js';
import { type EnginePair, type EngineType, engineTypeOfDirectory, openEngine } from '../../src/storage/engine/index.js';
import { SystemKind, systemKey } from '../../src/storage/state-machine/records/keys.js';
import { nodeDisk, type RecoveredGroup } from '../../src/storage/wal/index.js';
import { recoverWal } from '../../src/storage/wal/recover.js';
import { inDirectory } from '../support/temporary-directory.js';

const withCopy = <T>(path: string, read: (copy: string) => Promise<T>): Promise<T> =>
  inDirectory('copy', (copy) => {
    cpSync(path, copy, { recursive: true });
    return read(copy);
  });

export const identityIn = (directory: string): { readonly formatVersion: number } =>
  JSON.parse(readFileSync(join(directory, 'identity.json'), 'utf8'));

export const logsIn = (directory: string): Promise<ReadonlyMap<ShardId, RecoveredGroup>> =>
  withCopy(join(directory, 'log'), async (copy) => (await recoverWal(nodeDisk(), copy)).groups);

export const lastIndexOf = (log: RecoveredGroup | undefined): number =>
  log?.entries.at(-1)?.index ?? log?.snapshot.index ?? 0;

export const recordsIn = (directory: string): Promise<readonly EnginePair[]> =>
  withCopy(join(directory, 'state'), async (copy) => {
    const engine = openEngine((await engineTypeOfDirectory(copy)) as EngineType, copy);
    await engine.open();
    const iterator = engine.iterate({ gte: Buffer.from([0]), lt: Buffer.from([255]) });
    const nextPairs = () =>
      new Promise<readonly EnginePair[]>((resolve, reject) =>
        iterator.next(1000, (error, pairs) => (error === undefined ? resolve(pairs) : reject(error))),
      );
    const records: EnginePair[] = [];
    try {
      for (let pairs = await nextPairs(); pairs.length > 0; pairs = await nextPairs()) records.push(...pairs);
    } finally {
      await new Promise<void>((resolve) => iterator.close(resolve));
      await engine.close();
    }
    return records;
  });

export const systemRecordIn = async (
  directory: string,
  shard: ShardId,
  kind: SystemKind,
): Promise<Buffer | undefined> => (await recordsIn(directory)).find(([key]) => key.equals(systemKey(shard, kind)))?.[1];

export const savedMapIn = async (directory: string): Promise<ClusterMap> =>
  JSON.parse(String(gunzipSync((await systemRecordIn(directory, systemShardId, SystemKind.ClusterMap)) as Buffer)));
