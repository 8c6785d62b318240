/** Chooses the keys that `kvctl up` secures the local cluster with. A secured cluster stays so, unless `--no-secure` is given. */
import { dirname, join } from 'node:path';
import { RingraftError } from '../../../../base/index.js';
import { loadConfig } from '../../../../protocol/config/index.js';
import { isSecuredDirectory, lastSecureDirectory } from '../../../local-cluster/index.js';
import { fileNames } from '../../../security/index.js';
import type { Context } from '../../frame/context.js';

export type SecurityRequest = {
  /** The directory of `--secure`, or false for `--no-secure`. */
  readonly secure: string | false | undefined;
  readonly config: string | undefined;
  /** The configuration file to use if it exists and no other is named. */
  readonly defaultConfig: string;
};

const directoryOfLogin = (path: string | undefined): string | undefined =>
  path !== undefined && isSecuredDirectory(dirname(path)) ? dirname(path) : undefined;

const conflictError = (problem: string): RingraftError =>
  new RingraftError('CONFLICT', `${problem}. To start the cluster without logins, add --no-secure`);

/** Throws CONFLICT if the options describe a cluster that the keys were not made for. */
function checkKeysApply({ args }: Context, directory: string, isOtherFile: boolean): void {
  if (!isSecuredDirectory(directory))
    throw conflictError(
      `the local cluster is secured, but its keys are no longer in ${directory}, and --secure names no others`,
    );
  const path = join(directory, fileNames.nodes);
  if (isOtherFile || (args.cluster !== undefined && args.cluster !== loadConfig(path).cluster))
    throw conflictError(
      `${isOtherFile ? '--config' : '--cluster'} cannot apply to the secured local cluster, whose settings are in ${path}`,
    );
}

/**
 * Returns undefined for a cluster without logins. `source` is the file that the cluster was created from, and undefined
 * for a new cluster.
 */
export function chooseSecureDirectory(
  context: Context,
  { secure, config, defaultConfig }: SecurityRequest,
  source: string | undefined,
): string | undefined {
  if (secure !== undefined) return secure || undefined;
  const namedDirectory = directoryOfLogin(config);
  if (namedDirectory !== undefined) return namedDirectory;
  const lastDirectory = lastSecureDirectory(context.stateDirectory);
  if (lastDirectory === undefined) return directoryOfLogin(config ?? source ?? defaultConfig);
  checkKeysApply(context, lastDirectory, config !== undefined && config !== source);
  if (config !== undefined || source === undefined)
    context.io.err.write(
      `note: the cluster stays secured, with the settings in ${join(lastDirectory, fileNames.nodes)}\n`,
    );
  return lastDirectory;
}
