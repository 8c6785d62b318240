/**
 * Adds value files (key-value separation) to the node's engines. The files are inside the LSM tree's directory, so they
 * are renamed with it.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isServedLevel, type Runtime } from '../../../base/index.js';
import type { DiskSpaceMonitor } from '../../../node/multiraft/index.js';
import type { Engine } from '../../../storage/engine/index.js';
import { valueRules } from '../../../storage/state-machine/index.js';
import { defaultValueLimits, ValueSeparatingEngine } from '../../../storage/value-files/index.js';
import type { Disk } from '../../../storage/wal/index.js';

export type ValueFilesDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly disk: Disk;
  readonly diskSpace: DiskSpaceMonitor;
  readonly directoryLevel: { readonly current: number };
};

/** The process's `ulimit -n`, which Node.js has raised to the hard limit. Undefined except on Linux. */
async function descriptorLimit(): Promise<number | undefined> {
  const limits = await readFile('/proc/self/limits', 'latin1').catch(() => '');
  const [, limit] = /^Max open files +(\d+)/m.exec(limits) ?? [];
  return limit === undefined ? undefined : Number(limit);
}

export async function withValueFiles(
  { clock, logger, disk, diskSpace, directoryLevel }: ValueFilesDeps,
  treeAt: (path: string) => Engine,
): Promise<(path: string) => Engine> {
  const maxDescriptors = await descriptorLimit();
  return (path) =>
    new ValueSeparatingEngine({
      tree: treeAt(path),
      directory: join(path, 'values'),
      clock,
      logger,
      disk,
      maxDescriptors,
      rules: valueRules,
      limits: defaultValueLimits,
      // Before the upgrade barrier, the directory must keep its format.
      maySeparate: () => isServedLevel(directoryLevel.current),
      hasSpaceFor: (bytes) => diskSpace.hasSpaceToCopy(bytes),
      isLowOnSpace: () => diskSpace.state !== 'roomy',
      isFull: () => diskSpace.isFull,
      lender: diskSpace,
    });
}
