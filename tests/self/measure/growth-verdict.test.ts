/** Goal: `npm run measure -- growth` tells a cost that grows with its job from one that grows faster. */
import test from '#ava';
import { sampleCost } from '../../measure/growth/sampling.js';
import { growthOf } from '../../measure/growth/verdict.js';

const isTooFast = (usual: readonly number[], large: readonly number[], jobRatio: number): boolean => {
  const costOf = ([processorMs = 0, addedMebibytes = 0]: readonly number[]) => ({ processorMs, addedMebibytes });
  return growthOf(costOf(usual), costOf(large), jobRatio).isTooFast;
};

test('a linear cost passes only where the job grows too, and a quadratic one never', (t) => {
  t.false(isTooFast([100, 30], [1000, 300], 10));
  t.true(isTooFast([100, 0], [1000, 0], 1));
  t.true(isTooFast([100, 30], [100, 300], 1));
  t.true(isTooFast([100, 0], [10_000, 0], 10));
});

test('a ratio of two tiny costs is noise', (t) => {
  t.false(isTooFast([1, 0], [20, 10], 1));
});

/** Samples an operation whose usual cost is 50 ms. The last of `runsMs` repeats. */
async function sample(runsMs: readonly number[], firstRunMebibytes = 0) {
  const usual = { processorMs: 50, addedMebibytes: 0 };
  let runs = 0;
  const measureRun = async () => ({
    processorMs: runsMs[Math.min(runs++, runsMs.length - 1)] as number,
    addedMebibytes: runs === 1 ? firstRunMebibytes : 0,
  });
  const cost = await sampleCost({ measureRun, pause: async () => {} }, { usual, jobRatio: 1 });
  return { runs, isTooFast: growthOf(usual, cost, 1).isTooFast };
}

test('other work during several runs in a row is not growth', async (t) => {
  t.deepEqual(await sample([55]), { runs: 3, isTooFast: false });
  t.deepEqual(await sample([250, 190, 160, 55]), { runs: 4, isTooFast: false });
});

test('processor time that grows in every run fails, and so does memory that grows in one', async (t) => {
  t.deepEqual(await sample([250, 155]), { runs: 6, isTooFast: true });
  t.deepEqual(await sample([55], 100), { runs: 3, isTooFast: true });
});
