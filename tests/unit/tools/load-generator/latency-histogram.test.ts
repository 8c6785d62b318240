/** Goal: the statistics of a histogram are those of its latencies, within 0.1 %. Method: comparison with sorted values. */
import { createHistogram } from 'node:perf_hooks';
import test from '#ava';
import { latencyMsOf, mergeHistograms, recordLatency } from '../../../../src/tools/load-generator/index.js';
import { fc } from '../../../support/fast-check.js';

function histogramOf(latenciesMs: readonly number[]) {
  const histogram = createHistogram();
  for (const ms of latenciesMs) recordLatency(histogram, ms);
  return histogram;
}

const isNear = (found: number, expected: number): boolean => Math.abs(found - expected) <= expected / 1000;

test('the statistics are those of the values, also when two histograms are merged', async (t) => {
  const latencies = fc.array(
    fc.integer({ min: 1, max: 10_000_000 }).map((micros) => micros / 1000),
    { minLength: 1, maxLength: 300, size: 'max' },
  );
  await fc.assert(
    fc.property(latencies, fc.nat(300), (values, cut) => {
      const found = latencyMsOf(mergeHistograms([values.slice(0, cut), values.slice(cut)].map(histogramOf)));
      const sorted = values.toSorted((a, b) => a - b);
      for (const [name, perMille] of Object.entries({ p50: 500, p90: 900, p99: 990, p999: 999, max: 1000 })) {
        const expected = sorted[Math.ceil((perMille * values.length) / 1000) - 1] as number;
        t.true(isNear(found[name as keyof typeof found], expected), name);
      }
      t.true(isNear(found.mean, values.reduce((sum, ms) => sum + ms) / values.length));
    }),
  );
});

test('the p99.9 shows the slow latencies as soon as they are more than a thousandth', (t) => {
  for (const thousands of [1, 2, 3, 7, 100]) {
    const histogram = histogramOf(Array.from({ length: thousands * 1000 }, (_, at) => (at < thousands * 999 ? 1 : 2)));
    t.is(latencyMsOf(histogram).p999, 1, `${thousands},000 latencies, a thousandth of them long`);
    recordLatency(histogram, 2);
    t.is(latencyMsOf(histogram).p999, 2);
  }
  t.is(latencyMsOf(histogramOf([...new Array<number>(599).fill(1), 2])).p999, 2);
});

test('no latency is too short or too long', (t) => {
  const yearMs = 365 * 86_400_000;
  const { p50, max } = latencyMsOf(histogramOf([0, 0.0004, yearMs]));
  t.is(p50, 0);
  t.true(isNear(max, yearMs));
  t.throws(() => histogramOf([Number.NaN]), { instanceOf: RangeError });
});
