/** Finds the state directory of the local cluster from a subdirectory of its project, as git finds a repository. */
import { existsSync, lstatSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const stateDirectoryName = '.ringraft';
export const defaultConfigName = 'cluster.config.json';

export type StateSearch = {
  /** The nearest state directory. If there is none, the path that it would have in the starting directory. */
  readonly directory: string;
  /** The last directory that was searched. */
  readonly lastSearched: string;
  /** A parent's state directory that was ignored because another user owns it. */
  readonly untrustedDirectory?: string;
};

/** Whether `kvctl init --secure` wrote this directory. */
export const isSecuredDirectory = (directory: string): boolean => existsSync(join(directory, 'security.json'));

/** A directory with a configuration or a repository of its own does not belong to the cluster of a parent. */
const isProjectRoot = (directory: string): boolean =>
  existsSync(join(directory, '.git')) ||
  (existsSync(join(directory, defaultConfigName)) && !isSecuredDirectory(directory));

/** A state file names servers to send data to, processes to signal and commands to run, so its owner matters. */
const isOwnedBy = (path: string, userId: number | undefined): boolean =>
  userId === undefined || (lstatSync(path).uid === userId && statSync(path).uid === userId);

/** `start` must be absolute. Its own state directory is used whichever user owns it. */
export function searchStateDirectory(start: string, userId = process.geteuid?.()): StateSearch {
  const defaultDirectory = join(start, stateDirectoryName);
  for (let current = start; ; current = dirname(current)) {
    const candidate = join(current, stateDirectoryName);
    if (existsSync(candidate)) {
      return current === start || isOwnedBy(candidate, userId)
        ? { directory: candidate, lastSearched: current }
        : { directory: defaultDirectory, lastSearched: current, untrustedDirectory: candidate };
    }
    if (dirname(current) === current || isProjectRoot(current))
      return { directory: defaultDirectory, lastSearched: current };
  }
}

/** Says where kvctl looked, for a message that reports no running cluster. */
export function searchLocationText({ directory, lastSearched, untrustedDirectory }: StateSearch): string {
  if (untrustedDirectory !== undefined)
    return `ignored ${untrustedDirectory}, which another user owns; --state-dir selects it anyway`;
  if (lastSearched === dirname(directory)) return `looked in ${directory}`;
  return `looked for ${stateDirectoryName} in ${dirname(directory)} and its parents up to ${lastSearched}`;
}
