/** The build that `--before` names: its version and its clients. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { modulePathIn } from '../shared/build-clients.js';
import { usageError } from '../shared/options.js';

export type OtherBuild = {
  /** The path of its kvd. */
  readonly kvd: string;
  /** What its `kvd --version` prints. */
  readonly version: string;
};

/** Asks a kvd for its version. Throws BAD_REQUEST if the file is missing or does not print one. */
export function inspectOtherBuild(kvd: string): OtherBuild {
  if (!existsSync(kvd)) throw usageError(`--before: there is no ${kvd}`);
  const { stdout, stderr, status, signal } = spawnSync(process.execPath, [kvd, '--version'], { encoding: 'utf8' });
  const version = /^\d+\.\d+\.\d+\S*$/.exec(stdout.trim())?.[0];
  if (version !== undefined) return { kvd, version };
  const exitReason = signal ?? `exit code ${status}`;
  throw usageError(`--before: ${kvd} --version prints no version (${exitReason})\n${stderr}`.trim());
}

/** The checkout that has the build's compiled clients. Undefined for a package, which has only the bundles. */
export function checkoutOf({ kvd }: OtherBuild): string | undefined {
  const root = join(dirname(kvd), '..', '..');
  return existsSync(modulePathIn(root, 'client/sdk')) ? root : undefined;
}
