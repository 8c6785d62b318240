/**
 * Chooses the storage engine for a directory: the configured one, else the one that wrote the directory, else the best
 * one that loads. Also creates its adapter.
 */
import { readdir } from 'node:fs/promises';
import { assertNever, detectEngineType, type EngineType, RingraftError } from '../../base/index.js';
import { classicEngine } from './classic-engine.js';
import type { Engine, EngineMemory } from './engine.js';
import { rocksdbLoadFailure } from './rocks-binding.js';
import { rocksEngine } from './rocks-engine.js';

/**
 * The engine that wrote a directory, or undefined if none has. Each engine would mistake the other's files for damaged
 * files of its own.
 */
export const engineTypeOfDirectory = async (path: string): Promise<EngineType | undefined> =>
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
  const detectedTypes = await Promise.all(paths.map(engineTypeOfDirectory));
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

/** Creates the adapter for an engine type. The caller opens it. */
export function openEngine(type: EngineType, path: string, memory?: EngineMemory): Engine {
  switch (type) {
    case 'rocksdb':
      return rocksEngine(path, memory);
    case 'classic-level':
      return classicEngine(path, memory);
    default:
      return assertNever(type, 'engine type');
  }
}
