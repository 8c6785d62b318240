/** The paths of a local cluster's files, which are all in one directory. */
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { keepOutOfGit } from '../../base/index.js';

const gitIgnoreEntries = [
  '/data/',
  '/logs/',
  '/brokers/',
  '/faults/',
  '/broker.conf',
  '/cluster.json',
  '/cluster.config.json',
  '/founded.json',
  '/membership.json',
  '/address.json',
];

/** Creates the state directory if necessary, and keeps its content out of git. */
export const prepareStateDirectory = (directory: string): void => keepOutOfGit(directory, gitIgnoreEntries);

/** The state directory itself may be the user's own, so only the entries with data or passwords are private. */
export function makePrivateDirectory(path: string): void {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o700);
}

export function writePrivateFile(path: string, text: string): void {
  if (existsSync(path)) chmodSync(path, 0o600);
  writeFileSync(path, text, { mode: 0o600 });
}

/**
 * The effective configuration that the nodes run with. It remains after they stop, and shows that there is a cluster to
 * restart.
 */
export const effectiveConfigPathOf = (directory: string): string => join(directory, 'cluster.config.json');

export const logPathOf = (stateDirectory: string, name: string): string => join(stateDirectory, 'logs', `${name}.log`);

export const dataPathOf = (stateDirectory: string, id: string): string => join(stateDirectory, 'data', id);

export const logTail = (path: string): string =>
  existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n').slice(-5).join('\n') : '';

/** The file that lists the faults that a node has to simulate. */
export const faultFileOf = (stateDirectory: string, id: string): string => join(stateDirectory, 'faults', `${id}.json`);
