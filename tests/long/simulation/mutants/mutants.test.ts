/**
 * Goal: the simulation finds known bugs; otherwise a pass would mean nothing.
 * Method: that of `npm run sim -- --mutants`. Each mutant runs its recorded seed, and a search follows if that is stale.
 */
import test from '#ava';
import { seededMutantNames } from '../../../simulation/mutants/mutants.js';
import { confirmMutant, describeConfirmation } from '../../../simulation/mutants/search/mutant-search.js';
import { readMutantSeeds } from '../../../simulation/mutants/search/mutant-seeds.js';
import { SeedWorker } from '../../../simulation/pool.js';
import { seedTimeoutMs } from '../../../simulation/samples.js';
import { maxSeeds } from '../seed-limit.js';

const recorded = readMutantSeeds();
let worker: SeedWorker;

test.before(() => {
  worker = new SeedWorker();
});
test.after.always(() => worker.stop());

for (const name of seededMutantNames) {
  test.serial(`the bug "${name}" is found`, async (t) => {
    const run: SeedWorker['run'] = (request) => {
      t.timeout(seedTimeoutMs);
      return worker.run(request);
    };
    const result = await confirmMutant(name, { run, recorded: recorded[name], firstSeed: 1, maxRuns: maxSeeds });
    t.log(describeConfirmation(result));
    t.not(result.found, undefined, `escaped ${maxSeeds} runs`);
    t.deepEqual(result.failures, []);
  });
}
