/**
 * Goal: the runner reports every way in which a test file can fail, and runs every test file in some tier.
 * Method: small test files, written for the occasion, go through the real ava and tap.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { dirname, join, relative } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { runProgram } from '../../../support/cluster.js';
import { jobsFor, stopIdleWorkers, suiteJob, testFilesOf } from '../../runner/jobs.js';
import { AvaOutput, type JobOutcome } from '../../runner/outcome.js';
import { defaultTargets } from '../../runner/tiers.js';

const root = packageRoot();

/** Inside the checkout, where the files find ava and tap. Returns their paths from there. */
function written(t: ExecutionContext, texts: readonly string[]): readonly string[] {
  mkdirSync(join(root, '.build'), { recursive: true });
  const directory = mkdtempSync(join(root, '.build', 'runner-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return texts.map((text, at) => {
    writeFileSync(join(directory, `${at}.js`), text);
    return relative(root, join(directory, `${at}.js`));
  });
}

const countsOf = ({ files }: JobOutcome) => files.map(({ passed, failed, skips }) => [passed, failed, skips.length]);
const withAva = (text: string): string => `import test from '#ava';\n${text}`;
const withTap = (text: string): string => `import t from '#tap';\nt.test('good', async (t) => t.ok(true));\n${text}`;
const passing = "test('same title', (t) => t.is(1, 1));";

test('files of a suite are counted apart, and a failure is reported with its file', async (t) => {
  const paths = written(t, [
    withAva(`await null; let set; test.before(() => { set = 1; }); test('same title', (t) => t.is(set, 1));`),
    withAva(`${passing} test('wrong', (t) => t.is('seen', 'wanted')); test.skip('later', () => {});`),
  ]);
  const outcome = await suiteJob('suite', paths)();
  t.deepEqual(countsOf(outcome), [
    [1, 0, 0],
    [1, 1, 1],
  ]);
  t.regex(outcome.report, /1\.js › wrong.*'seen'.*'wanted'/s);
});

test('an expected failure fails the run if it passes, or fails for another reason', async (t) => {
  const failing = (body: string): string =>
    withAva(`import { failsWith } from '../../dist/tests/support/expected-failure.js';
      test.failing('fault', failsWith(/^the fault/, async (t) => { ${body} }));`);
  const paths = written(t, [
    failing("t.is(1, 2, 'the fault');"),
    failing("throw new Error('the fault');"),
    failing('t.pass();'),
    failing("t.is(1, 2, 'the set-up'); t.is(1, 2, 'the fault');"),
    failing("throw new Error('no server');"),
    failing(''),
  ]);
  const { files, report } = await suiteJob('suite', paths)();
  t.deepEqual(
    files.map(({ expectedFailures }) => expectedFailures),
    [1, 1, 0, 0, 0, 0],
  );
  t.deepEqual(
    files.map(({ failed }) => failed),
    [0, 0, 1, 1, 1, 1],
  );
  t.regex(report, /but failed with: the set-up.*but failed with: no server/s);
});

test('with --no-skips a skipped test fails the run, and is named with what it lacks', async (t) => {
  const [source = ''] = written(t, ['']).map((path) => path.replace('0.js', 'skips.test.ts'));
  const compiled = join(root, 'dist', source.replace(/ts$/, 'js'));
  t.teardown(() => rmSync(dirname(compiled), { recursive: true }));
  mkdirSync(dirname(compiled), { recursive: true });
  writeFileSync(join(root, source), '');
  writeFileSync(compiled, withTap("t.test('outer', async (t) => t.test('in Go', { skip: 'needs go' }, () => {}));"));
  const run = (...args: string[]) => runProgram(join(root, 'dist/tests/harness/runner/main.js'), [...args, source]);
  const [lenient, strict] = await Promise.all([run(), run('--no-skips')]);
  t.deepEqual([lenient.code, strict.code], [0, 1]);
  t.regex(String(strict.stdout), /skips\.test\.ts: in Go: needs go\n/);
  t.regex(String(strict.stdout), /^Time by tier.*\n +[\d.]+ s +[\d.]+ s CPU {2}\S+ \(1 file\)$/m);
});

test('the long tier has a fixed seed, and allows no skips', (t) => {
  const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  t.regex(scripts['test:long'], / TEST_SEED=\d+ .* --no-skips /);
});

test('a suite fails when a rejection goes unhandled after its tests have passed', async (t) => {
  const paths = written(t, [withAva(`test('a', (t) => { Promise.reject(new Error('stray')); t.pass(); });`)]);
  const outcome = await suiteJob('suite', paths)();
  t.deepEqual(countsOf(outcome), [
    [1, 0, 0],
    [0, 1, 0],
  ]);
  t.regex(outcome.report, /stray/);
});

test('a suite refuses a file that awaits between its declarations, as ava does', async (t) => {
  const pause = 'await new Promise((resolve) => setImmediate(resolve));';
  const outcome = await suiteJob('suite', written(t, [withAva(`test.before(() => {}); ${pause} ${passing}`)]))();
  t.regex(outcome.report, /top-level `await`/);
});

test('beside real clusters the simulations run in the background, at a lower priority', async (t) => {
  const countsFor = (...targets: string[]) => {
    const { suites, backgroundSuites } = jobsFor(targets.flatMap(testFilesOf));
    return [suites.length, backgroundSuites.length];
  };
  t.deepEqual(countsFor('simulation', 'counts'), [2, 0]);
  t.deepEqual(countsFor('simulation', 'counts', 'documents'), [1, 1]);
  const check = `t.is((await import('node:os')).getPriority(), ${Math.min(19, getPriority() + 1)})`;
  const outcome = await suiteJob('suite', written(t, [withAva(`test('nice', async (t) => ${check});`)]), 1)();
  t.deepEqual(countsOf(outcome), [[1, 0, 0]]);
});

test('a tap file fails by a test or by its exit code', async (t) => {
  const paths = written(t, [
    withTap("t.test('bad', async (t) => t.equal('seen', 'wanted'));"),
    withTap('process.exitCode = 3;'),
  ]);
  const outcomes = await Promise.all(jobsFor(paths).tapJobs.map((job) => job()));
  t.deepEqual(outcomes.map(countsOf), [[[1, 1, 0]], [[1, 1, 0]]]);
  t.regex(outcomes[0]?.report ?? '', /wanted.*seen/s);
  t.regex(outcomes[1]?.report ?? '', /exit code 3/);
});

async function runInTurn(t: ExecutionContext, texts: readonly string[]): Promise<readonly JobOutcome[]> {
  t.teardown(stopIdleWorkers);
  const outcomes = [];
  for (const job of jobsFor(written(t, texts.map(withTap))).tapJobs) outcomes.push(await job());
  return outcomes;
}

for (const [title, text, report] of [
  ['throws while it loads', "throw new Error('broken');", /broken/],
  ['throws in its teardown', "t.teardown(async () => { throw new Error('broken'); });", /broken/],
  [
    'leaves a rejection after its end',
    "t.on('end', () => setTimeout(() => Promise.reject(new Error('stray'))));",
    /stray/,
  ],
  ['waits for nothing', "t.test('stuck', () => new Promise(() => {}));", /never settle/],
  ['ends its process', "t.test('exits', () => process.exit(0));", /exit code 1/],
] as const) {
  test(`a tap file fails if it ${title}`, async (t) => {
    const [outcome] = await runInTurn(t, [text]);
    t.true((outcome?.files[0]?.failed ?? 0) > 0);
    t.regex(outcome?.report ?? '', report);
  });
}

test('tap files share a process until one fails, and each is charged the CPU time of its children', async (t) => {
  const counting = (count: number) => `t.equal(globalThis.files = (globalThis.files ?? 0) + 1, ${count});`;
  const child = "['-e', 'while (process.cpuUsage().user < 300_000);']";
  const computing = `(await import('node:child_process')).spawnSync(process.execPath, ${child});`;
  const outcomes = await runInTurn(t, [counting(1), counting(2) + computing, counting(0), counting(1)]);
  t.deepEqual(outcomes.flatMap(countsOf), [
    [2, 0, 0],
    [2, 0, 0],
    [1, 1, 0],
    [2, 0, 0],
  ]);
  if (process.platform === 'linux') t.true((outcomes[1]?.files[0]?.cpuMs ?? 0) >= 290);
});

test('a file of a suite is reported with its times when it ends, and a file that ran no test has failed', (t) => {
  const output = new AvaOutput(['a.js', 'b.js']);
  for (const title of ['one (1m 2.5s)', 'two (250ms)', 'three', '(end of file)'])
    t.is(output.readLine(`  ✔ a.js › ${title}`), undefined);
  const ended = { passed: 3, failed: 0, durationMs: 62_750, cpuMs: 900 };
  t.like(output.readLine('    ℹ (end of file) {"path":"a.js","durationMs":62750,"cpuMs":900}'), ended);
  t.like(output.outcome('suite', 0).files, [ended, { passed: 0, failed: 1 }]);
});

test('CI runs every test file once, except the long ones, and with full counts', (t) => {
  const [ofCi = ''] = readFileSync(join(root, '.ci', 'run'), 'utf8').match(/(?<=^TEST_FULL=1 npm test -- ).*/m) ?? [];
  const targets = ofCi.split(' ');
  t.deepEqual([...targets, 'long'].flatMap(testFilesOf).sort(), testFilesOf('.'));
  t.true(defaultTargets.every((target) => targets.includes(target)));
});
