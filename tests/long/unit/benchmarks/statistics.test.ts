/** Goal: medians and ratios are computed correctly. */
import test from '#ava';
import { medianRangeOf, ratioOf } from '../../../harness/benchmarks/index.js';
import { estimateRatio, type PairedSlices } from '../../../harness/benchmarks/ratio-estimate.js';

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

/** Slices whose blocks have these ratios. */
const blocks = (...ratios: number[]): PairedSlices => [
  ratios.flatMap((ratio) => [100 * ratio, 100 * ratio]),
  ratios.flatMap(() => [100, 100]),
];

test("the interval of a few blocks is Student's, on the logarithms", (t) => {
  // The standard error is 0.1 / √3, and t is 4.303.
  t.deepEqual(estimateRatio([blocks(Math.exp(-0.1), 1, Math.exp(0.1))]), { throughput: 1, interval: [0.78, 1.282] });
});

test('a stall in one block of five changes neither the ratio nor its interval', (t) => {
  for (const stalled of [0, 0.1, 10])
    t.deepEqual(estimateRatio([blocks(2, 2, stalled, 2, 2)]), { throughput: 2, interval: [2, 2] });
});

test('the interval includes the ratio of every repeat', (t) => {
  const repeats = [0.9, 1, 1, 1, 1.2].map((ratio) => blocks(ratio, ratio, ratio, ratio));
  t.deepEqual(estimateRatio(repeats), { throughput: 1, interval: [0.9, 1.2] });
});

test('one block gives no interval, and blocks without responses give no ratio', (t) => {
  t.deepEqual(estimateRatio([blocks(2)]), { throughput: 2 });
  t.is(estimateRatio([blocks(0, 1)]), undefined);
  t.is(estimateRatio([]), undefined);
});
