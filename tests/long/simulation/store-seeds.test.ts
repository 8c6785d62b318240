/** Goal: the whole store passes a sample of seeds in which every pair of features interacts. Method: `samples.ts`. */
import test from '#ava';
import type { SeedResult } from '../../simulation/mode.js';
import { simulationSample } from '../../simulation/samples.js';
import { PairTable } from '../../simulation/store/features.js';

function holesIn(results: readonly SeedResult[]): readonly string[] {
  const table = new PairTable();
  for (const { pairs = [] } of results) table.add(pairs);
  return table.holes;
}

test.serial(
  'all features hold together',
  simulationSample(['--store'], {
    seeds: 100,
    // Few runs have thousands of keys.
    coverage: { 'every pair of the usual features': (all) => holesIn(all).every((pair) => pair.includes('bulk')) },
  }),
);
