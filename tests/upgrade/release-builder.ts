/**
 * Builds a release from the history into `.build/release-COMMIT`, with the release's own compiler, scripts and locked dependencies.
 *
 * Invariants:
 * 1. A build is made in a temporary directory and then renamed, so a directory of that name is complete.
 * 2. The lock only saves work. Two processes that build at the same time still get a correct result.
 * 3. A build does not depend on the version of Node that made it.
 */
import { execFile } from 'node:child_process';
import {
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { messageOf, packageRoot } from '../../src/base/index.js';
import type { Release } from './releases.js';

const maxOutputBytes = 64 << 20;
const lockPollMs = 200;

const compiler = join('node_modules', 'typescript', 'bin', 'tsc');
/** Types were checked before the release; the compiler writes the same code without the check. */
const compile = (project: string) => [compiler, '-p', project, '--noCheck'];

const stepsWithLibrary = [
  ['scripts/build-proto.mjs'],
  compile('tsconfig.json'),
  compile('tsconfig.pages.json'),
  ['scripts/bundle.mjs'],
  compile('tsconfig.types.json'),
  ['scripts/declarations.mjs'],
];

/** The steps of each release's `scripts/bootstrap.mjs`, as arguments of Node. */
const buildSteps: Record<Release['version'], readonly (readonly string[])[]> = {
  '0.1': [['scripts/build-proto.mjs'], compile('tsconfig.json'), ['scripts/bundle.mjs']],
  '0.2': stepsWithLibrary,
  '0.3': stepsWithLibrary,
};

/** Where each release loads RocksDB's native code from. */
const rocksdbPrebuilds: Record<Release['version'], string> = {
  '0.1': join('node_modules', 'rocksdb', 'prebuilds'),
  '0.2': join('dist', 'rocksdb', 'prebuilds'),
  '0.3': join('dist', 'rocksdb', 'prebuilds'),
};

async function run(directory: string, command: string, args: readonly string[]): Promise<void> {
  try {
    await promisify(execFile)(command, args, { cwd: directory, maxBuffer: maxOutputBytes });
  } catch (error) {
    throw new Error(`${messageOf(error)}\n${(error as { stdout?: string }).stdout ?? ''}`, { cause: error });
  }
}

/** The sources without the release's tests, which take longer to compile than the product. */
async function extract({ version, commit }: Release, directory: string): Promise<void> {
  const root = packageRoot();
  await run(root, 'git', ['cat-file', '-e', `${commit}^{commit}`]).catch((cause: unknown) => {
    const advice = 'run `git fetch --unshallow`, or clone without --depth';
    throw new Error(`release ${version} is built from commit ${commit}, which this checkout lacks: ${advice}`, {
      cause,
    });
  });
  const archive = join(directory, 'sources.tar');
  await run(root, 'git', ['archive', '--format=tar', '-o', archive, commit, '--', '.', ':!tests']);
  await run(directory, 'tar', ['-xf', archive]);
  rmSync(archive);
}

/** The path, version and checksum of every package in a lock file. */
function lockedPackages(root: string): string {
  type Lock = { readonly packages: Record<string, { readonly version?: string; readonly integrity?: string }> };
  const { packages }: Lock = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  const installed = Object.entries(packages).filter(([path]) => path !== '');
  return installed.map(([path, { version, integrity }]) => `${path} ${version} ${integrity}`).join('\n');
}

/** Hard links keep the files when this checkout later installs other versions. */
function linkTree(source: string, target: string): void {
  mkdirSync(target);
  for (const entry of readdirSync(source, { withFileTypes: true })) {
    if (entry.name === '.cache') continue;
    const link = entry.isDirectory() ? linkTree : linkSync;
    link(join(source, entry.name), join(target, entry.name));
  }
}

async function install(directory: string): Promise<void> {
  const root = packageRoot();
  if (lockedPackages(directory) === lockedPackages(root)) {
    try {
      linkTree(join(root, 'node_modules'), join(directory, 'node_modules'));
      return;
    } catch {
      // The file system has no hard links, or node_modules is a mount of its own. npm removes what was linked.
    }
  }
  // Native code comes prebuilt. RocksDB's install script would compile it on Node 22 and later.
  await run(directory, 'npm', ['ci', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund']);
}

/** The releases cannot load RocksDB on every line of Node. Today's repair changes only the symbol table of the binding. */
async function repairRocksdb({ version }: Release, directory: string): Promise<void> {
  const script = pathToFileURL(join(packageRoot(), 'scripts', 'hide-regex-symbols.mjs'));
  const { hideRegexSymbols }: { hideRegexSymbols(path: string): number } = await import(script.href);
  hideRegexSymbols(join(directory, rocksdbPrebuilds[version]));
}

/** Release 0.2 loads the binding with RTLD_DEEPBIND on Node 22 and later, which aborts there. The repaired binding needs no flag. */
function loadRocksdbPlainly({ version }: Release, directory: string): void {
  if (version !== '0.2') return;
  const path = join(directory, 'src', 'engine', 'rocks-binding.ts');
  writeFileSync(path, readFileSync(path, 'utf8').replace('lastPlainNode = 20;', 'lastPlainNode = Infinity;'));
}

async function build(release: Release, directory: string): Promise<void> {
  const unfinished = mkdtempSync(`${directory}-unfinished-`);
  try {
    await extract(release, unfinished);
    await install(unfinished);
    loadRocksdbPlainly(release, unfinished);
    for (const step of buildSteps[release.version]) await run(unfinished, process.execPath, step);
    await repairRocksdb(release, unfinished);
    renameSync(unfinished, directory);
  } catch (error) {
    if (!existsSync(directory)) throw error;
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
}

/** Takes the lock if it is free. Removes the lock of a process that has ended, for the next attempt. */
function tryLock(path: string): boolean {
  try {
    writeFileSync(path, String(process.pid), { flag: 'wx' });
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
  try {
    process.kill(Number.parseInt(readFileSync(path, 'utf8'), 10), 0);
  } catch {
    rmSync(path, { force: true });
  }
  return false;
}

/** Returns the root directory of the build. */
export async function buildRelease(release: Release): Promise<string> {
  const builds = join(packageRoot(), '.build');
  const directory = join(builds, `release-${release.commit.slice(0, 7)}`);
  const lock = `${directory}.lock`;
  mkdirSync(builds, { recursive: true });
  while (!existsSync(directory)) {
    if (!tryLock(lock)) {
      await sleep(lockPollMs);
      continue;
    }
    try {
      if (!existsSync(directory)) await build(release, directory);
    } finally {
      rmSync(lock, { force: true });
    }
  }
  return directory;
}
