/** The builds that the option `--build` can name. */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';
import { releasedBuild, releases } from '../../upgrade/releases.js';
import { MeasureUsageError } from '../runner/options.js';

export const kvdIn = (root: string): string => join(root, 'dist', 'bin', 'kvd.js');

/** `build` is `this`, `0.4`, or the directory of a built checkout. */
export async function buildRootOf(build: string): Promise<string> {
  if (build === 'this') return packageRoot();
  if (build === '0.4') return (await releasedBuild(releases[3])).root;
  if (existsSync(kvdIn(build))) return resolve(build);
  throw new MeasureUsageError(`--build ${build}: ${kvdIn(build)} not found`);
}
