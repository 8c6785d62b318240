/** Goal: whatever `engine.cacheBytes` says, a node starts, and plans no more memory than its machine and V8 can give. */
import test from '#ava';
import { lowestCgroupLimit } from '../../../../../src/node/daemon/memory/cgroup-limit.js';
import { machineMemory } from '../../../../../src/node/daemon/memory/machine-memory.js';
import { memoryPlan, withinDiskReserve } from '../../../../../src/node/daemon/memory/memory-plan.js';
import { defaultCacheBytes } from '../../../../../src/protocol/config/index.js';

const [mebibyte, gibibyte] = [2 ** 20, 2 ** 30];
const planOf = (cacheBytes: number | undefined, nodeBytes: number, boundBytes?: number, heapBytes = 4 * gibibyte) =>
  memoryPlan({ engine: cacheBytes === undefined ? {} : { cacheBytes } }, boundBytes, {
    nodeBytes,
    availableBytes: nodeBytes,
    heapBytes,
  });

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
    t.regex(large.warning ?? '', /the maximum for one node/);
  }
});

test('eviction orders take at most half of the heap together, and fit into a Map', (t) => {
  for (const boundBytes of [undefined, 64 * gibibyte]) {
    const { evictionOrderBytes, policyBytes } = planOf(16 * gibibyte, 64 * gibibyte, boundBytes, gibibyte).store;
    t.deepEqual([evictionOrderBytes, policyBytes], [256 * mebibyte, 256 * mebibyte]);
    const roomy = planOf(16 * gibibyte, 64 * gibibyte, boundBytes, 32 * gibibyte).store;
    t.deepEqual([roomy.evictionOrderBytes, roomy.policyBytes], [768 * mebibyte, 768 * mebibyte]);
  }
});

test('under a memory limit the cache grows with the limit, and its policies take at most a fifth', (t) => {
  const freeBytes = 10 * gibibyte;
  t.is(planOf(undefined, 64 * gibibyte, 96 * mebibyte + freeBytes).store.cacheBytes, 2 * gibibyte);
  t.is(planOf(200 * mebibyte, 64 * gibibyte, 496 * mebibyte).store.policyBytes, 80 * mebibyte);
});

/** The value cache, the block cache and a write buffer, in MiB. */
function sizesOn(machineGibibytes: number, limitBytes: number | undefined, processes = 1, stated?: string) {
  const system = { machineBytes: machineGibibytes * gibibyte, limitBytes };
  const machine = machineMemory({ processes }, { RINGRAFT_AVAILABLE_MEMORY: stated }, system);
  const { store, engine, guardLimits } = memoryPlan({ engine: {} }, undefined, machine);
  const sizes = [store.cacheBytes, engine?.blockCacheBytes, engine?.writeBufferBytes, guardLimits?.boundBytes];
  return sizes.flatMap((bytes) => (bytes === undefined ? [] : Math.round(bytes / mebibyte)));
}

test('defaults follow the limit of the container, or else a quarter of the machine, divided among the processes', (t) => {
  for (const noLimit of [undefined, 0, 2 ** 64]) t.deepEqual(sizesOn(16, noLimit), [749, 187, 64]);
  t.deepEqual(sizesOn(64, 4 * gibibyte), [749, 187, 64]);
  t.deepEqual(sizesOn(64, 4 * gibibyte, 4), [134, 34, 36]);
  t.deepEqual(sizesOn(1024, undefined), [16_384, 1024, 64]);
  t.deepEqual(sizesOn(64, 512 * mebibyte), [32]);
  t.deepEqual(sizesOn(2, undefined), [32]);
});

test('the limit of a cgroup further up is shared, so it counts as the size of the machine', (t) => {
  const availableWith = (cgroups: string, files: Readonly<Record<string, string>>, limitBytes = 0): number => {
    const read = (path: string) =>
      path === '/proc/self/cgroup' ? cgroups : files[path.replace('/sys/fs/cgroup/', '')];
    const lowestLimitBytes = lowestCgroupLimit((path) => read(path) ?? '');
    const system = { machineBytes: 64 * gibibyte, limitBytes, lowestLimitBytes };
    return machineMemory({ processes: 1 }, {}, system).availableBytes / gibibyte;
  };
  const [service, four] = ['0::/a.slice/kvd.service\n', `${4 * gibibyte}\n`];
  t.is(availableWith('', {}), 16);
  t.is(availableWith(service, { 'a.slice/memory.max': 'max\n' }), 16);
  for (const file of ['memory.max', 'a.slice/memory.max', 'a.slice/memory.high'])
    t.is(availableWith(service, { [file]: four, 'a.slice/kvd.service/memory.max': 'max\n' }), 1);
  t.is(availableWith(service, { 'a.slice/memory.max': four }, 2 * gibibyte), 2);
  t.is(availableWith(service, { 'a.slice/kvd.service/memory.max': four }, 4 * gibibyte), 4);
  const [task, stat] = ['5:cpu:/\n4:memory:/ecs/task/kvd\n0::/\n', `cache 0\nhierarchical_memory_limit ${four}`];
  for (const file of ['memory/memory.stat', 'memory/ecs/task/kvd/memory.stat'])
    t.is(availableWith(task, { [file]: stat }, 2 ** 63), 1);
  t.is(availableWith(task, { 'memory/memory.stat': stat }, 4 * gibibyte), 4);
});

test("the engine's sizes grow only with the memory that a configured cache leaves", (t) => {
  t.is(planOf(gibibyte / 2, gibibyte).engine, undefined);
  t.is(planOf(gibibyte, 64 * gibibyte).engine?.writeBufferBytes, 64 * mebibyte);
});

test('the environment may state the available memory, up to what there is', (t) => {
  t.deepEqual(sizesOn(64, undefined, 1, '512MiB'), [32]);
  t.deepEqual(sizesOn(4, undefined, 1, '1TiB'), [749, 187, 64]);
  t.deepEqual(sizesOn(16, undefined, 1, ''), [749, 187, 64]);
  t.throws(() => sizesOn(16, undefined, 1, 'plenty'), { code: 'CONFIG', message: /RINGRAFT_AVAILABLE_MEMORY/ });
});

test('a large write buffer is lowered to a quarter of the disk reserve', (t) => {
  const buffersOf = (boundBytes?: number) =>
    [0, 128, 1024].map((reserve) => {
      const { engine } = withinDiskReserve(planOf(undefined, 64 * gibibyte, boundBytes), reserve * mebibyte);
      return (engine?.writeBufferBytes ?? 0) / mebibyte;
    });
  t.deepEqual(buffersOf(), [16, 32, 64]);
  t.deepEqual(buffersOf(196 * mebibyte), [4, 4, 4]);
});
