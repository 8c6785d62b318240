/**
 * Finds the server programs to compare: the installed ones, or Debian's current ones if those are outdated. An old
 * version of a competitor would flatter Ringraft.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { messageOf } from '../../../src/base/index.js';
import { programPath } from '../../../src/tools/local-cluster/index.js';
import { fetchPackages } from './debian-packages.js';

export type ServerProgram = { readonly path: string; readonly version: string };

type ServerSpec = {
  /** The environment variable that overrides the program's path. */
  readonly envVariable?: string;
  readonly debianPackage: string;
  readonly packagePath: string;
  /** The oldest installed version that counts as current. */
  readonly minCurrentVersion: string;
};

const serverSpecs = {
  etcd: { debianPackage: 'etcd-server', packagePath: 'usr/bin/etcd', minCurrentVersion: '3.5.0' },
  'nats-server': {
    envVariable: 'NATS_SERVER',
    debianPackage: 'nats-server',
    packagePath: 'usr/sbin/nats-server',
    minCurrentVersion: '2.10.23',
  },
} as const satisfies Record<string, ServerSpec>;

export type ServerName = keyof typeof serverSpecs;
export type ServerPrograms = Readonly<Partial<Record<ServerName, ServerProgram>>>;

export const debianPackageOf = (name: ServerName): string => serverSpecs[name].debianPackage;

const parseVersion = (version: string): readonly number[] => version.split(/[.-]/).slice(0, 3).map(Number);

/** Whether `version` is at least `minVersion`, comparing the first three numbers. */
export function isAtLeastVersion(version: string, minVersion: string): boolean {
  const [actual, minimum] = [parseVersion(version), parseVersion(minVersion)];
  const index = actual.findIndex((number, position) => number !== minimum[position]);
  return index < 0 || (actual[index] ?? 0) > (minimum[index] ?? 0);
}

/** Returns undefined if the program does not run on this machine. */
function probeProgram(path: string): ServerProgram | undefined {
  const { stdout, status } = spawnSync(path, ['--version'], { encoding: 'utf8', stdio: 'pipe' });
  const version = /v?(\d+\.\d+\.\d+\S*)/.exec(stdout ?? '')?.[1];
  return status === 0 && version !== undefined ? { path, version } : undefined;
}

/** Finds the program through its environment variable, or else in the usual directories. */
function findInstalled(name: ServerName): {
  readonly program: ServerProgram | undefined;
  readonly isOverridden: boolean;
} {
  const { envVariable }: ServerSpec = serverSpecs[name];
  const overridePath = envVariable === undefined ? undefined : process.env[envVariable];
  const path = overridePath ?? programPath(name, process.env);
  return { program: path === undefined ? undefined : probeProgram(path), isOverridden: overridePath !== undefined };
}

/** Downloads only if `mayDownload` is set. If a download fails, the installed version is used, and the results name it. */
export function findServerPrograms(
  names: readonly ServerName[],
  mayDownload: boolean,
  log: (text: string) => void,
): ServerPrograms {
  const installedByName = new Map(names.map((name) => [name, findInstalled(name)]));
  const outdatedNames = names.filter((name) => {
    const { program, isOverridden } = installedByName.get(name) as ReturnType<typeof findInstalled>;
    return (
      !isOverridden &&
      (program === undefined || !isAtLeastVersion(program.version, serverSpecs[name].minCurrentVersion))
    );
  });
  const programs = new Map(names.map((name) => [name, installedByName.get(name)?.program]));
  if (mayDownload && outdatedNames.length > 0) {
    try {
      const directories = fetchPackages(outdatedNames.map(debianPackageOf), log);
      for (const [index, name] of outdatedNames.entries()) {
        const currentProgram = probeProgram(join(directories[index] as string, serverSpecs[name].packagePath));
        if (currentProgram !== undefined) programs.set(name, currentProgram);
      }
    } catch (error) {
      log(`no current ${outdatedNames.join(' and ')}, so what is installed is compared: ${messageOf(error)}`);
    }
  }
  return Object.fromEntries([...programs].filter(([, program]) => program !== undefined));
}
