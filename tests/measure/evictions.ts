/**
 * Goal: measure the hit rate of each eviction policy, in a bucket and in a node's memory, and whether the default is
 * the best. Method: the product's own code runs seeded workloads. Nothing is timed, so every machine prints the same.
 */
import { setImmediate } from 'node:timers/promises';
import { defaultEvictionPolicy, evictionPolicies } from '../../src/protocol/wire/index.js';
import { colorsFor } from '../../src/tools/terminal/colors.js';
import { json } from '../../src/tools/terminal/json.js';
import { table } from '../../src/tools/terminal/table.js';
import { cacheLoads, hitRateOfBucket, hitRateOfMemory, type Requests } from '../support/cache-loads.js';
import { runToEnd, unlessStopped } from '../support/program-runner.js';
import { optionsFrom, UsageError } from './options.js';

const summary = 'hit rates of the eviction policies on zipfian, scanning and shifting workloads; nothing is timed';
const specs = {
  keys: { default: 50_000, least: 1000, describe: 'keys that are requested repeatedly' },
  requests: { default: 500_000, least: 1000, describe: 'requests per workload' },
  rooms: { defaults: [1, 10], least: 1, describe: 'cache capacities, in percent of the keys' },
  seed: { default: 1, least: 0, describe: 'seed of the workloads' },
} as const;

type Case = { readonly name: string; readonly requests: Requests; readonly room: number };
/** In percent. */
type Row = { readonly policy: string; readonly hits: Readonly<Record<string, number>>; readonly mean: number };

async function rowOf(policy: string, cases: readonly Case[], rateOf: (one: Case) => number): Promise<Row> {
  const hits: Record<string, number> = {};
  for (const one of cases) {
    hits[one.name] = 100 * rateOf(one);
    // Yield, so that an interrupt is handled.
    await setImmediate();
  }
  return { policy, hits, mean: Object.values(hits).reduce((sum, rate) => sum + rate, 0) / cases.length };
}

function section(title: string, cases: readonly Case[], rows: readonly Row[]): string {
  const heads = [title, ...cases.map(({ name }) => name), 'mean'].map((name, at) => ({ name, right: at > 0 }));
  const cells = rows.map(({ policy, hits, mean }) => [
    policy,
    ...[...Object.values(hits), mean].map((rate) => rate.toFixed(1)),
  ]);
  return `\n${table(heads, cells, colorsFor(process.stdout, process.env))}`;
}

async function measure(stop: AbortSignal): Promise<number> {
  const options = optionsFrom('evictions', summary, specs, process.argv.slice(2));
  const cases = Object.entries(cacheLoads).flatMap(([load, requestsOf]) => {
    const requests = requestsOf(options);
    return options.rooms.map((percent) => ({
      name: `${load} ${percent} %`,
      requests,
      room: Math.ceil((options.keys * percent) / 100),
    }));
  });
  const bucket: Row[] = [];
  const memory: Row[] = [];
  for (const policy of [...evictionPolicies, undefined]) {
    stop.throwIfAborted();
    if (policy) bucket.push(await rowOf(policy, cases, (one) => hitRateOfBucket(policy, one.requests, one.room)));
    memory.push(await rowOf(policy ?? 'none', cases, (one) => hitRateOfMemory(policy, one.requests, one.room)));
  }
  const best = bucket.reduce((one, other) => (other.mean > one.mean ? other : one)).policy;
  const verdict =
    best === defaultEvictionPolicy
      ? `the default, ${best}, is the best`
      : `${best} BEATS THE DEFAULT, ${defaultEvictionPolicy}`;
  const shown = `${section('% hit, bucket', cases, bucket)}${section('% hit, memory', cases, memory)}\n${verdict}\n`;
  process.stdout.write(options.json ? json({ program: 'evictions', options, bucket, memory, best }) : shown);
  return best === defaultEvictionPolicy ? 0 : 1;
}

runToEnd({
  run: (stop) => unlessStopped(stop, () => measure(stop)),
  usageOf: (error) => (error instanceof UsageError ? error.message : undefined),
});
