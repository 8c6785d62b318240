/** Goal: value files pass a larger sample of seeds, and their mutants fail it. Method: `value-simulation.ts`. */
import test from '#ava';
import { assertNotStale } from '../../../simulation/mutants/search/stale-mutant.js';
import { valueMutants } from '../../../simulation/mutants/value-mutants.js';
import { seedTimeoutMs, valueSample } from '../../../simulation/samples.js';
import { runValueSeed, zeroValueCounts } from '../../../simulation/value-simulation.js';
import { maxSeeds } from '../seed-limit.js';

const counted = Object.keys(zeroValueCounts) as (keyof typeof zeroValueCounts)[];

test.serial(
  'one engine with value files agrees with a map under every kind of fault',
  valueSample({
    seeds: 360,
    sampleSeeds: 36,
    coverage: Object.fromEntries(counted.map((name) => [name, (all) => all.some(({ counts }) => counts[name] > 0)])),
  }),
);

for (const [name, switchOn] of Object.entries(valueMutants)) {
  test.serial(`the bug "${name}" is found`, async (t) => {
    t.teardown(switchOn());
    for (let seed = 1; seed <= maxSeeds; seed++) {
      t.timeout(seedTimeoutMs);
      const { failure } = await runValueSeed(seed);
      if (failure === undefined) continue;
      assertNotStale(name, seed, failure);
      t.log(`seed ${seed}: ${failure.message}`);
      t.true(['value', 'prefix', 'space'].includes(failure.check), failure.message);
      return;
    }
    t.fail(`escaped ${maxSeeds} seeds`);
  });
}
