/** Goal: a node's heap may grow by half of its live size plus 20 MiB, and never by more than four times. */
import test from '#ava';
import { heapGrowthPercent } from '../../../../src/node/daemon/memory/heap-tuning.js';

const mib = 1024 * 1024;

test('the heap may grow by half of its live size, plus some headroom', (t) => {
  t.is(heapGrowthPercent(20 * mib), 150);
  t.is(heapGrowthPercent(40 * mib), 100);
  t.is(heapGrowthPercent(400 * mib), 55);
  t.is(heapGrowthPercent(1 * mib), 400);
});
