/**
 * Goal and method: as tests/robustness/api/parity.test.ts, with every misspelt, mistyped and foreign option of every API
 * instead of a sample. `npm run test:long` gives it a fresh seed.
 */
import t from '#tap';
import { openCluster, runDoors } from '../../../support/doors/run.js';
import { testSeed } from '../../../support/seed.js';

const opened = await openCluster(testSeed);
t.teardown(() => opened.close());

t.test('every API returns what the model returns', async (t) => {
  const steps = await runDoors(opened, { percent: 100, kvctlPercent: 100 });
  for (const [api, count] of steps) t.ok(count > 0, `${api}: ${count} steps`);
});
