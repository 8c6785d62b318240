/**
 * Goal: the simulation finds known bugs; otherwise a pass would mean nothing.
 * Method: the quickly found mutants of `mutants.ts` are enabled one at a time, each in its own process. `npm run sim --
 * --mutants` searches for all of them.
 */
import test from '#ava';
import type { FaultKind } from '../../simulation/faults.js';
import { modeOfMutant, type SeedResult } from '../../simulation/mode.js';
import type { MutantName } from '../../simulation/mutants.js';
import { runPool } from '../../simulation/pool.js';
import { seedTimeoutMs } from '../../simulation/samples.js';
import { isSplitMutant } from '../../simulation/split-mutants.js';
import { maxSeeds } from './mutant-search.js';

/**
 * Each mutant with the faults that expose it soonest. `from` is the seed at which it was last found, a hint that only
 * shortens the search.
 */
const bugs: readonly (readonly [mutant: MutantName, kinds: readonly FaultKind[], from?: number])[] = [
  ['vote-not-persisted', ['kill', 'power-loss', 'leader-crash', 'loss']],
  ['acknowledged-before-sync', ['power-loss', 'power-loss-all', 'slow-disk', 'leader-crash'], 144],
  ['truncated-without-conflict', ['reorder', 'slow-disk'], 32],
  ['acknowledge-after-one', ['leader-crash', 'partition']],
  ['read-without-quorum', ['partition', 'link', 'one-way'], 270],
  ['follower-read-before-commit', ['delay']],
  ['duplicate-applied-twice', ['loss', 'delay']],
  ['id-forgotten', ['loss', 'delay']],
  ['replica-id-reused', ['bit-flip', 'membership', 'delay']],
  ['applied-index-not-atomic', ['power-loss', 'power-loss-all']],
  ['damage-taken-for-a-torn-tail', ['bit-flip']],
  ['iterator-unverified', ['damaged-value'], 8],
  ['reserve-ignored', ['full-disk']],
  ['index-after-data', ['kill']],
  ['quorum-read-ignores-the-log', ['delay', 'partition', 'loss']],
  ['scan-not-waited-for', ['partition', 'link', 'one-way', 'delay'], 30],
  ['move-not-waited-for', ['join', 'drain', 'move']],
  ['map-not-read-again', ['join', 'drain', 'kill', 'transfer'], 90],
  ['founded-without-asking', ['lose-disk', 'kill'], 12],
  ['level-raised-unprepared', ['update', 'kill', 'die']],
  ['clock-without-objects', ['kill', 'partition']],
  ['removed-before-given', ['kill', 'partition']],
  ['own-clock-trusted', ['partition', 'link']],
  ['expiry-by-one-clock', ['partition', 'link'], 31],
  ['counter-never-expires', ['partition', 'link']],
  ['tombstones-fill-the-map', ['partition', 'link']],
  ['progress-before-events', ['kill', 'partition']],
  ['ring-kept-over-snapshot', ['kill', 'partition', 'loss']],
  ['decide-after-abort', ['kill', 'partition', 'loss']],
  ['barrier-of-another-term', ['kill', 'delay']],
  ['finish-during-hold', ['kill', 'delay']],
  ['clock-before-disk', ['power-loss', 'slow-disk', 'partition'], 61],
  ['sessions-not-copied', ['delay'], 32],
  ['revision-from-zero', ['delay']],
  ['snapshot-clears-the-other-half', ['kill', 'partition'], 224],
  ['split-while-moving', ['join', 'move', 'drain'], 6],
  ['lock-not-copied', ['delay'], 178],
];

/** A split that stalls is a finding only for `split-while-moving`: a half that begins where the map does not place it never has a leader. */
const isFinding = (mutant: MutantName, { failure }: SeedResult): boolean =>
  failure !== undefined && (failure.check !== 'liveness' || !isSplitMutant(mutant) || mutant === 'split-while-moving');

for (const [mutant, kinds, from = 1] of bugs) {
  test.serial(`the bug "${mutant}" is found`, async (t) => {
    t.timeout(seedTimeoutMs);
    let found: SeedResult | undefined;
    const onResult = (result: SeedResult): boolean => {
      t.timeout(seedTimeoutMs);
      if (isFinding(mutant, result)) found = result;
      return found === undefined;
    };
    const mode = { ...modeOfMutant(mutant), kinds };
    await runPool({ from, seeds: maxSeeds, checkEvery: 0, jobs: 1, mode, mutant, onResult });
    t.not(found, undefined, `escaped ${maxSeeds} seeds`);
    t.log(`seed ${found?.seed}: ${found?.failure?.check}`);
  });
}
