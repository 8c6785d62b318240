/**
 * Goal: measure what several processes per machine cost, and estimate their gain on more cores. Method: one cluster for
 * each number of processes, all running at once. They receive puts in turns, and each turn is compared with that of the
 * first cluster. The gain on more cores is computed from the processor time of a put, not measured.
 */

import { counted, formatCount } from '../../src/base/text/index.js';
import type { ClusterView } from '../../src/protocol/wire/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';
import type { OptionValues } from './options.js';
import { untilPlaced } from './placement.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';
import { type Contender, type Medians, mediansSection, putsInTurns, turnSpecs } from './turns.js';

const specs = {
  processes: { defaults: [1, 2], least: 1, describe: 'processes per machine; the others are compared with the first' },
  machines: { default: 3, least: 1, describe: 'machines per cluster, all simulated on this one' },
  shards: { default: 16, least: 1, describe: 'shards per cluster' },
  ...turnSpecs(4096),
};
type Options = OptionValues<typeof specs>;

const computedCores = [4, 8, 16];

const clusterOf = ({ machines, shards }: Options) => ({ nodes: machines, shards, environment: allocatorSettings });

async function contender(
  measured: MeasuredCluster,
  processes: number,
  say: (text: string) => void,
): Promise<Contender> {
  for (const id of measured.nodeIds) measured.start(id, ['--processes', String(processes)]);
  const client = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  await client.manage({ op: 'settings', set: { leaders: 'spread' } }, operationTimeoutMs);
  const count = processes * measured.nodeIds.length;
  const isSpread = ({ nodes }: ClusterView): boolean =>
    nodes.length === count && nodes.every(({ replicas }) => replicas > 0);
  const { nodes } = await untilPlaced(measured, client, isSpread, say);
  const allLead = async (): Promise<void> => {
    const { map, leaders } = await client.map(operationTimeoutMs);
    if (new Set(leaders).size < Math.min(count, map.shards.length)) throw new NotYet('some processes lead nothing');
  };
  await measured.until('every process leads', allLead, 200);
  const statuses = await Promise.all(nodes.map(({ id }) => client.nodeStatus(id, operationTimeoutMs)));
  const nodePids = [
    ...new Set([...statuses.map(({ pid }) => pid), ...measured.nodeIds.map((id) => measured.pidOf(id))]),
  ];
  return { client, nodePids };
}

function resultOf(medians: readonly Medians[], { machines, processes: counts }: Options): Measurement {
  const measured = medians.map((each, at) => ({ processes: counts[at] ?? 0, ...each }));
  const { nodesMicros = Number.NaN, natsMicros = 0, processes = 0 } = measured.at(-1) ?? {};
  const computed = computedCores.map((cores) => ({
    cores,
    putsPerSecond: Math.round((1e6 * machines * cores) / (nodesMicros + natsMicros)),
  }));
  return {
    sections: [
      mediansSection('PROCESSES', counts, medians),
      {
        title: `Computed, not measured: ${counted(machines, 'machine')}, if a put costs nodes and NATS what it does with ${processes} processes`,
        columns: ['CORES A MACHINE', 'PUTS/s AT MOST'],
        rows: computed.map(({ cores, putsPerSecond }) => [cores, formatCount(putsPerSecond)]),
      },
    ],
    facts: { measured, computed },
  };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, say } = stage;
  const entrants = options.processes.map((processes) => ({
    name: `${processes} a machine`,
    cluster: clusterOf(options),
    start: (measured: MeasuredCluster) => contender(measured, processes, say),
  }));
  return resultOf(await putsInTurns(stage, entrants), options);
}

const program: Program<typeof specs> = {
  name: 'processes',
  summary: 'one process per machine compared with several: throughput and CPU time per put',
  specs,
  clusterOf,
  measure,
};
main(program);
