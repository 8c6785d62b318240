/**
 * `npm test [-- [--no-skips] TARGET ...]`: runs the tests in these directories or files of `tests`; docs/internals/testing.md has the tiers.
 * Prints a line for each file with its duration and CPU time, then the costliest files, the totals by tier, what failed or was skipped, and `N passed, M failed`.
 * Exit codes: 0 all passed; 1 a test failed, none ran, or one was skipped despite `--no-skips`; 2 usage.
 */
import { testSeed } from '../../support/seed.js';
import { jobsFor, stopIdleWorkers, type TestJob, testFilesOf } from './jobs.js';
import type { FileOutcome, JobOutcome } from './outcome.js';
import { runAll } from './scheduler.js';
import { defaultTargets } from './tiers.js';

const maxListedFiles = 10;
const noSkipsFlag = '--no-skips';

const print = (text: string): void => void process.stdout.write(`${text}\n`);
const sourceOf = (path: string): string => path.replace(/^dist\/(.*)\.js$/, '$1.ts');
const secondsOf = (ms: number): string => `${(ms / 1000).toFixed(1).padStart(6)} s`;

type Summed = 'passed' | 'failed' | 'expectedFailures' | 'durationMs' | 'cpuMs';
const sumOf = (files: readonly FileOutcome[], field: Summed): number =>
  files.reduce((sum, file) => sum + file[field], 0);

const notesOf = (expectedFailures: number, skipCount: number): readonly string[] => [
  ...(expectedFailures > 0 ? [`${expectedFailures} failed as expected`] : []),
  ...(skipCount > 0 ? [`${skipCount} skipped`] : []),
];

function lineOf({ path, passed, failed, expectedFailures, skips, durationMs, cpuMs }: FileOutcome): string {
  const verdict = failed > 0 ? 'FAIL' : passed + expectedFailures > 0 ? 'ok  ' : skips.length > 0 ? 'skip' : 'none';
  const notes = notesOf(expectedFailures, skips.length).map((note) => ` (${note})`);
  return `${verdict} ${secondsOf(durationMs)} ${secondsOf(cpuMs)} CPU  ${sourceOf(path)}${notes.join('')}`;
}

/** Files run at the same time, so the durations of the tiers add up to more than the run took. */
function tierLinesOf(files: readonly FileOutcome[]): readonly string[] {
  const tiers = Map.groupBy(files, ({ path }) => path.replace(/^dist\/tests\//, '').split('/')[0]);
  return [...tiers]
    .map(([tier, own]) => ({
      tier,
      count: own.length,
      durationMs: sumOf(own, 'durationMs'),
      cpuMs: sumOf(own, 'cpuMs'),
    }))
    .sort((a, b) => b.cpuMs - a.cpuMs)
    .map(
      ({ tier, count, durationMs, cpuMs }) =>
        `     ${secondsOf(durationMs)} ${secondsOf(cpuMs)} CPU  ${tier} (${count} ${count === 1 ? 'file' : 'files'})`,
    );
}

const withPrinting = (job: TestJob) => async (): Promise<JobOutcome> => {
  const printedFiles = new Set<FileOutcome>();
  const printOnce = (file: FileOutcome): void => {
    if (!printedFiles.has(file)) print(lineOf(file));
    printedFiles.add(file);
  };
  const outcome = await job(printOnce);
  outcome.files.forEach(printOnce);
  process.stdout.write(outcome.report);
  return outcome;
};

async function main(targets: readonly string[], allowsSkips: boolean): Promise<number> {
  const emptyTarget = targets.find((target) => testFilesOf(target).length === 0);
  if (emptyTarget !== undefined) {
    process.stderr.write(
      `no test files at ${emptyTarget}; name directories or files of tests, such as unit/storage/wal or system\n`,
    );
    return 2;
  }
  print(`Node ${process.versions.node}, TEST_SEED=${testSeed}`);
  const startedMs = performance.now();
  const { suites, tapJobs, backgroundSuites } = jobsFor([...new Set(targets.flatMap(testFilesOf))]);
  const [scheduledOutcomes, ...backgroundOutcomes] = await Promise.all([
    runAll({ computing: suites.map(withPrinting), waiting: tapJobs.map(withPrinting) }),
    ...backgroundSuites.map((suite) => withPrinting(suite)()),
  ]);
  const outcomes = [...scheduledOutcomes, ...backgroundOutcomes];
  stopIdleWorkers();

  const files = outcomes.flatMap((outcome) => outcome.files);
  const total = (field: Summed): number => sumOf(files, field);
  print('\nFiles with the most CPU time:');
  for (const file of files.toSorted((a, b) => b.cpuMs - a.cpuMs).slice(0, maxListedFiles)) print(lineOf(file));
  print(['\nTime by tier, summed over its files:', ...tierLinesOf(files)].join('\n'));
  // Failures are repeated, because the end of a long log is often all that is kept.
  if (outcomes.length > 1) for (const { report } of outcomes) process.stdout.write(report);
  const skips = files.flatMap((file) => file.skips.map((skip) => `  ${sourceOf(file.path)}: ${skip}`));
  if (skips.length > 0)
    print([allowsSkips ? '\nSkipped:' : '\nThese skipped tests fail the run:', ...skips].join('\n'));
  const [seconds, cpuSeconds] = [performance.now() - startedMs, total('cpuMs')].map((ms) => Math.round(ms / 1000));
  print(`\nTests took ${seconds} s, and ${cpuSeconds} s of CPU time, with TEST_SEED=${testSeed}.`);
  if (total('expectedFailures') > 0)
    print(`Tests of open faults that failed as expected: ${total('expectedFailures')}.`);
  print([`${total('passed')} passed`, `${total('failed')} failed`, ...notesOf(0, skips.length)].join(', '));
  const hasRunTests = total('passed') + total('expectedFailures') > 0;
  return total('failed') === 0 && hasRunTests && (allowsSkips || skips.length === 0) ? 0 : 1;
}

const requestedTargets = process.argv.slice(2).filter((word) => word !== noSkipsFlag);
process.exitCode = await main(
  requestedTargets.length > 0 ? requestedTargets : defaultTargets,
  !process.argv.includes(noSkipsFlag),
);
