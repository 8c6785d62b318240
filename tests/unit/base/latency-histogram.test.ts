import test from '#ava';
import { compactTimestampOf, FixedLatencyHistogram, latencyBoundsMs } from '../../../src/base/index.js';
import { fc } from '../../support/fast-check.js';

test('a latency is counted under the first bound that it does not exceed', async (t) => {
  await fc.assert(
    fc.property(fc.double({ min: 0, max: 40_000, noNaN: true }), fc.nat(2 ** 40), (tookMs, sinceMs) => {
      const latencies = new FixedLatencyHistogram();
      latencies.record(compactTimestampOf(sinceMs), compactTimestampOf(sinceMs + tookMs));
      const { counts, sumMs } = latencies.stats;
      const at = counts.indexOf(1);
      t.is(counts.filter((count) => count > 0).length, 1);
      // The sum is reported in sixteenths of a millisecond.
      t.true(Math.abs(sumMs - tookMs) <= 1 / 16, `${tookMs} as ${sumMs}`);
      t.true(sumMs <= (latencyBoundsMs[at] ?? Number.POSITIVE_INFINITY), `${sumMs} below ${latencyBoundsMs[at]}`);
      t.true(sumMs > (latencyBoundsMs[at - 1] ?? -1), `${sumMs} above ${latencyBoundsMs[at - 1]}`);
    }),
  );
});

test('a negative duration counts as zero', (t) => {
  const latencies = new FixedLatencyHistogram();
  latencies.record(compactTimestampOf(5000), compactTimestampOf(4000));
  t.deepEqual([latencies.stats.counts[0], latencies.stats.sumMs], [1, 0]);
});
