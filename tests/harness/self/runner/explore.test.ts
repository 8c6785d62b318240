/**
 * Goal: `npm run test:explore` covers every search, and reports a find with a command that replays it.
 * Method: it runs a mutant and a failing command, with seeds that the test supplies.
 */
import { join } from 'node:path';
import test from '#ava';
import { packageRoot } from '../../../../src/base/index.js';
import { usage } from '../../../simulation/options.js';
import { runProgram } from '../../../support/cluster.js';
import { explore } from '../../runner/explore/explore.js';
import { commandSearch, type SeedSearch, simulationSearch } from '../../runner/explore/searches.js';

const run = (program: string, ...args: string[]) => runProgram(join(packageRoot(), 'dist/tests', program), args);

/** Ends at the first find, or after `maxRuns`. */
async function exploreUpTo(maxRuns: number, ...groups: (readonly SeedSearch[])[]) {
  const lines: string[] = [];
  let [seed, runs] = [0, 0];
  const isOver = (): boolean => lines.length > 0 || runs++ >= maxRuns;
  const code = await explore({ groups, jobs: 1, nextSeed: () => ++seed, isOver, print: (text) => lines.push(text) });
  return { code, output: lines.join('\n') };
}

test('a failing seed of the simulation is reported with a command that fails in the same way', async (t) => {
  const { code, output } = await exploreUpTo(50, [simulationSearch('--mutant suffix-not-truncated')]);
  t.is(code, 1);
  const [, flags = '', failure = ''] = /^FOUND npm run sim -- (.*)\n +(.*)/.exec(output) ?? [];
  const replay = await run('simulation/main.js', ...flags.split(' '));
  t.is(replay.code, 1);
  t.true(JSON.parse(replay.stderr).failure.message.startsWith(failure), failure);
});

test('a command that fails is a find, and so is a run that throws', async (t) => {
  const failing = await exploreUpTo(5, [commandSearch((seed) => `echo seed ${seed}; test ${seed} != 3`)]);
  t.is(failing.code, 1);
  t.regex(failing.output, /^FOUND echo seed 3; test 3 != 3\n +seed 3\n/);
  const throwing = await exploreUpTo(1, [{ commandOf: String, run: () => Promise.reject(new Error('ended')) }]);
  t.is(throwing.code, 1);
  t.regex(throwing.output, /^FOUND 2\n +ended\n/);
});

test('each search of a group runs before any runs again, and no find gives exit code 0', async (t) => {
  const searches = [1, 2, 3].map(() => commandSearch(() => 'true'));
  t.deepEqual(await exploreUpTo(3, searches), { code: 0, output: '3 runs of 3 of 3 searches; finds: 0' });
});

test('the searches cover every mode of the simulation, and the test files that use the seed', async (t) => {
  const stdout = String((await run('harness/runner/explore/main.js', '--list')).stdout);
  const modeHelp = usage.slice(usage.indexOf('  --store'), usage.indexOf('  --faults'));
  const flags: readonly string[] = modeHelp.match(/(?<=^ {2})--\S+/gm) ?? [];
  t.true(flags.includes('--calls'));
  t.deepEqual(
    flags.filter((flag) => !stdout.includes(` ${flag} `)),
    [],
  );
  // These import the seed directly, through fast-check, and through two helpers.
  for (const path of ['long/system/api/fuzz', 'conformance/engine', 'simulation/calls/seeds'])
    t.true(stdout.includes(`TEST_SEED=SEED npm test -- ${path}.test.ts\n`), path);
  t.false(stdout.includes('self/runner/scheduler'));
  t.is((await run('harness/runner/explore/main.js', '--only', 'no such search')).code, 2);
});
