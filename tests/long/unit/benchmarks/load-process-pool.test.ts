/** Goal: merged slices give the figures of one run of their total length. */
import { createHistogram } from 'node:perf_hooks';
import test from '#ava';
import { mergeSlices, type Slice } from '../../../harness/benchmarks/load-process-pool.js';

function sliceOf(operations: number, seconds: number, latencyMs: number): Slice {
  const histogram = createHistogram();
  for (let index = 0; index < operations; index++) histogram.record(latencyMs * 1000);
  return {
    perSecond: operations / seconds,
    seconds,
    latencies: [histogram.export()],
    ...{ p50Ms: latencyMs, p99Ms: latencyMs, p999Ms: latencyMs, errors: { TIMEOUT: 1 }, missed: 2 },
    ...{ clientCores: 0.5, clientBusy: 0.5, serverCores: seconds, setting: { route: 'spread', processes: 1 } },
  };
}

test('a slow slice counts by its time in the rates, and by its operations in the percentiles', (t) => {
  t.like(mergeSlices([sliceOf(995, 1, 0.5), sliceOf(5, 3, 1)]), {
    perSecond: 250,
    serverCores: 2.5,
    p99Ms: 0.5,
    p999Ms: 1,
    errors: { TIMEOUT: 2 },
    missed: 4,
  });
});
