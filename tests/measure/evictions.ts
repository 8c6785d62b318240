/**
 * Goal: measure the hit rate of each eviction policy, in a bucket and in a node's memory, and whether the default is
 * the best. Method: the product's own code runs seeded workloads. Nothing is timed, so every machine prints the same.
 */
import { setImmediate } from 'node:timers/promises';
import { defaultEvictionPolicy, evictionPolicies } from '../../src/protocol/wire/index.js';
import { colorsFor } from '../../src/tools/terminal/colors.js';
import { json } from '../../src/tools/terminal/json.js';
import { table } from '../../src/tools/terminal/table.js';
import { runAndExit, unlessStopped } from '../support/program-runner.js';
import { cacheLoads, hitRateOfBucket, hitRateOfMemory, type KeySequence } from '../support/storage/cache-loads.js';
import { MeasureUsageError, parseMeasureOptions } from './runner/options.js';

const summary = 'hit rates of the eviction policies on zipfian, scanning and shifting workloads; nothing is timed';
const optionSpecs = {
  keys: { default: 50_000, min: 1000, description: 'keys that are requested repeatedly' },
  requests: { default: 500_000, min: 1000, description: 'requests per workload' },
  rooms: { defaults: [1, 10], min: 1, description: 'cache capacities, in percent of the keys' },
  seed: { default: 1, min: 0, description: 'seed of the workloads' },
} as const;

type Case = { readonly name: string; readonly requests: KeySequence; readonly capacity: number };
/** In percent. */
type Row = { readonly policy: string; readonly hits: Readonly<Record<string, number>>; readonly mean: number };

async function rowOf(policy: string, cases: readonly Case[], hitRateOf: (testCase: Case) => number): Promise<Row> {
  const hits: Record<string, number> = {};
  for (const testCase of cases) {
    hits[testCase.name] = 100 * hitRateOf(testCase);
    // Yield, so that an interrupt is handled.
    await setImmediate();
  }
  return { policy, hits, mean: Object.values(hits).reduce((sum, rate) => sum + rate, 0) / cases.length };
}

function formatSection(title: string, cases: readonly Case[], rows: readonly Row[]): string {
  const headers = [title, ...cases.map(({ name }) => name), 'mean'].map((name, index) => ({ name, right: index > 0 }));
  const cells = rows.map(({ policy, hits, mean }) => [
    policy,
    ...[...Object.values(hits), mean].map((rate) => rate.toFixed(1)),
  ]);
  return `\n${table(headers, cells, colorsFor(process.stdout, process.env))}`;
}

async function measure(stopSignal: AbortSignal): Promise<number> {
  const options = parseMeasureOptions('evictions', summary, optionSpecs, process.argv.slice(2));
  const cases = Object.entries(cacheLoads).flatMap(([workloadName, requestsOf]) => {
    const requests = requestsOf(options);
    return options.rooms.map((percent) => ({
      name: `${workloadName} ${percent} %`,
      requests,
      capacity: Math.ceil((options.keys * percent) / 100),
    }));
  });
  const bucket: Row[] = [];
  const memory: Row[] = [];
  for (const policy of [...evictionPolicies, undefined]) {
    stopSignal.throwIfAborted();
    if (policy)
      bucket.push(
        await rowOf(policy, cases, (testCase) => hitRateOfBucket(policy, testCase.requests, testCase.capacity)),
      );
    memory.push(
      await rowOf(policy ?? 'none', cases, (testCase) => hitRateOfMemory(policy, testCase.requests, testCase.capacity)),
    );
  }
  const best = bucket.reduce((row, other) => (other.mean > row.mean ? other : row)).policy;
  const verdict =
    best === defaultEvictionPolicy
      ? `the default, ${best}, is the best`
      : `${best} BEATS THE DEFAULT, ${defaultEvictionPolicy}`;
  const report = `${formatSection('% hit, bucket', cases, bucket)}${formatSection('% hit, memory', cases, memory)}\n${verdict}\n`;
  process.stdout.write(options.json ? json({ program: 'evictions', options, bucket, memory, best }) : report);
  return best === defaultEvictionPolicy ? 0 : 1;
}

runAndExit({
  run: (stopSignal) => unlessStopped(stopSignal, () => measure(stopSignal)),
  usageOf: (error) => (error instanceof MeasureUsageError ? error.message : undefined),
});
