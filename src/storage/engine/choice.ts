/** Which engine keeps the state in a directory: the one that has written it, else the one asked for, else what this machine has. */
import { readdir } from 'node:fs/promises';
import { type EngineType, engineOfFiles, RingraftError } from '../../base/index.js';
import { rocksdbLoadFailure } from './rocks-binding.js';

/** Which engine has written a directory; undefined: none. Neither tells the other's files from damaged ones of its own. */
export const writtenBy = async (path: string): Promise<EngineType | undefined> =>
  engineOfFiles(await readdir(path).catch((): string[] => []));

export type EngineChoice = {
  readonly type: EngineType;
  /** Why it is not RocksDB, which it would be otherwise. */
  readonly lack?: string | undefined;
};

/**
 * `asked`: what the configuration says, if it does. `paths`: the directories of one state; all of them are of one engine. CONFIG when
 * it has to be RocksDB, and that does not load.
 */
export async function chooseEngine(asked: EngineType | undefined, paths: readonly string[]): Promise<EngineChoice> {
  const writers = await Promise.all(paths.map(writtenBy));
  const type = asked ?? writers.find((writer) => writer !== undefined);
  if (type === 'classic-level') return { type };
  const lack = await rocksdbLoadFailure();
  if (lack === undefined) return { type: 'rocksdb' };
  if (type === undefined) return { type: 'classic-level', lack };
  const why = asked === undefined ? `${paths[0]} was written by RocksDB` : 'engine.type is rocksdb';
  throw new RingraftError('CONFIG', `${why}, which does not load here: ${lack}`);
}
