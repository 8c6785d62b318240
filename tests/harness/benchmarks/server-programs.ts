/**
 * Finds the server programs to compare: the installed ones, or Debian's current ones if those are outdated. An old
 * version of a competitor would flatter Ringraft.
 */
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { messageOf } from '../../../src/base/index.js';
import { programPath } from '../../../src/tools/local-cluster/index.js';
import { unpackedPackages } from './debian-packages.js';

export type ServerProgram = { readonly path: string; readonly version: string };

type Known = {
  /** The environment variable that overrides the program's path. */
  readonly variable?: string;
  readonly debianPackage: string;
  readonly place: string;
  /** The oldest installed version that counts as current. */
  readonly currentSince: string;
};

const known = {
  etcd: { debianPackage: 'etcd-server', place: 'usr/bin/etcd', currentSince: '3.5.0' },
  'nats-server': {
    variable: 'NATS_SERVER',
    debianPackage: 'nats-server',
    place: 'usr/sbin/nats-server',
    currentSince: '2.10.23',
  },
} as const satisfies Record<string, Known>;

export type ServerName = keyof typeof known;
export type ServerPrograms = Readonly<Partial<Record<ServerName, ServerProgram>>>;

export const debianPackageOf = (name: ServerName): string => known[name].debianPackage;

const numbersOf = (version: string): readonly number[] => version.split(/[.-]/).slice(0, 3).map(Number);

/** Whether `version` is at least `since`, comparing the first three numbers. */
export function isSince(version: string, since: string): boolean {
  const [own, other] = [numbersOf(version), numbersOf(since)];
  const at = own.findIndex((number, place) => number !== other[place]);
  return at < 0 || (own[at] ?? 0) > (other[at] ?? 0);
}

/** Returns undefined if the program does not run on this machine. */
function programAt(path: string): ServerProgram | undefined {
  const { stdout, status } = spawnSync(path, ['--version'], { encoding: 'utf8', stdio: 'pipe' });
  const version = /v?(\d+\.\d+\.\d+\S*)/.exec(stdout ?? '')?.[1];
  return status === 0 && version !== undefined ? { path, version } : undefined;
}

/** Finds the program through its environment variable, or else in the usual directories. */
function installed(name: ServerName): { readonly program: ServerProgram | undefined; readonly isChosen: boolean } {
  const { variable }: Known = known[name];
  const chosen = variable === undefined ? undefined : process.env[variable];
  const path = chosen ?? programPath(name, process.env);
  return { program: path === undefined ? undefined : programAt(path), isChosen: chosen !== undefined };
}

/** Downloads only if `download` is set. If a download fails, the installed version is used, and the results name it. */
export function serverPrograms(
  names: readonly ServerName[],
  download: boolean,
  say: (text: string) => void,
): ServerPrograms {
  const found = new Map(names.map((name) => [name, installed(name)]));
  const outdated = names.filter((name) => {
    const { program, isChosen } = found.get(name) as ReturnType<typeof installed>;
    return !isChosen && (program === undefined || !isSince(program.version, known[name].currentSince));
  });
  const programs = new Map(names.map((name) => [name, found.get(name)?.program]));
  if (download && outdated.length > 0) {
    try {
      const directories = unpackedPackages(outdated.map(debianPackageOf), say);
      for (const [at, name] of outdated.entries()) {
        const current = programAt(join(directories[at] as string, known[name].place));
        if (current !== undefined) programs.set(name, current);
      }
    } catch (error) {
      say(`no current ${outdated.join(' and ')}, so what is installed is compared: ${messageOf(error)}`);
    }
  }
  return Object.fromEntries([...programs].filter(([, program]) => program !== undefined));
}
