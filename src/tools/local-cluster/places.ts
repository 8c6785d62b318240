/** Where a local cluster keeps what: all of it in one directory. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The configuration that the nodes run with. It stays when they are stopped: there is a cluster that can be started again. */
export const effectiveConfigOf = (directory: string): string => join(directory, 'cluster.config.json');

export const logPathOf = (stateDirectory: string, name: string): string => join(stateDirectory, 'logs', `${name}.log`);

export const dataPathOf = (stateDirectory: string, id: string): string => join(stateDirectory, 'data', id);

export const logTail = (path: string): string =>
  existsSync(path) ? readFileSync(path, 'utf8').trimEnd().split('\n').slice(-5).join('\n') : '';

/** Where a node is told of faults to be made inside of it. */
export const faultFileOf = (stateDirectory: string, id: string): string => join(stateDirectory, 'faults', `${id}.json`);
