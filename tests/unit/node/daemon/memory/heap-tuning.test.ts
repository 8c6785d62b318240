/** Goal: a node's heap may grow by half of its live size plus some headroom, and never by more than four times. */
import test from '#ava';
import {
  heapGrowthPercent,
  nextHeadroomBytes,
  youngBufferCollector,
} from '../../../../../src/node/daemon/memory/heap-tuning.js';
import { memoryPlan } from '../../../../../src/node/daemon/memory/memory-plan.js';

const mib = 1024 * 1024;

test('the heap may grow by half of its live size, plus some headroom', (t) => {
  t.is(heapGrowthPercent(20 * mib), 150);
  t.is(heapGrowthPercent(40 * mib), 100);
  t.is(heapGrowthPercent(400 * mib), 55);
  t.is(heapGrowthPercent(1 * mib), 400);
});

test('large values raise the headroom for one full collection, unless the node has a memory limit', (t) => {
  const machine = { nodeBytes: 4096 * mib, availableBytes: 512 * mib, heapBytes: 4096 * mib };
  const unlimited = memoryPlan({ engine: {} }, undefined, machine).heap;
  const limited = memoryPlan({ engine: {} }, 1024 * mib, machine).heap;
  const onPayload = youngBufferCollector();
  onPayload(mib);
  t.is(nextHeadroomBytes(unlimited), 20 * mib);
  onPayload(8 * mib);
  t.is(nextHeadroomBytes(unlimited), 64 * mib);
  t.is(nextHeadroomBytes(unlimited), 20 * mib);
  onPayload(8 * mib);
  t.is(nextHeadroomBytes(limited), 20 * mib);
});
