/**
 * Goal: measure what many shards cost under load. Method: one cluster for each number of shards, measured in turns with
 * the same number of puts in flight.
 */
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { type MeasuredCluster, NotYet } from './cluster/measured-cluster.js';
import {
  type InterleavedCluster,
  interleavedSpecs,
  measureInterleavedPuts,
  mediansSection,
} from './load/interleaved-puts.js';
import type { OptionValues } from './runner/options.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';

const optionSpecs = {
  shards: { defaults: [16, 512], min: 1, description: 'shard counts; the others are compared with the first' },
  ...interleavedSpecs(8192),
};
type Options = OptionValues<typeof optionSpecs>;

const clusterOptionsWith = (shards = 1) => ({ nodes: 3, shards, environment: allocatorEnv });

async function start(measuredCluster: MeasuredCluster): Promise<InterleavedCluster> {
  for (const id of measuredCluster.nodeIds) measuredCluster.start(id);
  const client = await measuredCluster.waitUntil(
    'a node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  const pollLeaders = async (): Promise<void> => {
    const { leaders } = await client.map(operationTimeoutMs);
    if (!leaders.every(Boolean)) throw new NotYet('some shards have no leader');
  };
  await measuredCluster.waitUntil('every shard has a leader', pollLeaders, 200);
  return { client, nodePids: measuredCluster.nodeIds.map((id) => measuredCluster.pidOf(id)) };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const counts = context.options.shards;
  const clusterSpecs = counts.map((shards) => ({
    name: `${shards} shards`,
    cluster: clusterOptionsWith(shards),
    start,
  }));
  const medians = await measureInterleavedPuts(context, clusterSpecs);
  const measured = medians.map((medians, index) => ({ shards: counts[index] ?? 0, ...medians }));
  return { sections: [mediansSection('SHARDS', counts, medians)], stats: { measured } };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'many-shards',
  summary: 'many shards compared with few: throughput and CPU time per put',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => clusterOptionsWith(shards[0]),
  measure,
};
runProgram(program);
