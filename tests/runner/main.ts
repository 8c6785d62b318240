/**
 * `npm test [-- TARGET ...]`: runs the tests in these directories or files of `tests`; docs/testing.md has the tiers. Prints a line for each
 * file, then what failed, the slowest files and `N passed, M failed`. Exit codes: 0 all passed, 1 a test failed or none ran, 2 usage.
 */
import { availableParallelism } from 'node:os';
import { testSeed } from '../support/seed.js';
import { type Job, jobsFor, testFilesOf } from './jobs.js';
import type { FileOutcome, Outcome } from './outcome.js';
import { defaultTargets } from './tiers.js';

const slowestShown = 10;

/** One more job than cores, because a system test spends part of its time waiting. */
const maxSystemJobs = Math.min(availableParallelism() + 1, 8);

const print = (text: string): void => void process.stdout.write(`${text}\n`);
const sourceOf = (path: string): string => path.replace(/^dist\/(.*)\.js$/, '$1.ts');
const secondsOf = (ms: number): string => `${(ms / 1000).toFixed(1).padStart(6)} s`;

function lineOf({ path, passed, failed, skipped, durationMs }: FileOutcome): string {
  const verdict = failed > 0 ? 'FAIL' : passed > 0 ? 'ok  ' : skipped > 0 ? 'skip' : 'none';
  return `${verdict} ${secondsOf(durationMs)}  ${sourceOf(path)}${skipped > 0 ? ` (${skipped} skipped)` : ''}`;
}

async function runAll(jobs: readonly Job[], lanes: number): Promise<readonly Outcome[]> {
  const waiting = [...jobs];
  const outcomes: Outcome[] = [];
  const lane = async (): Promise<void> => {
    for (let job = waiting.shift(); job !== undefined; job = waiting.shift()) {
      const outcome = await job();
      for (const file of outcome.files) print(lineOf(file));
      outcomes.push(outcome);
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  return outcomes;
}

async function main(targets: readonly string[]): Promise<number> {
  const empty = targets.find((target) => testFilesOf(target).length === 0);
  if (empty !== undefined) {
    process.stderr.write(
      `no test files at ${empty}; name directories or files of tests, such as unit/storage/wal or system\n`,
    );
    return 2;
  }
  print(`Node ${process.versions.node}, TEST_SEED=${testSeed}`);
  const startedMs = performance.now();
  const { suites, systems } = jobsFor([...new Set(targets.flatMap(testFilesOf))]);
  const outcomes = (await Promise.all([runAll(suites, suites.length), runAll(systems, maxSystemJobs)])).flat();

  const files = outcomes.flatMap((outcome) => outcome.files);
  const total = (count: 'passed' | 'failed' | 'skipped'): number => files.reduce((sum, file) => sum + file[count], 0);
  for (const { report } of outcomes) process.stdout.write(report);
  print('\nSlowest files:');
  for (const { path, durationMs } of files.toSorted((a, b) => b.durationMs - a.durationMs).slice(0, slowestShown)) {
    print(`${secondsOf(durationMs)}  ${sourceOf(path)}`);
  }
  print(`\nTests took ${Math.round((performance.now() - startedMs) / 1000)} s with TEST_SEED=${testSeed}.`);
  print(
    `${total('passed')} passed, ${total('failed')} failed${total('skipped') > 0 ? `, ${total('skipped')} skipped` : ''}`,
  );
  return total('failed') === 0 && total('passed') > 0 ? 0 : 1;
}

const given = process.argv.slice(2);
process.exitCode = await main(given.length > 0 ? given : defaultTargets);
