/**
 * Goal: the runner reports every way in which a test file can fail, and runs every test file in some tier.
 * Method: small test files, written for the occasion, go through the real ava and tap.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { packageRoot } from '../../../src/base/index.js';
import { jobsFor, suiteJob, testFilesOf } from '../../runner/jobs.js';
import { avaOutcome, type Outcome } from '../../runner/outcome.js';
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

const countsOf = ({ files }: Outcome) => files.map(({ passed, failed, skipped }) => [passed, failed, skipped]);
const withAva = (text: string): string => `import test from '#ava';\n${text}`;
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

test('a suite fails when a rejection goes unhandled after its tests have passed', async (t) => {
  const paths = written(t, [withAva(`test('a', (t) => { Promise.reject(new Error('stray')); t.pass(); });`)]);
  const outcome = await suiteJob('suite', paths)();
  t.deepEqual(countsOf(outcome), [
    [1, 0, 0],
    [0, 1, 0],
  ]);
  t.regex(outcome.report, /stray/);
});

test('a tap file fails by a test or by its exit code', async (t) => {
  const withTap = (text: string): string => `import t from 'tap';\nt.test('good', async (t) => t.ok(true));\n${text}`;
  const paths = written(t, [
    withTap("t.test('bad', async (t) => t.equal('seen', 'wanted'));"),
    withTap("process.on('exit', () => { process.exitCode = 3; });"),
  ]);
  const outcomes = await Promise.all(jobsFor(paths).systems.map((job) => job()));
  t.deepEqual(outcomes.map(countsOf), [[[1, 1, 0]], [[1, 1, 0]]]);
  t.regex(outcomes[0]?.report ?? '', /wanted.*seen/s);
  t.regex(outcomes[1]?.report ?? '', /exit code 3/);
});

test('durations add up for each file, and a file that ran no test has failed', (t) => {
  const output = '  ✔ a.js › one (1m 2.5s)\n  ✔ a.js › two (250ms)\n  ✔ a.js › three\n';
  const { files } = avaOutcome('suite', ['a.js', 'b.js'], { output, code: 0, durationMs: 0 });
  t.like(files, [
    { passed: 3, failed: 0, durationMs: 62_750 },
    { passed: 0, failed: 1 },
  ]);
});

test('every test file belongs to exactly one tier', (t) => {
  const steps = readFileSync(join(root, '.ci', 'run'), 'utf8').match(/(?<=^npm test -- ).*/gm) ?? [];
  const ofCi = steps.flatMap((targets) => targets.split(' '));
  t.deepEqual([...defaultTargets, ...ofCi, 'long'].flatMap(testFilesOf).sort(), testFilesOf('.'));
});
