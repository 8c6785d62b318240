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
import { inPieces } from '../../src/tools/load-generator/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { peakResidentBytes } from '../support/node-memory.js';
import type { CrowdBucket, CrowdOrder, CrowdOutcome } from './crowd-members.js';
import { inMs, inSeconds, summaryOf } from './figures.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime, processorSeconds } from './processor-time.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  members: { default: 200, least: 1, describe: 'concurrent clients that scan, count and find' },
  memory: { default: 256, least: 192, describe: 'memory limit of the node, in MiB' },
  'small-keys': { default: 50_000, least: 1, describe: 'keys with values of 100 bytes' },
  'large-keys': { default: 600, least: 1, describe: 'keys with large values' },
  'large-bytes': { default: 400_000, least: 100, describe: 'size of each large value' },
  seconds: { default: 12, least: 1, describe: 'duration without those clients, and again with them' },
};
type Options = OptionValues<typeof specs>;

const mebibyte = 1024 * 1024;
const maxP99Ratio = 3;
const maxIdleMs = 5000;
const pointKeys = 200;
const pauseMs = 5;
/** The node is idle once it uses less than this share of a core for a whole window. */
const idleShare = 0.1;
const idleWindowMs = 500;

async function fill({ measured }: Stage<Options>, client: RingraftClient, { name, keys }: CrowdBucket, bytes: number) {
  await measured.cluster.output('bucket', 'create', name);
  await measured.cluster.output('bucket', 'index', name, 'n', '$.n');
  // This waits until the index is built, which would otherwise go on beside the measurement.
  await client.findCount(name, { n: {} });
  const text = randomBytes(bytes).toString('base64').slice(0, bytes);
  const atOnce = Math.max(2, Math.min(500, Math.floor(mebibyte / bytes)));
  await inPieces({ count: keys, perPiece: 1, atOnce }, async (n) => {
    await client.put(name, `k${n}`, `{"n":${n},"text":"${text}"}`);
  });
}

type PointOperation = { readonly name: string; run(key: string): Promise<unknown> };

const pointOperationsOf = (door: string, client: KeyClient): readonly PointOperation[] => [
  { name: `get, ${door}`, run: (key) => client.get(bucket, key) },
  { name: `put, ${door}`, run: (key) => client.put(bucket, key, key) },
];

/** The times of each operation, which is repeated with a pause in between. */
function timePoints(operations: readonly PointOperation[], seconds: number): Promise<readonly number[][]> {
  const endMs = performance.now() + 1000 * seconds;
  const time = async ({ run }: PointOperation): Promise<number[]> => {
    const tookMs: number[] = [];
    for (let beganMs = performance.now(); beganMs < endMs; beganMs = performance.now()) {
      await run(`point-${tookMs.length % pointKeys}`);
      tookMs.push(performance.now() - beganMs);
      await sleep(pauseMs);
    }
    return tookMs;
  };
  return Promise.all(operations.map(time));
}

/** The time until the first idle window begins, or NaN if there was none within six times the target. */
async function msUntilIdle(pid: number): Promise<number> {
  const beganMs = performance.now();
  for (let waitedMs = 0; waitedMs < 6 * maxIdleMs; waitedMs = performance.now() - beganMs) {
    const before = processorSeconds(pid);
    await sleep(idleWindowMs);
    if (1000 * (processorSeconds(pid) - before) < idleShare * idleWindowMs) return waitedMs;
  }
  return Number.NaN;
}

async function withCrowd<T>(order: CrowdOrder, work: () => Promise<T>): Promise<readonly [T, CrowdOutcome]> {
  const worker = new Worker(new URL('./crowd-members.js', import.meta.url), { workerData: order });
  try {
    await once(worker, 'message');
    const reported = once(worker, 'message');
    worker.postMessage('begin');
    const result = await work();
    worker.postMessage('report');
    return [result, (await reported)[0]];
  } finally {
    await worker.terminate();
  }
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const { options, measured, violations, say } = stage;
  const { pid } = measured.start(measured.nodeIds[0] as string, ['--memory', `${options.memory}MiB`]);
  const client = await measured.until('the node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  await measured.untilSettled(client);
  const small = { name: 'small', keys: options['small-keys'] };
  const large = { name: 'large', keys: options['large-keys'] };
  await fill(stage, client, small, 100);
  await fill(stage, client, large, options['large-bytes']);
  await msUntilIdle(pid);
  const loadedMebibytes = Math.ceil(peakResidentBytes(pid) / mebibyte);
  say(`loaded, with at most ${loadedMebibytes} MiB resident`);

  const { url } = measured.cluster.nats;
  const bus = await connectNats({ servers: [url], name: 'points' }, ['client']);
  const api = connectRequests(bus, { prefix: 'kv', ownsBus: true, timeoutMs: operationTimeoutMs });
  const points = [...pointOperationsOf('direct client', client), ...pointOperationsOf('NATS API', api)];
  await timePoints(points, 2);
  const usual = await timePoints(points, options.seconds);
  say('the crowd comes');
  const order = { url, members: options.members, buckets: [small, large] };
  const [crowded, crowd] = await withCrowd(order, () => timePoints(points, options.seconds));
  const idleMs = await msUntilIdle(pid);
  const peakMebibytes = Math.ceil(peakResidentBytes(pid) / mebibyte);
  await api.close();

  const rows = points.map(({ name }, at) => {
    const [without, meanwhile] = [summaryOf(usual[at] ?? []), summaryOf(crowded[at] ?? [])];
    return { name, without, meanwhile, p99Ratio: meanwhile.p99 / without.p99 };
  });
  for (const wrong of crowd.wrong) violations.add(wrong);
  if (crowd.items === 0) violations.add('the crowd read nothing');
  if (peakMebibytes > options.memory) violations.add(`the node had ${peakMebibytes} MiB resident`);
  if (!(idleMs <= maxIdleMs)) violations.add(`the node was not idle within ${maxIdleMs} ms`);
  for (const { name, p99Ratio } of rows.filter(({ p99Ratio }) => p99Ratio > maxP99Ratio))
    violations.add(`${name}: p99 is ${p99Ratio.toFixed(1)} times the usual one`);
  const failed = Object.entries(crowd.failed).map(([code, count]) => `${count} ${code}`);
  return {
    sections: [
      {
        title: `Point operations, without and with ${options.members} scanners, counters and finders`,
        columns: ['OPERATION', 'P50', 'P99', 'CROWD P50', 'P99', `P99 RATIO (AT MOST ${maxP99Ratio})`],
        rows: rows.map(({ name, without, meanwhile, p99Ratio }) => [
          name,
          ...[without.p50, without.p99, meanwhile.p50, meanwhile.p99].map(inMs),
          p99Ratio.toFixed(1),
        ]),
      },
      {
        title: 'The node and the crowd',
        columns: ['FIGURE', 'MEASURED', 'AT MOST'],
        rows: [
          ['peak resident memory before the crowd', `${loadedMebibytes} MiB`, `${options.memory} MiB`],
          ['peak resident memory', `${peakMebibytes} MiB`, `${options.memory} MiB`],
          ['idle after the crowd has left', inSeconds(idleMs), inSeconds(maxIdleMs)],
          ['calls of the crowd completed', formatCount(crowd.completed), ''],
          ['items that it read', formatCount(crowd.items), ''],
          ['calls that failed', failed.join(', ') || '0', ''],
        ],
      },
    ],
    facts: { points: rows, loadedMebibytes, peakMebibytes, idleMs, crowd },
  };
}

const program: Program<typeof specs> = {
  name: 'crowd',
  summary:
    'a node with --memory under 200 clients that scan, count and find: its memory, and the effect on other clients',
  specs,
  clusterOf: () => ({ nodes: 1, shards: 8, environment: allocatorSettings }),
  measure,
};

main(program);
