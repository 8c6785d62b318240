/** Locates the executables of a local cluster. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { packageRoot } from '../../base/index.js';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Searches PATH, and then the directories where packages install servers, which PATH may lack. */
export function programPath(name: string, env: Environment): string | undefined {
  const directories = [...(env.PATH ?? '').split(delimiter), '/usr/sbin', '/usr/local/bin', '/opt/homebrew/bin'];
  return directories.map((directory) => join(directory, name)).find((path) => existsSync(path));
}

/** RINGRAFT_KVD overrides the path of kvd, as NATS_SERVER does for nats-server. */
export const kvdPath = (): string => process.env.RINGRAFT_KVD ?? join(packageRoot(), 'dist', 'bin', 'kvd.js');
