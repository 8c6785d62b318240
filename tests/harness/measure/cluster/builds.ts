/** The builds that the option `--build` can name. */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../../../../src/base/index.js';
import { lastRelease, releasedBuild } from '../../../upgrade/releases.js';
import { MeasureUsageError } from '../runner/options.js';

export const kvdIn = (root: string): string => join(root, 'dist', 'bin', 'kvd.js');

/** Imports a folder of `src` from the build in `root`. */
export const importFrom = <Module>(root: string, folder: string): Promise<Module> =>
  import(pathToFileURL(join(root, 'dist', 'src', folder, 'index.js')).href);

/** `build` is `this`, the version of the last release, or the directory of a built checkout. */
export async function buildRootOf(build: string): Promise<string> {
  if (build === 'this') return packageRoot();
  if (build === lastRelease.version) return (await releasedBuild(lastRelease)).root;
  if (existsSync(kvdIn(build))) return resolve(build);
  throw new MeasureUsageError(`--build ${build}: ${kvdIn(build)} not found`);
}
