/**
 * Builds a release from the history into `.build/release-COMMIT`, with the release's own scripts and locked dependencies.
 * The build has only what tests run. Type declarations would cost more than all the rest, so `surface/released` keeps them.
 *
 * Invariants:
 * 1. A build is made in a temporary directory and then renamed, so a directory of that name is complete.
 * 2. The lock only saves work. Two processes that build at the same time still get a correct result.
 * 3. A build does not depend on the version of Node that made it.
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { build as transpile } from 'esbuild';
import { packageRoot } from '../../src/base/index.js';
import { installPackages, run } from './release-packages.js';
import type { Release } from './releases.js';

const lockPollMs = 200;

/** The statement of the releases' `build-proto.mjs` that writes the types of the messages. */
const messageTypes = /^ *execFileSync\(.*'pbts'.*$/gm;
/** The statements of the releases' `bundle.mjs` that make the console, the S3 client and the bills of materials. */
const unusedBundles = /^(await bundlePages\(\);|await bundle\('s3',[\s\S]*?^\}\);|writeSboms\(\);)$/gm;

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
  const script = pathToFileURL(join(packageRoot(), 'scripts', 'build', 'hide-regex-symbols.mjs'));
  const { hideRegexSymbols }: { hideRegexSymbols(path: string): number } = await import(script.href);
  hideRegexSymbols(join(directory, prebuilds));
}

/** Release 0.2 loads the binding with RTLD_DEEPBIND on Node 22 and later, which aborts there. The repaired binding needs no flag. */
function disableDeepBind({ version }: Release, directory: string): void {
  if (version !== '0.2') return;
  const path = join(directory, 'src', 'engine', 'rocks-binding.ts');
  writeFileSync(path, readFileSync(path, 'utf8').replace('lastPlainNode = 20;', 'lastPlainNode = Infinity;'));
}

/** Every release has `isolatedModules`, so its files can be compiled one by one, without their types. */
async function compile(directory: string): Promise<void> {
  const names = readdirSync(join(directory, 'src'), { recursive: true, encoding: 'utf8' });
  await transpile({
    absWorkingDir: directory,
    entryPoints: names.filter((name) => /(?<!\.d)\.ts$/.test(name)).map((name) => join('src', name)),
    outbase: '.',
    outdir: 'dist',
    platform: 'node',
    target: 'es2022',
    logLevel: 'error',
  });
}

async function runScriptWithout(directory: string, name: string, statements: RegExp): Promise<void> {
  // Up to release 0.5, the scripts of the build lie directly in `scripts`.
  const scripts = join(directory, 'scripts', 'build');
  const script = join(existsSync(scripts) ? scripts : dirname(scripts), name);
  writeFileSync(script, readFileSync(script, 'utf8').replaceAll(statements, ''));
  await run(directory, process.execPath, [script]);
}

async function build(release: Release, directory: string): Promise<void> {
  const stagingDirectory = mkdtempSync(`${directory}-unfinished-`);
  try {
    await extract(release, stagingDirectory);
    await installPackages(stagingDirectory);
    disableDeepBind(release, stagingDirectory);
    await runScriptWithout(stagingDirectory, 'build-proto.mjs', messageTypes);
    await compile(stagingDirectory);
    await runScriptWithout(stagingDirectory, 'bundle.mjs', unusedBundles);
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
