/** Goal: `npm run measure -- growth` tells a cost that grows with its job from one that grows faster. */
import test from '#ava';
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
