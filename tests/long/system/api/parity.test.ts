/**
 * Goal and method: as tests/robustness/api/parity.test.ts, with every misspelt, mistyped and foreign option of every API
 * if `TEST_FULL=1`, and otherwise with a larger sample. The long tier gives it a fresh seed.
 */
import t from '#tap';
import { openCluster, runDoors } from '../../../support/doors/run.js';
import { sampled } from '../../../support/sampled.js';
import { testSeed } from '../../../support/seed.js';

const opened = await openCluster(testSeed);
t.teardown(() => opened.close());

t.test('every API returns what the model returns', async (t) => {
  const steps = await runDoors(opened, { percent: sampled(100, 20), kvctlPercent: sampled(100) });
  for (const [api, count] of steps) t.ok(count > 0, `${api}: ${count} steps`);
});
