/** Goal: whatever `engine.cacheBytes` says, a node starts, and plans no more memory than its machine and V8 can give. */
import test from '#ava';
import { memoryPlan } from '../../../../src/node/daemon/memory-plan.js';
import { defaultCacheBytes } from '../../../../src/protocol/config/index.js';

const [mebibyte, gibibyte] = [2 ** 20, 2 ** 30];
const planOf = (cacheBytes: number | undefined, nodeBytes: number, boundBytes?: number, heapBytes = 4 * gibibyte) =>
  memoryPlan({ engine: cacheBytes === undefined ? {} : { cacheBytes } }, boundBytes, { nodeBytes, heapBytes });

test('a cache that the machine can hold has the configured size', (t) => {
  for (const cacheBytes of [0, 1, 4 * gibibyte]) {
    const { store, warning } = planOf(cacheBytes, 8 * gibibyte);
    t.deepEqual([store.cacheBytes, warning], [cacheBytes, undefined]);
  }
  t.is(planOf(undefined, 20 * mebibyte).store.cacheBytes, defaultCacheBytes);
});

test('a larger cache is cut to half of the machine, and to 16 GiB, with a warning', (t) => {
  const small = planOf(Number.MAX_SAFE_INTEGER, 8 * gibibyte);
  t.is(small.store.cacheBytes, 4 * gibibyte);
  t.regex(small.warning ?? '', /half of this node's share/);
  for (const boundBytes of [undefined, 200 * gibibyte]) {
    const large = planOf(64 * gibibyte, 256 * gibibyte, boundBytes);
    t.is(large.store.cacheBytes, 16 * gibibyte);
    t.regex(large.warning ?? '', /the maximum of one node/);
  }
});

test('eviction orders take at most half of the heap together, and fit into a Map', (t) => {
  for (const boundBytes of [undefined, 64 * gibibyte]) {
    const { orderBytes, policyBytes } = planOf(16 * gibibyte, 64 * gibibyte, boundBytes, gibibyte).store;
    t.deepEqual([orderBytes, policyBytes], [256 * mebibyte, 256 * mebibyte]);
    const roomy = planOf(16 * gibibyte, 64 * gibibyte, boundBytes, 32 * gibibyte).store;
    t.deepEqual([roomy.orderBytes, roomy.policyBytes], [768 * mebibyte, 768 * mebibyte]);
  }
});

test('under a memory limit the cache grows with the limit, and its policies take at most a fifth', (t) => {
  const freeBytes = 10 * gibibyte;
  t.is(planOf(undefined, 64 * gibibyte, 96 * mebibyte + freeBytes).store.cacheBytes, 2 * gibibyte);
  t.is(planOf(200 * mebibyte, 64 * gibibyte, 496 * mebibyte).store.policyBytes, 80 * mebibyte);
});
