/** Finds test files and runs them in processes: each tap file alone, and ava files in suites. */
import { spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { constants, getPriority, setPriority, tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { packageRoot } from '../../src/base/index.js';
import { withoutAws } from '../support/aws-environment.js';
import { testSeed } from '../support/seed.js';
import { avaOutcome, type Ended, type Outcome, tapOutcome } from './outcome.js';

export type Job = () => Promise<Outcome>;

const root = packageRoot();

/** This directory does not exist, so the AWS SDK finds no profile in it. */
const awsHome = join(tmpdir(), `ringraft-no-aws-${process.pid}`);

/** Fixed, so that the same files share a process on every machine. */
const maxSuites = 4;

/**
 * Suites are CPU-bound, while cluster tests depend on timers. With a lower priority, suites use only the CPU time that
 * the clusters leave.
 */
const suiteNiceness = 10;

/**
 * The compiled test files that `target` names. It is a directory or a file, relative to the checkout or to `tests`. The
 * list is empty if it does not exist.
 */
export function testFilesOf(target: string): readonly string[] {
  const source = [resolve(root, 'tests', target), resolve(root, target)].find((path) => existsSync(path));
  if (source === undefined) return [];
  const paths = statSync(source).isDirectory()
    ? readdirSync(source, { recursive: true, encoding: 'utf8' }).map((name) => join(source, name))
    : [source];
  return paths
    .filter((path) => path.endsWith('.test.ts'))
    .map((path) => join('dist', relative(root, path)).replace(/\.ts$/, '.js'))
    .sort();
}

function run(args: readonly string[], env: NodeJS.ProcessEnv = {}, niceness = 0): Promise<Ended> {
  const startedMs = performance.now();
  const child = spawn(process.execPath, args, {
    cwd: root,
    // All files get the same seed, even if it is random.
    env: { ...withoutAws(process.env, awsHome), TEST_SEED: String(testSeed), ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  if (child.pid !== undefined)
    setPriority(child.pid, Math.min(getPriority() + niceness, constants.priority.PRIORITY_LOW));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text;
    });
  }
  return new Promise((done, fail) => {
    child.on('error', fail);
    child.on('close', (code) => done({ output, code: code ?? 1, durationMs: performance.now() - startedMs }));
  });
}

const usesTap = (path: string): boolean => /^import .* from ['"]tap['"]/m.test(readFileSync(join(root, path), 'utf8'));

/** tap is used as a library, since its runner loads a plug-in that does not work with TypeScript 7. */
const tapJob =
  (path: string): Job =>
  async () =>
    tapOutcome(path, await run(['--enable-source-maps', path]));

export function suiteJob(name: string, paths: readonly string[]): Job {
  const ava = join(root, 'node_modules', 'ava', 'entrypoints', 'cli.mjs');
  const args = [ava, '--no-color', '--', ...paths];
  return async () => avaOutcome(name, paths, await run(args, { TEST_SUITE: name }, suiteNiceness));
}

export function jobsFor(paths: readonly string[]): {
  readonly suites: readonly Job[];
  readonly systems: readonly Job[];
} {
  const avaPaths = paths.filter((path) => !usesTap(path));
  const count = Math.min(maxSuites, avaPaths.length);
  const suites = Array.from({ length: count }, (_, suite) =>
    suiteJob(
      `suite ${suite + 1}`,
      avaPaths.filter((_path, at) => at % count === suite),
    ),
  );
  return { suites, systems: paths.filter(usesTap).map(tapJob) };
}
