/**
 * Goal: a node's heap may grow by half of its live size plus some headroom, and never by more than four times. Under a
 * memory limit, V8 keeps to the young generation's cap and returns freed pages. Method: V8 is observed in a new process.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import test from '#ava';
import {
  heapGrowthPercent,
  nextHeadroomBytes,
  youngBufferCollector,
} from '../../../../../src/kvd/daemon/memory/heap-tuning.js';
import { memoryPlan } from '../../../../../src/kvd/daemon/memory/memory-plan.js';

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

/** Background threads return pages later, and the young generation may overflow for as long as incremental marking takes. */
const foregroundOnly = ['--single-threaded', '--no-incremental-marking'];

/** Runs a function body that has the module as `tuning`, and returns its result in MiB. */
function mebibytesFrom(body: string, flags = foregroundOnly): number {
  const url = new URL('../../../../../src/kvd/daemon/memory/heap-tuning.js', import.meta.url);
  const script = `import * as tuning from '${url}'; console.log(await (async () => { ${body} })());`;
  const args = [...flags, '--expose-gc', '--input-type=module', '-e', script];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  assert.deepEqual({ status, stderr }, { status: 0, stderr: '' });
  return Number(stdout) / mib;
}

test('the young generation stays within its cap while objects survive', (t) => {
  const youngMebibytes = mebibytesFrom(`
    tuning.keepHeapSmall({ headroomBytes: ${8 * mib}, maxYoungGenerationBytes: ${8 * mib} });
    const survivors = [];
    let maxBytes = 0;
    for (let turn = 0; turn < 400; turn++) {
      for (let count = 0; count < 3000; count++) survivors[(3000 * turn + count) % 200_000] = { turn, count };
      // A full collection releases the unused semi-space, after which the generation looks half as large.
      if (turn % 100 === 99) gc();
      await new Promise(setImmediate);
      const youngSpace = v8.getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
      maxBytes = Math.max(maxBytes, youngSpace.space_size);
    }
    return maxBytes;`);
  t.true(youngMebibytes > 4 && youngMebibytes <= 8, `${youngMebibytes} MiB`);
});

for (const [kind, arrayBytes, collections] of [
  ['small', 8192, 2],
  ['large', mib, 1],
] as const) {
  test(`the gauge's collections return the pages of ${kind} objects to the system`, (t) => {
    const returnedMebibytes = mebibytesFrom(`
      const gauge = tuning.processMemoryGauge({ warn() {} });
      const arrays = [];
      while (arrays.length < ${(32 * mib) / arrayBytes}) arrays.push(new Array(${arrayBytes / 8}).fill(0));
      const fullBytes = gauge.residentBytes();
      arrays.length = 0;
      for (let count = 0; count < ${collections}; count++) gauge.collectAll();
      return fullBytes - gauge.residentBytes();`);
    t.true(returnedMebibytes > 24, `${returnedMebibytes} of 32 MiB`);
  });
}

test('the buffers that a full collection frees no longer count as allocated', (t) => {
  const freedMebibytes = mebibytesFrom(
    `const gauge = tuning.processMemoryGauge({ warn() {} });
    const buffers = Array.from({ length: 512 }, () => Buffer.alloc(65_536, 1));
    const fullBytes = gauge.allocatedBytes();
    buffers.length = 0;
    gauge.collectAll();
    return fullBytes - gauge.allocatedBytes();`,
    [],
  );
  t.true(freedMebibytes > 24, `${freedMebibytes} of 32 MiB`);
});

/** Frees 32 MiB of socket-sized buffers below one that stays alive. */
const freeBuffers = `
  const gauge = tuning.processMemoryGauge({ warn() {} });
  const buffers = [];
  while (buffers.length <= 512) buffers.push(Buffer.alloc(65_536, 1));
  const fullBytes = gauge.residentBytes();
  buffers.splice(0, 512);
  gauge.collectAll();
  return fullBytes - gauge.residentBytes() + buffers.length;`;
const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
const testWithTrim = header.glibcVersionRuntime === undefined ? test.skip : test;

testWithTrim("the gauge's collections return the memory that glibc keeps", (t) => {
  const returnedMebibytes = mebibytesFrom(freeBuffers, []);
  t.true(returnedMebibytes > 24, `${returnedMebibytes} of 32 MiB`);
});
