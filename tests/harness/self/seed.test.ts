/**
 * Goal: `TEST_SEED` alone determines what random tests draw, and `TEST_FULL` how many cases. Method: their values are
 * parsed, and a child process samples from fast-check.
 */
import { spawnSync } from 'node:child_process';
import test from '#ava';
import { fc } from '../../support/fast-check.js';
import { parseSeed } from '../../support/seed.js';

const module = JSON.stringify(new URL('../../support/fast-check.js', import.meta.url).href);

const run = (program: string, variables: NodeJS.ProcessEnv) =>
  spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    env: { ...process.env, ...variables },
    encoding: 'utf8',
  });

/** Returns what fast-check draws in a new process, and the other output of that process. */
const draw = (value: string | undefined) =>
  run(`const { fc } = await import(${module}); console.log((await fc.sample(fc.integer(), { numRuns: 8 })).join());`, {
    TEST_SEED: value,
  });

test('a property runs its examples and a tenth of its cases, or all with TEST_FULL=1', (t) => {
  const program = `
    const { fc } = await import(${module});
    for (const parameters of [undefined, { numRuns: 2 }, { numRuns: 52, examples: [[1], [2]] }, { sampleRuns: 40 }]) {
      let runs = 0;
      await fc.assert(fc.property(fc.nat(), () => void runs++), parameters);
      process.stdout.write(runs + ' ');
    }`;
  t.is(run(program, { TEST_FULL: undefined }).stdout, '10 2 7 40 ');
  t.is(run(program, { TEST_FULL: '1' }).stdout, '100 2 52 100 ');
  t.regex(run(program, { TEST_FULL: 'yes' }).stderr, /TEST_FULL must be 0 or 1, not "yes"/);
});

test("a failed property rejects with its seed and the predicate's error", async (t) => {
  const property = fc.property(fc.nat(), () => {
    throw new Error('the reason');
  });
  await t.throwsAsync(fc.assert(property), { message: /seed: \d+.*the reason/s });
});

test('an invalid seed is refused', (t) => {
  t.is(parseSeed('0'), 0);
  t.is(parseSeed('848173'), 848_173);
  for (const value of ['', 'Random', '-1', '1.5', '1e3', ' 7', '4294967296']) {
    t.throws(() => parseSeed(value), { message: /^TEST_SEED must be "random" or a whole number/ }, value);
  }
});

test('without the variable fast-check draws from the fixed seed', (t) => {
  const { stdout } = draw(undefined);
  t.regex(stdout, /^-?\d+(,-?\d+){7}\n$/);
  t.is(draw(String(parseSeed(undefined))).stdout, stdout);
  t.not(draw(String(parseSeed(undefined) + 1)).stdout, stdout);
});

test('a fresh seed is printed, and repeats the run', (t) => {
  const fresh = draw('random');
  const printed = /^TEST_SEED=(\d+)$/m.exec(fresh.stderr)?.[1];
  t.truthy(printed);
  t.is(draw(printed).stdout, fresh.stdout);
  t.true(new Set(Array.from({ length: 10 }, () => parseSeed('random'))).size > 1);
});
