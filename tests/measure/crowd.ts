/**
 * Goal: a crowd of scanners, counters and finders does not take a node down. Method: one node with `--memory`, and a bucket each of small
 * and of large values. Point reads and writes are timed without the crowd and with it. Then the crowd's thread is terminated in the
 * middle of its requests, and the node's processor time shows when it is idle again.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { formatCount } from '../../src/base/text/index.js';
import { connectRequests } from '../../src/client/api/index.js';
import type { KeyClient, RingraftClient } from '../../src/client/core/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { forEachChunk } from '../../src/tools/load-generator/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { cpuSeconds, peakResidentBytes } from '../support/real-cluster/process-stats.js';
import type { CrowdBucket, CrowdConfig, CrowdOutcome } from './load/crowd-members.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatMs, formatSeconds, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  members: { default: 200, min: 1, description: 'concurrent clients that scan, count and find' },
  memory: { default: 256, min: 192, description: 'memory limit of the node, in MiB' },
  'small-keys': { default: 50_000, min: 1, description: 'keys with values of 100 bytes' },
  'large-keys': { default: 600, min: 1, description: 'keys with large values' },
  'large-bytes': { default: 400_000, min: 100, description: 'size of each large value' },
  seconds: { default: 12, min: 1, description: 'duration without those clients, and again with them' },
};
type Options = OptionValues<typeof optionSpecs>;

const mebibyte = 1024 * 1024;
const maxP99Ratio = 3;
const maxIdleMs = 5000;
const pointKeyCount = 200;
const pauseMs = 5;
/** The node is idle once it uses less than this share of a core for a whole window. */
const maxIdleShare = 0.1;
const idleWindowMs = 500;

async function fillBucket(
  { measuredCluster }: MeasurementContext<Options>,
  client: RingraftClient,
  { name, keys }: CrowdBucket,
  bytes: number,
) {
  await measuredCluster.cluster.output('bucket', 'create', name);
  await measuredCluster.cluster.output('bucket', 'index', name, 'n', '$.n');
  // This waits until the index is built, which would otherwise go on beside the measurement.
  await client.findCount(name, { n: {} });
  const text = randomBytes(bytes).toString('base64').slice(0, bytes);
  const concurrency = Math.max(2, Math.min(500, Math.floor(mebibyte / bytes)));
  await forEachChunk({ count: keys, chunkSize: 1, concurrency }, async (n) => {
    await client.put(name, `k${n}`, `{"n":${n},"text":"${text}"}`);
  });
}

type PointOperation = { readonly name: string; run(key: string): Promise<unknown> };

const pointOperationsOf = (apiName: string, client: KeyClient): readonly PointOperation[] => [
  { name: `get, ${apiName}`, run: (key) => client.get(bucket, key) },
  { name: `put, ${apiName}`, run: (key) => client.put(bucket, key, key) },
];

/** The times of each operation, which is repeated with a pause in between. */
function timePointOperations(operations: readonly PointOperation[], seconds: number): Promise<readonly number[][]> {
  const endMs = performance.now() + 1000 * seconds;
  const timeOperation = async ({ run }: PointOperation): Promise<number[]> => {
    const latenciesMs: number[] = [];
    for (let startedMs = performance.now(); startedMs < endMs; startedMs = performance.now()) {
      await run(`point-${latenciesMs.length % pointKeyCount}`);
      latenciesMs.push(performance.now() - startedMs);
      await sleep(pauseMs);
    }
    return latenciesMs;
  };
  return Promise.all(operations.map(timeOperation));
}

/** The time until the first idle window begins, or NaN if there was none within six times the target. */
async function msUntilIdle(pid: number): Promise<number> {
  const startedMs = performance.now();
  for (let waitedMs = 0; waitedMs < 6 * maxIdleMs; waitedMs = performance.now() - startedMs) {
    const before = cpuSeconds(pid);
    await sleep(idleWindowMs);
    if (1000 * (cpuSeconds(pid) - before) < maxIdleShare * idleWindowMs) return waitedMs;
  }
  return Number.NaN;
}

async function withCrowd<T>(crowdConfig: CrowdConfig, task: () => Promise<T>): Promise<readonly [T, CrowdOutcome]> {
  const worker = new Worker(new URL('./load/crowd-members.js', import.meta.url), { workerData: crowdConfig });
  try {
    await once(worker, 'message');
    const report = once(worker, 'message');
    worker.postMessage('begin');
    const result = await task();
    worker.postMessage('report');
    return [result, (await report)[0]];
  } finally {
    await worker.terminate();
  }
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  const { options, measuredCluster, violations, log } = context;
  const { pid } = measuredCluster.start(measuredCluster.nodeIds[0] as string, ['--memory', `${options.memory}MiB`]);
  const client = await measuredCluster.waitUntil(
    'the node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  await measuredCluster.waitUntilSettled(client);
  const small = { name: 'small', keys: options['small-keys'] };
  const large = { name: 'large', keys: options['large-keys'] };
  await fillBucket(context, client, small, 100);
  await fillBucket(context, client, large, options['large-bytes']);
  await msUntilIdle(pid);
  const loadedMebibytes = Math.ceil(peakResidentBytes(pid) / mebibyte);
  log(`loaded, with at most ${loadedMebibytes} MiB resident`);

  const { url } = measuredCluster.cluster.nats;
  const bus = await connectNats({ servers: [url], name: 'points' }, ['client']);
  const api = connectRequests(bus, { prefix: 'kv', ownsBus: true, timeoutMs: operationTimeoutMs });
  const points = [...pointOperationsOf('direct client', client), ...pointOperationsOf('NATS API', api)];
  await timePointOperations(points, 2);
  const baselineMs = await timePointOperations(points, options.seconds);
  log('the crowd comes');
  const crowdConfig = { url, members: options.members, buckets: [small, large] };
  const [crowdedMs, crowd] = await withCrowd(crowdConfig, () => timePointOperations(points, options.seconds));
  const idleMs = await msUntilIdle(pid);
  const peakMebibytes = Math.ceil(peakResidentBytes(pid) / mebibyte);
  await api.close();

  const rows = points.map(({ name }, index) => {
    const [without, meanwhile] = [summaryOf(baselineMs[index] ?? []), summaryOf(crowdedMs[index] ?? [])];
    return { name, without, meanwhile, p99Ratio: meanwhile.p99 / without.p99 };
  });
  for (const problem of crowd.wrong) violations.add(problem);
  if (crowd.items === 0) violations.add('the crowd read nothing');
  if (peakMebibytes > options.memory) violations.add(`the node had ${peakMebibytes} MiB resident`);
  if (!(idleMs <= maxIdleMs)) violations.add(`the node was not idle within ${maxIdleMs} ms`);
  for (const { name, p99Ratio } of rows.filter(({ p99Ratio }) => p99Ratio > maxP99Ratio))
    violations.add(`${name}: p99 is ${p99Ratio.toFixed(1)} times the usual one`);
  const failureTexts = Object.entries(crowd.failed).map(([code, count]) => `${count} ${code}`);
  return {
    sections: [
      {
        title: `Point operations, without and with ${options.members} scanners, counters and finders`,
        columns: ['OPERATION', 'P50', 'P99', 'CROWD P50', 'P99', `P99 RATIO (AT MOST ${maxP99Ratio})`],
        rows: rows.map(({ name, without, meanwhile, p99Ratio }) => [
          name,
          ...[without.p50, without.p99, meanwhile.p50, meanwhile.p99].map(formatMs),
          p99Ratio.toFixed(1),
        ]),
      },
      {
        title: 'The node and the crowd',
        columns: ['FIGURE', 'MEASURED', 'AT MOST'],
        rows: [
          ['peak resident memory before the crowd', `${loadedMebibytes} MiB`, `${options.memory} MiB`],
          ['peak resident memory', `${peakMebibytes} MiB`, `${options.memory} MiB`],
          ['idle after the crowd has left', formatSeconds(idleMs), formatSeconds(maxIdleMs)],
          ['calls of the crowd completed', formatCount(crowd.completed), ''],
          ['items that it read', formatCount(crowd.items), ''],
          ['calls that failed', failureTexts.join(', ') || '0', ''],
        ],
      },
    ],
    stats: { points: rows, loadedMebibytes, peakMebibytes, idleMs, crowd },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'crowd',
  summary:
    'a node with --memory under 200 clients that scan, count and find: its memory, and the effect on other clients',
  optionSpecs,
  clusterOptionsOf: () => ({ nodes: 1, shards: 8, environment: allocatorEnv }),
  measure,
};

runProgram(program);
