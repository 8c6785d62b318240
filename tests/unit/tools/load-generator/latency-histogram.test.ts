/**
 * Goal: percentiles are accurate to the width of a bucket. Method: comparison with sorted values, and with Node's
 * histogram.
 */
import { createHistogram } from 'node:perf_hooks';
import test from '#ava';
import { bucketOf, LatencyHistogram, upperBoundOf } from '../../../../src/tools/load-generator/index.js';
import { fc } from '../../../support/fast-check.js';

test('a bucket holds values that differ by at most 1.6 %, and its longest is among them', async (t) => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 2 ** 36 }), (micros) => {
      const longest = upperBoundOf(bucketOf(micros));
      return bucketOf(longest) === bucketOf(micros) && Math.abs(longest - micros) <= Math.max(0.5, micros * 0.008);
    }),
  );
  for (let power = 0; power <= 36; power++) t.true(bucketOf(2 ** power) > bucketOf(2 ** power - 1), `2^${power}`);
});

test('the error is a thousandth at most, up to the longest latency that is a whole number', async (t) => {
  await fc.assert(
    fc.property(fc.maxSafeNat(), (micros) => {
      const longest = upperBoundOf(bucketOf(micros));
      return longest >= micros && longest - micros <= micros / 1000 && bucketOf(longest) === bucketOf(micros);
    }),
  );
  for (let power = 0; power <= 52; power++) t.is(bucketOf(2 ** power), bucketOf(2 ** power - 1) + 1, `2^${power}`);
});

test('percentiles are those of the values, also when they were recorded in two processes', async (t) => {
  await fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 1, max: 10_000_000 }), { minLength: 1, maxLength: 300 }),
      fc.nat(300),
      fc.constantFrom(1, 50, 99, 99.9, 100),
      (values, cut, percent) => {
        const parts = [new LatencyHistogram(), new LatencyHistogram()];
        for (const [at, value] of values.entries()) parts[at < cut ? 0 : 1]?.record(value);
        const whole = new LatencyHistogram();
        for (const part of parts) whole.add(part.toCounts());
        const sorted = [...values].sort((a, b) => a - b);
        const wanted = sorted[Math.max(0, Math.ceil((percent / 100) * values.length) - 1)] ?? 0;
        return bucketOf(whole.percentile(percent)) === bucketOf(wanted);
      },
    ),
  );
  t.is(new LatencyHistogram().percentile(99), 0);
});

test('it agrees with the HDR histogram of Node, which produced the released figures', async (t) => {
  const micros = fc.oneof(fc.integer({ min: 1, max: 5000 }), fc.integer({ min: 1, max: 3_600_000_000 }));
  await fc.assert(
    fc.property(fc.array(micros, { minLength: 1000, maxLength: 1000 }), (values) => {
      const [ours, theirs] = [
        new LatencyHistogram(),
        createHistogram({ lowest: 1, highest: 3_600_000_000, figures: 3 }),
      ];
      for (const value of values) {
        ours.record(value);
        theirs.record(value);
      }
      // The longest latency itself is known exactly here.
      const longest = values.reduce((a, b) => Math.max(a, b));
      for (const percent of [1, 50, 90, 99, 99.9, 100]) {
        t.is(ours.percentile(percent), Math.min(theirs.percentile(percent), longest), `${percent} %`);
      }
      t.true(Math.abs(ours.latencyMs().mean * 1000 - theirs.mean) <= theirs.mean / 1000);
    }),
    { numRuns: 30 },
  );
});

test('a percentile uses the nearest rank, also when a floating-point product is slightly too large', (t) => {
  for (const thousands of [1, 2, 3, 7, 100]) {
    const histogram = new LatencyHistogram();
    for (let at = 0; at < thousands * 1000; at++) histogram.record(at < thousands * 999 ? 1 : 2000);
    t.is(histogram.percentile(99.9), 1, `${thousands},000 latencies, a thousandth of them long`);
    histogram.record(2000);
    t.is(histogram.percentile(99.9), 2000);
  }
});

test('mean and maximum are exact, whatever the length; no latency is too long', (t) => {
  const histogram = new LatencyHistogram();
  const dayMicros = 86_400_000_000;
  for (const micros of [0, 0.4, 1_234_567, dayMicros, 400 * dayMicros + 1]) histogram.record(micros);
  const { mean, max, p50 } = histogram.latencyMs();
  t.is(max, (400 * dayMicros + 1) / 1000);
  t.is(mean, (1_234_567 + 401 * dayMicros + 1) / 5 / 1000);
  t.true(Math.abs(p50 - 1234.567) <= 1.3);
  t.is(histogram.percentile(100), 400 * dayMicros + 1);
  const copy = new LatencyHistogram();
  copy.add(JSON.parse(JSON.stringify(histogram.toCounts())));
  t.deepEqual(copy.latencyMs(), histogram.latencyMs());
  t.throws(() => histogram.record(Number.NaN), { instanceOf: RangeError });
  histogram.reset();
  t.deepEqual(histogram.latencyMs(), { mean: 0, p50: 0, p90: 0, p99: 0, p999: 0, max: 0 });
});
