/** Goal: whatever `engine.cacheBytes` says, a node starts, and plans no more memory than its machine and V8 can give. */
import test from '#ava';
import { lowestCgroupLimit } from '../../../../../src/kvd/daemon/memory/cgroup-limit.js';
import { machineMemory } from '../../../../../src/kvd/daemon/memory/machine-memory.js';
import { memoryPlan, withinDiskReserve } from '../../../../../src/kvd/daemon/memory/memory-plan.js';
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
    // Each gets a quarter of the heap of 1 GiB.
    t.deepEqual([evictionOrderBytes, policyBytes], [256 * mebibyte, 256 * mebibyte]);
    const roomy = planOf(16 * gibibyte, 64 * gibibyte, boundBytes, 32 * gibibyte).store;
    // With a large heap each stops at a fixed maximum, because V8 limits the entries of a Map.
    t.deepEqual([roomy.evictionOrderBytes, roomy.policyBytes], [768 * mebibyte, 768 * mebibyte]);
  }
});

test('under a memory limit the cache grows with the limit, and its policies take at most a fifth', (t) => {
  // Both get a fifth of what the program itself leaves of the limit.
  const programBytes = 96 * mebibyte;
  t.is(planOf(undefined, 64 * gibibyte, programBytes + 10 * gibibyte).store.cacheBytes, 2 * gibibyte);
  t.is(planOf(200 * mebibyte, 64 * gibibyte, programBytes + 400 * mebibyte).store.policyBytes, 80 * mebibyte);
});

/** The value cache, the block cache and a write buffer, in MiB. */
function sizesOn(machineGibibytes: number, limitBytes: number, processes = 1, stated?: string) {
  const system = { machineBytes: machineGibibytes * gibibyte, limitBytes };
  const machine = machineMemory({ processes }, { RINGRAFT_AVAILABLE_MEMORY: stated }, system);
  const { store, engine, guardLimits } = memoryPlan({ engine: {} }, undefined, machine);
  const sizes = [store.cacheBytes, engine?.blockCacheBytes, engine?.writeBufferBytes, guardLimits?.boundBytes];
  return sizes.flatMap((bytes) => (bytes === undefined ? [] : Math.round(bytes / mebibyte)));
}

/** Up to 512 MiB of available memory, the value cache has its minimum, and the plan leaves the engine its defaults. */
const minSizes = [32];
const maxSizes = [16 * 1024, 1024, 64];
/** The three sizes start at 32, 8 and 16 MiB, and get 20, 5 and 4 % of the available memory beyond 512 MiB. */
const sizesWith1GiB = [32 + 0.2 * 512, 8 + 0.05 * 512, 16 + 0.04 * 512].map(Math.round);
/** The write buffer has reached its maximum. */
const sizesWith4GiB = [32 + 0.2 * (4096 - 512), 8 + 0.05 * (4096 - 512), 64].map(Math.round);

test('defaults follow the limit of the container, or else a quarter of the machine, divided among the processes', (t) => {
  for (const noLimit of [0, 2 ** 64]) t.deepEqual(sizesOn(16, noLimit), sizesWith4GiB);
  t.deepEqual(sizesOn(64, 4 * gibibyte), sizesWith4GiB);
  t.deepEqual(sizesOn(64, 4 * gibibyte, 4), sizesWith1GiB);
  t.deepEqual(sizesOn(1024, 0), maxSizes);
  t.deepEqual(sizesOn(64, 512 * mebibyte), minSizes);
  t.deepEqual(sizesOn(2, 0), minSizes);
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
  // A node takes a quarter of a machine or of a shared limit, and the whole of its own limit.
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
  t.deepEqual(sizesOn(64, 0, 1, '512MiB'), minSizes);
  t.deepEqual(sizesOn(4, 0, 1, '1TiB'), sizesWith4GiB);
  t.deepEqual(sizesOn(16, 0, 1, ''), sizesWith4GiB);
  t.throws(() => sizesOn(16, 0, 1, 'plenty'), { code: 'CONFIG', message: /RINGRAFT_AVAILABLE_MEMORY/ });
});

test('a large write buffer is lowered to a quarter of the disk reserve', (t) => {
  const buffersOf = (boundBytes?: number) =>
    [0, 128, 1024].map((reserve) => {
      const { engine } = withinDiskReserve(planOf(undefined, 64 * gibibyte, boundBytes), reserve * mebibyte);
      return (engine?.writeBufferBytes ?? 0) / mebibyte;
    });
  // The buffer is not lowered below its default of 16 MiB, and not raised above the planned 64 MiB.
  t.deepEqual(buffersOf(), [16, 32, 64]);
  // This limit leaves 100 MiB beside the program, of which the buffer gets 4 %.
  t.deepEqual(buffersOf(196 * mebibyte), [4, 4, 4]);
});
