/**
 * Goal: every mutant has a recorded seed, and a search credits a mutant only with its own failures. Method: searches over
 * runs with scripted results. `npm run sim -- --mutants` runs the real ones.
 */
import test from '#ava';
import { LeaderlessService } from '../../../../src/node/leaderless/index.js';
import { ElectionTimer } from '../../../../src/raft/election/election-timer.js';
import { RecoveryMapBuilder } from '../../../../src/tools/recovery/recovery-map.js';
import { parseOptions } from '../../options.js';
import { mutationHooks, seededMutantNames } from '../mutants.js';
import { withMutant } from '../with-mutant.js';
import { confirmMutant } from './mutant-search.js';
import { readMutantSeeds } from './mutant-seeds.js';
import { triggers } from './mutant-triggers.js';

test('every mutant has valid flags and a recorded seed', (t) => {
  const recorded = Object.keys(readMutantSeeds());
  t.deepEqual(recorded.toSorted(), seededMutantNames.toSorted(), 'run: npm run sim -- --mutants --record --only NAME');
  for (const { flags } of Object.values(triggers)) t.notThrows(() => parseOptions(flags.split(' ')), flags);
});

/** `failing` has the failed check of each run, by `seed/variant`. The recorded run is 7/1. */
async function search(failing: Readonly<Record<string, string>>) {
  const tried: string[] = [];
  const result = await confirmMutant('reserve-ignored', {
    recorded: { seed: 7, variant: 1 },
    firstSeed: 1,
    maxRuns: 5,
    run: async ({ seed, mode, mutant }) => {
      const run = `${seed}/${mode.variant}${mutant === undefined ? ' control' : ''}`;
      tried.push(run);
      const check = failing[run];
      return { failure: check === undefined ? undefined : { check, message: '' } };
    },
  });
  return { ...result, tried };
}

test('a recorded run that fails only with the mutant confirms it', async (t) => {
  const { tried, isStale, found } = await search({ '7/1': 'reserve' });
  t.deepEqual([tried, isStale, found], [['7/1', '7/1 control'], false, { seed: 7, variant: 1, check: 'reserve' }]);
});

test('a stale seed starts a search among its variants and new seeds, in which a stall does not count', async (t) => {
  const { tried, isStale, found } = await search({ '1/0': 'liveness', '7/2': 'reserve' });
  t.deepEqual(tried, ['7/1', '7/0', '1/0', '2/0', '7/2', '7/2 control']);
  t.deepEqual([isStale, found], [true, { seed: 7, variant: 2, check: 'reserve' }]);
});

test('a run that also fails without the mutant is reported, and confirms nothing', async (t) => {
  const { found, runs, failures } = await search({ '7/1': 'reserve', '7/1 control': 'commit' });
  t.deepEqual([found, runs], [undefined, 5]);
  t.deepEqual(failures, ['npm run sim -- --dense --faults full-disk --seed 7 --variant 1 (commit)']);
});

test.serial('methods, getters, static methods and hooks are restored after a run with a mutant', async (t) => {
  const cases = [
    ['revision-reused-after-recovery', RecoveryMapBuilder.prototype],
    ['vote-while-hearing-a-leader', ElectionTimer.prototype],
    ['actor-kept-over-restart', LeaderlessService],
    ['vote-not-persisted', mutationHooks],
  ] as const;
  for (const [name, target] of cases) {
    const members = (): unknown[] =>
      Object.values(Object.getOwnPropertyDescriptors(target)).map(({ value, get }) => value ?? get);
    const before = members();
    t.notDeepEqual(await withMutant(name, async () => members()), before, name);
    t.deepEqual(members(), before, name);
  }
});
