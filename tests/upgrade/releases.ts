/**
 * The releases of Ringraft, and builds of them from this repository's history. Today's build must open the data of
 * all of them, and work with the programs and nodes of the last one.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { newestFeatureLevel, packageRoot } from '../../src/base/index.js';
import { buildRelease } from './release-builder.js';

export type Release = {
  readonly version: '0.1' | '0.2' | '0.3' | '0.4' | '0.5' | '0.6';
  readonly commit: string;
  /** The highest feature level that its nodes support. */
  readonly level: number;
};

/** Oldest first. */
export const releases = [
  { version: '0.1', commit: 'be9c2279fbbaeb091d9ee23a56ed43b6518f602b', level: 1 },
  { version: '0.2', commit: '2ebdb25a4f0278761d0e71d1f09462b9882a4856', level: 14 },
  { version: '0.3', commit: '3ce372737c6cd8be8ad296daab79b616cbc637cb', level: 15 },
  { version: '0.4', commit: '444c5e0a39a914ffc2e9ef647ed241c4ee601dae', level: 16 },
  { version: '0.5', commit: '661b94250cff785b39f6b4831e4c0ba2cca4b389', level: 17 },
  { version: '0.6', commit: '1aea0462695a6f0ea136d4a205675e0a49ba3de5', level: 18 },
] as const satisfies readonly Release[];

/** The only release whose clients, kvctl and nodes work with this build. The others are built only to write data. */
export const lastRelease = releases.at(-1) as Release;

export const releaseOf = (version: Release['version']): Release =>
  releases.find((release) => release.version === version) as Release;

/** Whether the release or build is that version or a later one. */
export const isAtLeast = ({ level }: Pick<Release, 'level'>, version: Release['version']): boolean =>
  level >= releaseOf(version).level;

/** The settings under which every node leads some shards, whatever the load. Before release 0.4 they always did. */
export const spreadLeaders = (release: Pick<Release, 'level'>): { readonly management?: object } =>
  isAtLeast(release, '0.4') ? { management: { leaders: 'spread' } } : {};

/** A whole build of Ringraft. */
export type Build = {
  readonly name: Release['version'] | 'present';
  /** The highest feature level that its nodes support. */
  readonly level: number;
  /** The directory that holds its package.json, `src`, `docs` and `dist`. */
  readonly root: string;
  readonly kvd: string;
  readonly kvctl: string;
};

/** Releases 0.1 and 0.2 have these modules directly in `src`. */
const presentFolders = {
  api: 'client/api',
  base: 'base',
  cli: 'tools/cli',
  client: 'client/direct',
  config: 'protocol/config',
  connection: 'client/connection',
  proto: 'protocol/proto',
  transport: 'protocol/transport',
  wire: 'protocol/wire',
};

export type ModuleName = keyof typeof presentFolders;

/** Imports a compiled file of one of the build's modules. */
export function importModule({ name, root }: Pick<Build, 'name' | 'root'>, module: ModuleName, file = 'index.js') {
  const folder = name === '0.1' || name === '0.2' ? module : presentFolders[module];
  return import(pathToFileURL(join(root, 'dist', 'src', folder, file)).href);
}

function buildIn(root: string, name: Build['name'], level: number): Build {
  const bin = join(root, 'dist', 'bin');
  return { name, level, root, kvd: join(bin, 'kvd.js'), kvctl: join(bin, 'kvctl.js') };
}

/** The first call builds the release into `.build`. Several processes may call it at once. */
export const releasedBuild = async (release: Release): Promise<Build> =>
  buildIn(await buildRelease(release), release.version, release.level);

/** `RINGRAFT_KVD` names another kvd, as in all tests: a build that is broken on purpose must fail. */
export async function presentBuild(): Promise<Build> {
  const build = buildIn(packageRoot(), 'present', newestFeatureLevel);
  return { ...build, kvd: process.env.RINGRAFT_KVD ?? build.kvd };
}
