/** Goal: medians and ratios are computed correctly. */
import test from '#ava';
import { medianRangeOf, ratioOf } from '../../../harness/benchmarks/index.js';

test('the median is the middle value', (t) => {
  t.deepEqual(medianRangeOf([3, 1, 2]), { median: 2, min: 1, max: 3 });
  t.deepEqual(medianRangeOf([4, 1, 2, 3]), { median: 2.5, min: 1, max: 4 });
  t.deepEqual(medianRangeOf([10, 9]), { median: 9.5, min: 9, max: 10 });
  t.deepEqual(medianRangeOf([5]), { median: 5, min: 5, max: 5 });
  t.true(Number.isNaN(medianRangeOf([]).median));
});

test('a ratio with a zero divisor is undefined', (t) => {
  t.is(ratioOf(10, 4), 2.5);
  t.is(ratioOf(0, 4), 0);
  t.is(ratioOf(10, 0), undefined);
  t.is(ratioOf(Number.NaN, 4), undefined);
});
