/** The builds that the option `--build` can name. */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { packageRoot } from '../../../../src/base/index.js';
import { lastRelease, releasedBuild } from '../../../upgrade/releases.js';
import { usageError } from '../../benchmarks/shared/options.js';

export const kvdIn = (root: string): string => join(root, 'dist', 'bin', 'kvd.js');

/** `build` is `this`, the version of the last release, or the directory of a built checkout. */
export async function buildRootOf(build: string): Promise<string> {
  if (build === 'this') return packageRoot();
  if (build === lastRelease.version) return (await releasedBuild(lastRelease)).root;
  if (existsSync(kvdIn(build))) return resolve(build);
  throw usageError(`--build ${build}: ${kvdIn(build)} not found`);
}
