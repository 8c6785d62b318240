/** Where the programs are that a local cluster is made of. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { packageRoot } from '../../base/index.js';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Where a program is: also where packages put servers, which not everybody's PATH has. */
export function programPath(name: string, env: Environment): string | undefined {
  const places = [...(env.PATH ?? '').split(delimiter), '/usr/sbin', '/usr/local/bin', '/opt/homebrew/bin'];
  return places.map((place) => join(place, name)).find((path) => existsSync(path));
}

/** RINGRAFT_KVD names another kvd, as NATS_SERVER names another nats-server. */
export const kvdPath = (): string => process.env.RINGRAFT_KVD ?? join(packageRoot(), 'dist', 'bin', 'kvd.js');
