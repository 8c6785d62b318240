/**
 * Goal: a cluster works with any number of shards. Method: for each number a new cluster of three nodes that comes up,
 * serves for a while, is restarted as a whole, and takes in a fourth node; every key is read back at the end.
 */

import { formatCount } from '../../src/base/text/index.js';
import { forEachChunk } from '../../src/tools/load-generator/index.js';
import type { MeasuredCluster } from './cluster/measured-cluster.js';
import { loadsOf, waitUntilPlaced } from './cluster/placement.js';
import { VersionedDataSet } from './load/data-set.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatSeconds, roundTo } from './runner/statistics.js';

const joiningNode = 'n4';
const defaultCounts = [1, 3, 64, 512];

const optionSpecs = {
  counts: { defaults: defaultCounts, min: 1, description: 'numbers of shards, one after another' },
  keys: { default: 20_000, min: 1, description: 'number of keys to write' },
  'value-bytes': { default: 256, min: 24, description: 'size of each value' },
  concurrency: { default: 64, min: 1, description: 'single operations in flight' },
};
type Options = MeasurementContext<{
  readonly counts: readonly number[];
  readonly keys: number;
  readonly 'value-bytes': number;
  readonly concurrency: number;
}>;

type ShardCountResult = {
  readonly shards: number;
  readonly upMs: number;
  readonly putsPerSecond: number;
  readonly getsPerSecond: number;
  readonly restartMs: number;
  readonly joinMs: number;
  readonly replicas: string;
  readonly residentMegabytes: number;
};

async function measureShardCount(
  { options, violations, log }: Options,
  measuredCluster: MeasuredCluster,
  shards: number,
): Promise<ShardCountResult> {
  const data = new VersionedDataSet(options.keys, options['value-bytes']);
  const startedMs = performance.now();
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  const upMs = performance.now() - startedMs;
  log(`${shards} shards: leaders are at home after ${formatSeconds(upMs)}`);
  const measureRate = async (operation: (keyNumber: number) => Promise<void>): Promise<number> => {
    const startedMs = performance.now();
    await forEachChunk({ count: options.keys, chunkSize: 1, concurrency: options.concurrency }, operation);
    return Math.round((options.keys * 1000) / (performance.now() - startedMs));
  };
  const putsPerSecond = await measureRate((keyNumber) => data.putOne(client, keyNumber, operationTimeoutMs));
  const getsPerSecond = await measureRate((keyNumber) =>
    data.getOne(client, violations, keyNumber, operationTimeoutMs),
  );
  log(`${formatCount(putsPerSecond)} puts/s, ${formatCount(getsPerSecond)} gets/s`);

  const stoppedMs = performance.now();
  await Promise.all(measuredCluster.nodeIds.map((id) => measuredCluster.stopCleanly(id)));
  for (const id of measuredCluster.nodeIds) measuredCluster.start(id);
  await measuredCluster.waitUntilSettled(client);
  const restartMs = performance.now() - stoppedMs;
  log(`all stopped and back after ${formatSeconds(restartMs)}`);

  const { startedMs: joinedMs } = measuredCluster.join(joiningNode, 'z4');
  await waitUntilPlaced(
    measuredCluster,
    client,
    ({ nodes }) => nodes.some(({ id, replicas }) => id === joiningNode && (replicas > 0 || shards * 3 < nodes.length)),
    log,
  );
  await measuredCluster.waitForPreferredLeaders(client);
  const joinMs = performance.now() - joinedMs;
  const survey = await measuredCluster.waitUntilSettled(client);
  log(`${joiningNode} has its share after ${formatSeconds(joinMs)}`);
  await data.verify(client, violations, () => {});
  const loads = loadsOf(survey, violations);
  const residentBytes = Math.max(...survey.statuses.map(({ memory }) => memory.residentBytes));
  return {
    shards,
    upMs: Math.round(upMs),
    putsPerSecond,
    getsPerSecond,
    restartMs: Math.round(restartMs),
    joinMs: Math.round(joinMs),
    replicas: loads.map(({ replicas }) => replicas).join(' '),
    residentMegabytes: roundTo(residentBytes / 1e6, 0),
  };
}

async function measure(context: Options): Promise<MeasurementResult> {
  const { options } = context;
  const courses: ShardCountResult[] = [];
  for (const [index, shards] of options.counts.entries()) {
    const measuredCluster = index === 0 ? context.measuredCluster : await context.nextCluster({ shards });
    courses.push(await measureShardCount(context, measuredCluster, shards));
  }
  return {
    sections: [
      {
        title: `Three nodes, ${formatCount(options.keys)} keys, ${options.concurrency} operations under way`,
        columns: ['SHARDS', 'UP', 'PUTS/s', 'GETS/s', 'RESTART', 'JOIN OF A 4TH', 'REPLICAS A NODE', 'MOST MB'],
        rows: courses.map((result) => [
          result.shards,
          formatSeconds(result.upMs),
          formatCount(result.putsPerSecond),
          formatCount(result.getsPerSecond),
          formatSeconds(result.restartMs),
          formatSeconds(result.joinMs),
          result.replicas,
          result.residentMegabytes,
        ]),
      },
    ],
    stats: { courses },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'shards',
  summary: 'clusters with different shard counts start, serve, restart and grow',
  optionSpecs,
  clusterOptionsOf: ({ counts }) => ({ shards: counts[0] ?? 1 }),
  measure,
};
runProgram(program);
