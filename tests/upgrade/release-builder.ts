/**
 * Builds a release from the history into `.build/release-COMMIT`, with the release's own compiler, scripts and locked dependencies.
 *
 * Invariants:
 * 1. A build is made in a temporary directory and then renamed, so a directory of that name is complete.
 * 2. The lock only saves work. Two processes that build at the same time still get a correct result.
 * 3. A build does not depend on the version of Node that made it.
 */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../../src/base/index.js';
import { installPackages, run } from './release-packages.js';
import type { Release } from './releases.js';

const lockPollMs = 200;

const compiler = join('node_modules', 'typescript', 'bin', 'tsc');
/** Types were checked before the release; the compiler writes the same code without the check. */
const compile = (project: string) => [compiler, '-p', project, '--noCheck', '--sourceMap', 'false'];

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
  '0.4': stepsWithLibrary,
};

/** Where the releases whose RocksDB needs a repair load its native code from. */
const rocksdbPrebuilds: Partial<Record<Release['version'], string>> = {
  '0.1': join('node_modules', 'rocksdb', 'prebuilds'),
  '0.2': join('dist', 'rocksdb', 'prebuilds'),
};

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

/** Releases 0.1 and 0.2 cannot load RocksDB on every line of Node. Today's repair changes only the symbol table of the binding. */
async function repairRocksdb({ version }: Release, directory: string): Promise<void> {
  const prebuilds = rocksdbPrebuilds[version];
  if (prebuilds === undefined) return;
  const script = pathToFileURL(join(packageRoot(), 'scripts', 'hide-regex-symbols.mjs'));
  const { hideRegexSymbols }: { hideRegexSymbols(path: string): number } = await import(script.href);
  hideRegexSymbols(join(directory, prebuilds));
}

/** Release 0.2 loads the binding with RTLD_DEEPBIND on Node 22 and later, which aborts there. The repaired binding needs no flag. */
function disableDeepBind({ version }: Release, directory: string): void {
  if (version !== '0.2') return;
  const path = join(directory, 'src', 'engine', 'rocks-binding.ts');
  writeFileSync(path, readFileSync(path, 'utf8').replace('lastPlainNode = 20;', 'lastPlainNode = Infinity;'));
}

async function build(release: Release, directory: string): Promise<void> {
  const stagingDirectory = mkdtempSync(`${directory}-unfinished-`);
  try {
    await extract(release, stagingDirectory);
    await installPackages(stagingDirectory);
    disableDeepBind(release, stagingDirectory);
    for (const step of buildSteps[release.version]) await run(stagingDirectory, process.execPath, step);
    await repairRocksdb(release, stagingDirectory);
    renameSync(stagingDirectory, directory);
  } catch (error) {
    if (!existsSync(directory)) throw error;
  } finally {
    rmSync(stagingDirectory, { recursive: true, force: true });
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
  const buildsDirectory = join(packageRoot(), '.build');
  const directory = join(buildsDirectory, `release-${release.commit.slice(0, 7)}`);
  const lockPath = `${directory}.lock`;
  mkdirSync(buildsDirectory, { recursive: true });
  while (!existsSync(directory)) {
    if (!tryLock(lockPath)) {
      await sleep(lockPollMs);
      continue;
    }
    try {
      if (!existsSync(directory)) await build(release, directory);
    } finally {
      rmSync(lockPath, { force: true });
    }
  }
  return directory;
}
