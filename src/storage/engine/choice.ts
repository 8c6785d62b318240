/**
 * Chooses the storage engine for a directory: the configured one, else the one that wrote the directory, else the best
 * one that loads.
 */
import { readdir } from 'node:fs/promises';
import { detectEngineType, type EngineType, RingraftError } from '../../base/index.js';
import { rocksdbLoadFailure } from './rocks-binding.js';

/**
 * The engine that wrote a directory, or undefined if none has. Each engine would mistake the other's files for damaged
 * files of its own.
 */
export const writtenEngineType = async (path: string): Promise<EngineType | undefined> =>
  detectEngineType(await readdir(path).catch((): string[] => []));

export type EngineChoice = {
  readonly type: EngineType;
  /** Why RocksDB does not load, when classic-level was chosen as the fallback. */
  readonly rocksdbLoadError?: string | undefined;
};

/**
 * `configuredType` is the configured engine, if any. `paths` are the directories of one node's state, which all use the same
 * engine. Rejects with CONFIG when RocksDB is required and does not load.
 */
export async function chooseEngine(
  configuredType: EngineType | undefined,
  paths: readonly string[],
): Promise<EngineChoice> {
  const detectedTypes = await Promise.all(paths.map(writtenEngineType));
  const type = configuredType ?? detectedTypes.find((detectedType) => detectedType !== undefined);
  if (type === 'classic-level') return { type };
  const rocksdbLoadError = await rocksdbLoadFailure();
  if (rocksdbLoadError === undefined) return { type: 'rocksdb' };
  if (type === undefined) return { type: 'classic-level', rocksdbLoadError };
  const reason = configuredType === undefined ? `${paths[0]} was written by RocksDB` : 'engine.type is rocksdb';
  throw new RingraftError(
    'CONFIG',
    `${reason}, which cannot be loaded on this machine: ${rocksdbLoadError}. See "Requirements" in docs/deployment.md`,
  );
}
