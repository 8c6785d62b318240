#!/usr/bin/env node
// Sets up what a fresh machine lacks: dependencies, the build, and nats-server where asked. Plain Node, since it runs
// before anything is installed. Quick when there is nothing to do.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const minNode = [20, 19];
const lockWaitMs = 10 * 60_000;

const say = (text) => process.stderr.write(`${text}\n`);

function fail(text) {
  say(text);
  process.exit(1);
}

/** Runs a command; shows what it printed only when it fails. */
function runQuietly(what, command, args, options = {}) {
  say(`${what} ...`);
  const result = spawnSync(command, args, { cwd: root, encoding: 'utf8', maxBuffer: 64 << 20, ...options });
  if (result.status === 0) return;
  process.stderr.write(`${result.stdout ?? ''}${result.stderr ?? ''}`);
  fail(`${what} failed (${result.error?.message ?? `exit code ${result.status}`})`);
}

function checkNode() {
  const [major, minor] = process.versions.node.split('.').map(Number);
  const [wantMajor, wantMinor] = minNode;
  if (major < wantMajor || (major === wantMajor && minor < wantMinor)) {
    fail(`Ringraft needs Node ${wantMajor}.${wantMinor} or newer; this is ${process.versions.node}.`);
  }
}

/** One set-up at a time; a lock left by a dead process is taken over. */
async function withLock(work) {
  const lock = join(root, '.bootstrap-lock');
  const owner = join(lock, 'pid');
  const isAlive = (pid) => {
    try {
      process.kill(pid, 0);
      return true;
    } catch {
      return false;
    }
  };
  const deadline = Date.now() + lockWaitMs;
  for (;;) {
    try {
      mkdirSync(lock);
      writeFileSync(owner, String(process.pid));
      break;
    } catch {
      const pid = existsSync(owner) ? Number(readFileSync(owner, 'utf8')) : 0;
      if (pid > 0 && !isAlive(pid)) rmSync(lock, { recursive: true, force: true });
      else if (Date.now() > deadline) fail(`Another set-up holds ${lock}; remove it if none is running.`);
      else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
    }
  }
  const release = () => {
    try {
      rmSync(lock, { recursive: true, force: true });
    } catch {
      // Nothing more can be done about it; the next set-up takes it over.
    }
  };
  process.once('exit', release);
  await work();
  process.removeListener('exit', release);
  release();
}

const hashOf = (paths) => {
  const hash = createHash('sha256');
  for (const path of paths) hash.update(path).update(readFileSync(path));
  return hash.digest('hex');
};

const readStamp = (path) => (existsSync(path) ? readFileSync(path, 'utf8') : '');

/** How npm is started: the one that runs this, where one does. */
export function npmCommand() {
  const npm = process.env.npm_execpath;
  return npm?.endsWith('.js') ? [process.execPath, [npm]] : ['npm', []];
}

/** Says for which dependencies node_modules was filled. */
const installedStamp = join(root, 'node_modules', '.ringraft-stamp');

const wantedDependencies = () => hashOf(['package-lock.json', 'package.json'].map((name) => join(root, name)));

function installDependencies() {
  const wanted = wantedDependencies();
  if (readStamp(installedStamp) === wanted) return;
  const [command, args] = npmCommand();
  // Native code comes built. RocksDB's script would compile it for a quarter of an hour with newer versions of Node.
  const quietly = ['--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];
  runQuietly('Installing dependencies', command, [...args, 'ci', ...quietly]);
  writeFileSync(installedStamp, wanted);
}

function* sources(directory) {
  for (const entry of readdirSync(directory, { withFileTypes: true })) {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) {
      if (entry.name !== 'generated') yield* sources(path);
    } else if (/\.(tsx?|proto|css|html|svg)$/.test(entry.name)) yield path;
  }
}

function build() {
  const stamp = join(root, 'dist', '.stamp');
  const paths = [...sources(join(root, 'src')), ...sources(join(root, 'tests'))].sort();
  const scripts = [
    'build-proto',
    'bundle',
    'bundled-licences',
    'declarations',
    'generate-codecs',
    'hide-regex-symbols',
    'native-builds',
  ].map((name) => `scripts/${name}.mjs`);
  const fixed = ['tsconfig.json', 'tsconfig.pages.json', 'tsconfig.types.json', 'package-lock.json', ...scripts].map(
    (name) => join(root, name),
  );
  const hash = createHash('sha256');
  for (const path of [...paths, ...fixed]) {
    const { mtimeMs, size } = statSync(path);
    hash.update(`${path} ${mtimeMs} ${size}\n`);
  }
  const wanted = hash.digest('hex');
  if (readStamp(stamp) === wanted) return;
  // From nothing: what a deleted source left behind would still be run.
  rmSync(join(root, 'dist'), { recursive: true, force: true });
  runQuietly('Compiling messages', process.execPath, [join(root, 'scripts', 'build-proto.mjs')]);
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  runQuietly('Compiling', process.execPath, [compiler, '-p', root]);
  runQuietly('Compiling pages', process.execPath, [compiler, '-p', join(root, 'tsconfig.pages.json')]);
  runQuietly('Bundling', process.execPath, [join(root, 'scripts', 'bundle.mjs')]);
  runQuietly('Writing types', process.execPath, [compiler, '-p', join(root, 'tsconfig.types.json')]);
  runQuietly('Gathering types', process.execPath, [join(root, 'scripts', 'declarations.mjs')]);
  writeFileSync(stamp, wanted);
}

/** As `kvctl up --install-nats` does. */
async function installNatsServer() {
  const { installNatsServer: install } = await import('../dist/src/tools/local-cluster/nats-server.js');
  try {
    install(process.env, say);
  } catch (error) {
    fail(error.message);
  }
}

/** What `npm install` and `npm ci` end with, here and where this repository is installed by its address. */
export async function prepare() {
  checkNode();
  if (!existsSync(join(root, 'node_modules', 'typescript'))) {
    say('Not built: that takes the development dependencies.');
    return;
  }
  // npm has just installed them.
  writeFileSync(installedStamp, wantedDependencies());
  await withLock(build);
}

/** Everything this checkout needs to run; with `natsServer`, the server too. */
export async function bootstrap({ natsServer = false } = {}) {
  checkNode();
  await withLock(async () => {
    installDependencies();
    build();
    if (natsServer) await installNatsServer();
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await bootstrap({ natsServer: process.argv.includes('--nats-server') });
}
