/** Goal: the whole store passes a sample of seeds in which every pair of features interacts. Method: `samples.ts`. */
import test from '#ava';
import type { SeedResult } from '../../../simulation/mode.js';
import { missingKindCount, simulationSample } from '../../../simulation/samples.js';
import { PairTable } from '../../../simulation/store/features.js';
import { isFullRun } from '../../../support/sampled.js';

function holesIn(results: readonly SeedResult[]): readonly string[] {
  const table = new PairTable();
  for (const { pairs = [] } of results) table.add(pairs);
  return table.uncoveredPairs;
}

test.serial(
  'all features hold together',
  simulationSample(['--store'], {
    seeds: 100,
    sampleSeeds: 4,
    // Few runs have thousands of keys. No small sample has every pair.
    coverage: isFullRun
      ? { 'every pair of the usual features': (all) => holesIn(all).every((pair) => pair.includes('bulk')) }
      : {},
  }),
);

const strayVariants = [
  'before-founding',
  'during-founding',
  'after-founding',
  'same-name',
  'other-name',
  'minority',
  'majority',
  'higher-epoch',
  'with-hints',
  'later-generation',
  'level-15',
  'withdrawn',
].map((variant) => `stray-${variant}`);

test.serial(
  'old machines of every kind leave a new cluster alone',
  simulationSample(
    ['--store', '--on', 'new-cluster,old-machines,upgrade,recovery,leaderless,move', '--off', 'others'],
    {
      seeds: 30,
      coverage: isFullRun
        ? Object.fromEntries(strayVariants.map((variant) => [variant, (all) => missingKindCount(all, [variant]) === 0]))
        : { 'half of the variants': (all) => missingKindCount(all, strayVariants) <= strayVariants.length / 2 },
    },
  ),
);
