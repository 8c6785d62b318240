/**
 * Goal: measure what several processes per machine cost, and estimate their gain on more cores. Method: one cluster for
 * each number of processes, all running at once. They receive puts in turns, and each turn is compared with that of the
 * first cluster. The gain on more cores is computed from the processor time of a put, not measured.
 */

import { formatCount, pluralize } from '../../src/base/text/index.js';
import type { ClusterView } from '../../src/protocol/wire/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { type MeasuredCluster, NotYet } from './cluster/measured-cluster.js';
import { waitUntilPlaced } from './cluster/placement.js';
import {
  type InterleavedCluster,
  interleavedSpecs,
  measureInterleavedPuts,
  mediansSection,
  type TurnMedians,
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
  processes: { defaults: [1, 2], min: 1, description: 'processes per machine; the others are compared with the first' },
  machines: { default: 3, min: 1, description: 'machines per cluster, all simulated on this one' },
  shards: { default: 16, min: 1, description: 'shards per cluster' },
  ...interleavedSpecs(4096),
};
type Options = OptionValues<typeof optionSpecs>;

const computedCores = [4, 8, 16];

const clusterOptionsOf = ({ machines, shards }: Options) => ({
  nodes: machines,
  shards,
  environment: allocatorEnv,
});

async function startCluster(
  measuredCluster: MeasuredCluster,
  processes: number,
  log: (text: string) => void,
): Promise<InterleavedCluster> {
  for (const id of measuredCluster.nodeIds) measuredCluster.start(id, ['--processes', String(processes)]);
  const client = await measuredCluster.waitUntil(
    'a node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  await client.manage({ op: 'settings', set: { leaders: 'spread' } }, operationTimeoutMs);
  const count = processes * measuredCluster.nodeIds.length;
  const isSpread = ({ nodes }: ClusterView): boolean =>
    nodes.length === count && nodes.every(({ replicas }) => replicas > 0);
  const { nodes } = await waitUntilPlaced(measuredCluster, client, isSpread, log);
  const pollLeaders = async (): Promise<void> => {
    const { map, leaders } = await client.map(operationTimeoutMs);
    if (new Set(leaders).size < Math.min(count, map.shards.length)) throw new NotYet('some processes lead nothing');
  };
  await measuredCluster.waitUntil('every process leads', pollLeaders, 200);
  const statuses = await Promise.all(nodes.map(({ id }) => client.nodeStatus(id, operationTimeoutMs)));
  const nodePids = [
    ...new Set([...statuses.map(({ pid }) => pid), ...measuredCluster.nodeIds.map((id) => measuredCluster.pidOf(id))]),
  ];
  return { client, nodePids };
}

function buildResult(medians: readonly TurnMedians[], { machines, processes: counts }: Options): MeasurementResult {
  const measured = medians.map((median, index) => ({ processes: counts[index] ?? 0, ...median }));
  const { nodesMicros = Number.NaN, natsMicros = 0, processes = 0 } = measured.at(-1) ?? {};
  const computed = computedCores.map((cores) => ({
    cores,
    putsPerSecond: Math.round((1e6 * machines * cores) / (nodesMicros + natsMicros)),
  }));
  return {
    sections: [
      mediansSection('PROCESSES', counts, medians),
      {
        title: `Computed, not measured: ${pluralize(machines, 'machine')}, if a put costs nodes and NATS what it does with ${processes} processes`,
        columns: ['CORES A MACHINE', 'PUTS/s AT MOST'],
        rows: computed.map(({ cores, putsPerSecond }) => [cores, formatCount(putsPerSecond)]),
      },
    ],
    stats: { measured, computed },
  };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, log } = context;
  const clusterSpecs = options.processes.map((processes) => ({
    name: `${processes} a machine`,
    cluster: clusterOptionsOf(options),
    start: (measuredCluster: MeasuredCluster) => startCluster(measuredCluster, processes, log),
  }));
  return buildResult(await measureInterleavedPuts(context, clusterSpecs), options);
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'processes',
  summary: 'one process per machine compared with several: throughput and CPU time per put',
  optionSpecs,
  clusterOptionsOf,
  measure,
};
runProgram(program);
