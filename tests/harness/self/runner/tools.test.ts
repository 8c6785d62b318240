/**
 * Goal: `npx ava` and `npx tap` work as the users of those tools expect.
 * Method: the real programs run the files in `tests/harness/runner/samples`, with the configuration of this checkout.
 */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { testFilesOf, usesTap } from '../../runner/jobs.js';

const root = packageRoot();
const sampleOf = (tool: string): string => `tests/harness/runner/samples/${tool}.ts`;

function run(tool: string, ...args: string[]): Promise<{ readonly code: unknown; readonly output: string }> {
  const env = { ...process.env, TEST_SUITE: undefined, AWS_ACCESS_KEY_ID: 'must not reach a test' };
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      [join(root, 'node_modules', '.bin', tool), ...args],
      { cwd: root, env },
      (error, stdout, stderr) => resolve({ code: error === null ? 0 : error.code, output: stdout + stderr }),
    );
  });
}

for (const { tool, filter, otherTool } of [
  { tool: 'ava', filter: '--match', otherTool: 'tap' },
  { tool: 'tap', filter: '--grep', otherTool: 'ava' },
]) {
  const sample = sampleOf(tool);

  test.serial(`${tool} runs the tests of a source file that ${filter} selects`, async (t) => {
    const { code, output } = await run(tool, sample, filter, 'passes');
    t.is(code, 0, output);
    t.regex(output, /(✔|ok 1 -) passes/);
  });

  test.serial(`${tool} reports a failure with its line in the source`, async (t) => {
    const lines = readFileSync(join(root, sample), 'utf8').split('\n');
    const line = lines.findIndex((text) => text.includes("test('fails'")) + 1;
    const { code, output } = await run(tool, sample);
    t.is(code, 1);
    t.true(output.includes(`${sample}:${line}:`), output);
  });

  test.serial(`${tool} refuses a file of ${otherTool}, and names the right command`, async (t) => {
    const { code, output } = await run(tool, sampleOf(otherTool));
    t.is(code, 1);
    t.true(output.includes(`npx ${otherTool}`), output);
  });
}

test.serial('ava accepts an expected failure, but not one that passes', async (t) => {
  const expected = await run('ava', sampleOf('ava'), '--match', 'is still broken');
  t.is(expected.code, 0, expected.output);
  t.regex(expected.output, /1 known failure/);
  const repaired = await run('ava', sampleOf('ava'), '--match', 'was repaired');
  t.is(repaired.code, 1);
  t.regex(repaired.output, /unexpected pass/);
});

test.serial('ava finds only test files in a directory', async (t) => {
  const { code, output } = await run('ava', 'tests/harness/self/runner', '--match', 'CI runs every test file once*');
  t.is(code, 0, output);
});

test.serial('ava ends if --match selects nothing in a file that needs servers', async (t) => {
  const { code, output } = await run('ava', 'tests/conformance/queue-groups.test.ts', '--match', 'no such title');
  t.is(code, 1);
  t.regex(output, /find any matching tests/);
});

test.serial('without files, tap selects the system tests', async (t) => {
  const { output } = await run('tap', 'list');
  const listed = output.trim().split('\n').flatMap(testFilesOf);
  t.deepEqual(listed.toSorted(), testFilesOf('system'));
  t.true(listed.every(usesTap));
});

test.serial('without files, ava finds a unit test by its title', async (t) => {
  const { code, output } = await run('ava', '--match', 'the source tree follows its rules');
  t.is(code, 0, output);
  t.regex(output, /\b1 test passed/);
});
