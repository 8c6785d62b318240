/** Finds test files and runs them in processes: ava files in suites, and tap files on workers. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { getPriority, setPriority } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { packageRoot } from '../../../src/base/index.js';
import { withoutExtraCertificates } from '../../support/extra-certificates.js';
import { testEnvironment } from './environment.js';
import { kvdNodeOption, nodeFlags } from './node-flags.js';
import { AvaOutput, type FileEnd, type FileOutcome, fileEndIn, type JobOutcome, tapOutcome } from './outcome.js';

/** A job with several files reports each to `onFile` as soon as it ends. */
export type TestJob = (onFile?: (file: FileOutcome) => void) => Promise<JobOutcome>;

const root = packageRoot();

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

type RunnerProcess = { readonly child: ChildProcess; readonly exited: Promise<number>; onLine: (line: string) => void };

function spawnTestProcess(args: readonly string[], env: NodeJS.ProcessEnv, channel: 'ipc' | 'ignore'): RunnerProcess {
  const child = spawn(process.execPath, args, {
    cwd: root,
    env: testEnvironment(env),
    stdio: ['ignore', 'pipe', 'pipe', channel],
  });
  const exited = new Promise<number>((done, fail) => child.on('error', fail).on('close', (code) => done(code ?? 1)));
  const testProcess: RunnerProcess = { child, exited, onLine() {} };
  for (const input of [child.stdout, child.stderr] as Readable[]) {
    createInterface({ input }).on('line', (line) => testProcess.onLine(line));
  }
  return testProcess;
}

export const usesTap = (path: string): boolean =>
  /^import .* from ['"]#tap['"]/m.test(readFileSync(join(root, path), 'utf8'));

/** A long test gains nothing from sharing a process, and would hold up the files behind it. */
const isLongTest = (path: string): boolean => path.startsWith('dist/tests/long/');

/** The workers that wait for their next file. */
const idleWorkers: RunnerProcess[] = [];

/** Long tests run other versions of Node and other package managers, so their environment stays as it is. */
function workerFor(path: string): RunnerProcess {
  const args = [...nodeFlags, 'dist/tests/harness/runner/tap-worker.js'];
  if (isLongTest(path)) return spawnTestProcess(args, process.env, 'ipc');
  const NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} ${kvdNodeOption}`.trim();
  return idleWorkers.pop() ?? spawnTestProcess(args, { ...withoutExtraCertificates(process.env), NODE_OPTIONS }, 'ipc');
}

/** A worker is reused only after a file has passed, so that one failure causes no others. */
const tapJob =
  (path: string): TestJob =>
  async () => {
    const startedMs = performance.now();
    const worker = workerFor(path);
    let output = '';
    const fileEnd = await new Promise<FileEnd>((done, fail) => {
      worker.onLine = (line) => {
        const fileEnd = fileEndIn(line);
        if (fileEnd === undefined) output += `${line}\n`;
        else done(fileEnd);
      };
      worker.exited.then((code) => done({ path, code: code || 1, durationMs: 0, cpuMs: 0 }), fail);
      // If the worker has died, `exited` reports it.
      worker.child.send(path, () => {});
    });
    const outcome = tapOutcome(output, { ...fileEnd, durationMs: performance.now() - startedMs });
    if (outcome.report === '' && !isLongTest(path)) idleWorkers.push(worker);
    else stopWorker(worker);
    return outcome;
  };

function stopWorker({ child }: RunnerProcess): void {
  if (child.connected) child.disconnect();
}

export function stopIdleWorkers(): void {
  for (const worker of idleWorkers.splice(0)) stopWorker(worker);
}

const lowestPriority = 19;

/** `niceness` lowers the priority of the suite's processes. */
export function suiteJob(name: string, paths: readonly string[], niceness = 0): TestJob {
  const ava = join(root, 'node_modules', '.bin', 'ava');
  return async (onFile) => {
    const output = new AvaOutput(paths);
    const env = isLongTest(name) ? process.env : withoutExtraCertificates(process.env);
    const suite = spawnTestProcess([ava, '--no-color', '--', ...paths], { ...env, TEST_SUITE: name }, 'ignore');
    if (suite.child.pid !== undefined) setPriority(suite.child.pid, Math.min(lowestPriority, getPriority() + niceness));
    suite.onLine = (line) => {
      const file = output.readLine(line);
      if (file !== undefined) onFile?.(file);
    };
    return output.outcome(name, await suite.exited);
  };
}

const largeAreas = ['client', 'gateway', 'node', 'router', 'storage', 'tools'];

/**
 * The files of one directory of `tests`, or of a large one of `tests/unit`, form a suite. They run the same code, which is then
 * optimised only once, and a new file moves no other file to another suite.
 */
function suiteOf(path: string): string {
  if (isLongTest(path)) return path;
  const [tier = '', area = ''] = relative('dist/tests', dirname(path)).split('/');
  return tier === 'unit' && largeAreas.includes(area) ? join(tier, area) : tier;
}

/** These suites take long for their number of files. The simulations compute, and the other waits for real servers. */
const firstSuites = ['simulation', 'conformance', 'dist/tests/long/simulation/seeds/store-seeds.test.js'];

/** The longest suites come first, so that the run does not end with an idle core. */
export const suitesOf = (avaPaths: readonly string[]): readonly { name: string; files: readonly string[] }[] =>
  [...new Set(avaPaths.map(suiteOf))]
    .map((name) => ({ name, files: avaPaths.filter((path) => suiteOf(path) === name) }))
    .sort(
      (a, b) =>
        Number(firstSuites.includes(b.name)) - Number(firstSuites.includes(a.name)) || b.files.length - a.files.length,
    );

/** This suite runs in virtual time, so it can give way to real clusters, and use the CPU time that they leave idle. */
const backgroundSuite = 'simulation';
/** At a lower priority, most of the suite would be left for the end of the run, where it can use only one core. */
const backgroundNiceness = 3;

export function jobsFor(paths: readonly string[]): {
  readonly suites: readonly TestJob[];
  readonly tapJobs: readonly TestJob[];
  /** These need no core of their own, and can start at once. */
  readonly backgroundSuites: readonly TestJob[];
} {
  const tapJobs = paths.filter(usesTap).map(tapJob);
  const suites = suitesOf(paths.filter((path) => !usesTap(path)));
  // In a long run, the simulations need far more than the idle time.
  const hasIdleTime = tapJobs.length > 0 && !paths.some(isLongTest);
  const background = suites.filter(({ name }) => hasIdleTime && name === backgroundSuite);
  return {
    suites: suites.filter((suite) => !background.includes(suite)).map(({ name, files }) => suiteJob(name, files)),
    tapJobs,
    backgroundSuites: background.map(({ name, files }) => suiteJob(name, files, backgroundNiceness)),
  };
}
