#!/usr/bin/env node
// Sets up what a fresh machine lacks: dependencies, the build, and nats-server where asked. Plain Node, since it runs
// before anything is installed. Quick when there is nothing to do.
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const lockWaitMs = 10 * 60_000;

/** Well below five seconds, because hashing the sources blocks the timer for a while. */
const maxSilenceMs = 2000;

/** The last line printed, and when. */
let current = { text: 'Checking the set-up ...', sinceMs: Date.now() };
let heartbeat;

function say(text) {
  process.stderr.write(`${text}\n`);
  current = { text, sinceMs: Date.now() };
  heartbeat?.refresh();
}

const repeatCurrent = () =>
  process.stderr.write(`${current.text} (${Math.round((Date.now() - current.sinceMs) / 1000)} s)\n`);

function fail(text) {
  say(text);
  process.exit(1);
}

/** Runs a command; shows what it printed only when it fails. */
async function runQuietly(what, command, args) {
  say(`${what} ...`);
  const child = spawn(command, args, { cwd: root, stdio: ['ignore', 'pipe', 'pipe'] });
  const output = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(chunk));
  const failure = await new Promise((done) => {
    child.on('error', (error) => done(error.message));
    child.on('close', (code, signal) => done(code === 0 ? undefined : (signal ?? `exit code ${code}`)));
  });
  if (failure === undefined) return;
  process.stderr.write(Buffer.concat(output));
  fail(`${what} failed (${failure})`);
}

function checkNode() {
  const minVersion = readJson('package.json').engines.node.replace('>=', '');
  if (process.versions.node.localeCompare(minVersion, 'en', { numeric: true }) < 0)
    fail(`Ringraft needs Node ${minVersion} or newer; this is ${process.versions.node}.`);
}

/** One set-up at a time; a lock left by a dead process is taken over. */
async function withLock(work) {
  const lock = join(root, '.bootstrap-lock');
  const owner = join(lock, 'pid');
  const isAlive = (pid) => {
    try {
      process.kill(pid, 0);
      return true;
    } catch (error) {
      // The process belongs to another user.
      return error.code === 'EPERM';
    }
  };
  const release = () => {
    try {
      rmSync(lock, { recursive: true, force: true });
    } catch {
      // Nothing more can be done about it; the next set-up takes it over.
    }
  };
  const deadline = Date.now() + lockWaitMs;
  const waiting = { text: 'Waiting for another set-up of this checkout ...', sinceMs: Date.now() };
  for (;;) {
    try {
      mkdirSync(lock);
      break;
    } catch (error) {
      if (error.code !== 'EEXIST') throw error;
      const pid = Number(readStamp(owner));
      if (pid > 0 && !isAlive(pid)) rmSync(lock, { recursive: true, force: true });
      else if (Date.now() > deadline) fail(`Another set-up holds ${lock}; remove it if none is running.`);
      else {
        current = waiting;
        await sleep(200);
      }
    }
  }
  process.once('exit', release);
  writeFileSync(owner, String(process.pid));
  await work();
  process.removeListener('exit', release);
  release();
}

const hashOf = (value) => createHash('sha256').update(JSON.stringify(value)).digest('hex');

function readStamp(path) {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (error.code === 'ENOENT') return '';
    throw error;
  }
}

/** How npm is started: the one that runs this, where one does. */
export function npmCommand() {
  const npm = process.env.npm_execpath;
  return npm?.endsWith('.js') ? [process.execPath, [npm]] : ['npm', []];
}

const readJson = (name) => JSON.parse(readFileSync(join(root, name), 'utf8'));

function declaredDependencies() {
  const { dependencies, devDependencies } = readJson('package.json');
  return { ...dependencies, ...devDependencies };
}

/** `npm prune` and `npm install` remove the development dependencies under `NODE_ENV=production`, but leave the stamp. */
const hasDependencies = () =>
  Object.keys(declaredDependencies()).every((name) => existsSync(join(root, 'node_modules', name, 'package.json')));

const dependenciesStamp = join(root, 'node_modules', '.ringraft-stamp');

// The lock file's entry '' describes this package itself.
const dependenciesHash = () =>
  hashOf([declaredDependencies(), { ...readJson('package-lock.json').packages, '': null }]);

// Each step of the set-up resolves with the work that it has to do, or with undefined if its result is up to date.

function dependencies() {
  const hash = dependenciesHash();
  if (readStamp(dependenciesStamp) === hash && hasDependencies()) return undefined;
  return async () => {
    const [command, args] = npmCommand();
    // These flags override NODE_ENV and npm's `omit`. The compilers' native code comes as optional dependencies.
    const everything = ['--include=dev', '--include=optional', '--include=peer'];
    // Native code comes built. RocksDB's script would compile it for a quarter of an hour with newer versions of Node.
    const quietly = ['--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];
    await runQuietly('Installing dependencies', command, [...args, 'ci', ...everything, ...quietly]);
    writeFileSync(dependenciesStamp, hash);
  };
}

/** The paths are relative to the checkout. */
function* filesIn(directory, pattern) {
  for (const entry of readdirSync(join(root, directory), { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) yield* filesIn(path, pattern);
    else if (pattern.test(entry.name)) yield path;
  }
}

/** Maps each path to a hash of the file's content. Unlike its time, that survives a copy into an image. */
function versionsOf(paths) {
  const versionOf = (path) =>
    createHash('sha256')
      .update(readFileSync(join(root, path)))
      .digest('base64');
  return Object.fromEntries([...paths].sort().map((path) => [path, versionOf(path)]));
}

/** Hashes these files, and those on which every step of the build depends. */
const hashOfInputs = (...paths) =>
  hashOf(versionsOf([...paths, 'scripts/bootstrap.mjs', 'tsconfig.json', 'package-lock.json']));

const buildScripts = (pattern) => filesIn('scripts/build', pattern);
const runNode = (what, ...args) => runQuietly(what, process.execPath, args);
const remove = (path) => rmSync(join(root, path), { recursive: true, force: true });

/** A step whose stamp holds the hash of its inputs. An interrupted step leaves no stamp. */
function stamped(stamp, hash, work) {
  if (readStamp(join(root, stamp)) === hash) return undefined;
  return async () => {
    remove(stamp);
    await work();
    mkdirSync(dirname(join(root, stamp)), { recursive: true });
    writeFileSync(join(root, stamp), hash);
  };
}

/** The stamp is in `dist`, because the build of an earlier release overwrites the messages, and empties only that. */
function messages() {
  const hash = hashOfInputs(...filesIn('src/protocol/proto', /\.proto$/), ...buildScripts(/proto|^generate-/));
  return stamped('dist/.messages', hash, () => runNode('Generating messages', 'scripts/build/build-proto.mjs'));
}

function nativeBuilds() {
  const hash = hashOfInputs(...buildScripts(/^(native-builds|hide-regex-symbols)\./));
  return stamped('dist/.native', hash, () => runNode('Copying native code', 'scripts/build/native-builds.mjs'));
}

/** Compiles each file of `src` or `tests` by itself, and only if it has changed. `npm run lint` checks the types. */
function compiled(tree) {
  const stamp = join(root, 'dist', tree, '.compiled');
  const toolchain = hashOfInputs();
  const files = versionsOf(filesIn(tree, /(?<!\.d)\.tsx?$|^messages\.js$/));
  const current = JSON.stringify({ toolchain, files });
  if (readStamp(stamp) === current) return undefined;
  return async () => {
    const previous = JSON.parse(readStamp(stamp) || '{}');
    const done = previous.toolchain === toolchain ? previous.files : undefined;
    // An interrupted step leaves no stamp, and the next one starts from nothing.
    rmSync(done === undefined ? dirname(stamp) : stamp, { recursive: true, force: true });
    for (const removed of Object.keys(done ?? {}).filter((path) => !(path in files))) {
      for (const ending of ['.js', '.js.map']) remove(join('dist', removed.replace(/\.\w+$/, ending)));
    }
    say(`Compiling ${tree} ...`);
    const { build, stop } = await import('esbuild');
    await build({
      absWorkingDir: root,
      entryPoints: Object.keys(files).filter((path) => files[path] !== done?.[path]),
      outbase: '.',
      outdir: 'dist',
      platform: 'node',
      target: 'node26',
      jsx: 'automatic',
      jsxImportSource: 'preact',
      sourcemap: true,
      sourcesContent: false,
      logLevel: 'error',
    }).catch(() => fail(`Compiling ${tree} failed`));
    await stop();
    writeFileSync(stamp, current);
  };
}

/** The stamp of the compiled code stands for all of its sources. */
const hashOfBundleInputs = () =>
  hashOfInputs(
    'dist/src/.compiled',
    'package.json',
    ...filesIn('src', /\.(css|html|svg|d\.ts)$/),
    ...buildScripts(/./),
  );

/** Removes outdated bundles and types, so that a test cannot use them, even if they are not built again. */
function withoutStaleBundles() {
  if (readStamp(join(root, 'dist', '.bundled')) === hashOfBundleInputs()) return undefined;
  const kept = ['src', 'tests', 'rocksdb', 'leveldb', '.messages', '.native'];
  const stale = readdirSync(join(root, 'dist')).filter((name) => !kept.includes(name));
  if (stale.length === 0) return undefined;
  // The stamps go first.
  return () => {
    for (const name of stale.sort()) remove(join('dist', name));
  };
}

const bundled = () =>
  stamped('dist/.bundled', hashOfBundleInputs(), () => runNode('Bundling', 'scripts/build/bundle.mjs'));

const types = () =>
  stamped('dist/.types', hashOfBundleInputs(), async () => {
    const config = 'scripts/build/tsconfig.types.json';
    await runNode('Writing types', 'node_modules/typescript/bin/tsc', '-p', config, '--noCheck');
    await runNode('Gathering types', 'scripts/build/declarations.mjs');
  });

const compileSteps = [messages, nativeBuilds, () => compiled('src'), withoutStaleBundles];

/** The stages of the build. Each includes the one before it. */
const stages = {
  compiled: compileSteps,
  bundled: [...compileSteps, bundled],
  types: [...compileSteps, bundled, types],
};

/** The stage that the tests of these directories or files need. They are relative to the checkout or to `tests`. */
export function stageFor(targets) {
  const tiers = targets.map(
    (target) =>
      relative(root, resolve(root, target))
        .replace(/^(dist\/)?tests\//, '')
        .split('/')[0],
  );
  const areAllIn = (...names) => tiers.length > 0 && tiers.every((tier) => names.includes(tier));
  const unbundled = ['unit', 'simulation', 'counts'];
  if (areAllIn(...unbundled)) return 'compiled';
  return areAllIn(...unbundled, 'conformance', 'system') ? 'bundled' : 'types';
}

/** As `kvctl up --install-nats` does. */
async function server() {
  const { installNatsServer, natsServerPath } = await import('../dist/src/tools/local-cluster/nats-server.js');
  if (natsServerPath(process.env) !== undefined) return undefined;
  return async () => {
    try {
      await installNatsServer(process.env, say);
    } catch (error) {
      fail(error.message);
    }
  };
}

/** Node has no `code` for EDQUOT, so errors are told apart by their numbers. */
function adviceFor({ errno }) {
  const { EACCES, EPERM, EROFS, ENOSPC, EDQUOT } = constants.errno;
  if ([ENOSPC, EDQUOT].includes(-errno)) return 'The disk is full, or your quota is used up. Free some space.';
  if (![EACCES, EPERM, EROFS].includes(-errno)) return undefined;
  return 'The checkout is read-only for this user. Run `npm run build` as its owner, or copy it to a writable directory.';
}

/** A checkout that is up to date is only read, so it may be read-only. */
async function runSteps(steps) {
  try {
    for (const step of steps) {
      if ((await step()) === undefined) continue;
      // Another set-up may have done the work by the time the lock is free.
      await withLock(async () => (await step())?.());
    }
  } catch (error) {
    const advice = adviceFor(error);
    if (advice === undefined) throw error;
    fail(`Cannot set up ${root}: ${error.message}\n${advice}`);
  }
}

/**
 * What `npm install` and `npm ci` end with, here and where this repository is installed by its address. `needsBuild` says
 * that the user cannot build later, so that an install without a build would leave no kvctl.
 */
export async function prepare({ needsBuild = false } = {}) {
  checkNode();
  if (!hasDependencies()) {
    if (needsBuild && !existsSync(join(root, 'dist', 'bin', 'kvctl.js'))) {
      fail(
        'Cannot build kvctl, because npm has not installed the development dependencies, which it leaves out of a global install.\n' +
          'Run `npm run pack` in a clone, and install dist/packages/ringraft-0*.tgz instead.',
      );
    }
    say('Not built, because the development dependencies are missing. `npm run build` installs them and builds.');
    return;
  }
  await runSteps(stages.types);
  // npm has just installed them, and the build has shown that they are complete.
  writeFileSync(dependenciesStamp, dependenciesHash());
}

/** Builds the product up to `stage`, and where asked sets up nats-server and the tests. `showsProgress` repeats a slow step's line. */
export async function bootstrap({
  stage = 'types',
  natsServer = false,
  showsProgress = false,
  withTests = false,
} = {}) {
  checkNode();
  if (showsProgress) heartbeat = setInterval(repeatCurrent, maxSilenceMs);
  try {
    const tests = withTests ? [() => compiled('tests')] : [];
    await runSteps([dependencies, ...stages[stage], ...tests, ...(natsServer ? [server] : [])]);
  } finally {
    clearInterval(heartbeat);
    heartbeat = undefined;
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await bootstrap({ natsServer: process.argv.includes('--nats-server'), withTests: process.argv.includes('--tests') });
}
