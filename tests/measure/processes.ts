/**
 * Goal: what several processes a machine cost, and what they would give on more cores. Method: a cluster for each number
 * of processes, all running at once; puts go to one after the other, in turns, and each turn is compared with that of the first cluster.
 * What more cores give is computed from the processor time of a put, not measured.
 */
import type { RingraftClient } from '../../src/client/index.js';
import { numberedKey } from '../../src/load/index.js';
import { allocatorSettings } from '../../src/localhost/processes.js';
import { counted, formatCount } from '../../src/text/index.js';
import type { ClusterView } from '../../src/wire/index.js';
import { TestCluster } from '../support/cluster.js';
import { rounded, summaryOf } from './figures.js';
import { MeasuredCluster, NotYet } from './measured-cluster.js';
import type { OptionValues } from './options.js';
import { untilPlaced } from './placement.js';
import { checkProcessorTime, processorSeconds } from './processor-time.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  processes: { defaults: [1, 2], least: 1, describe: 'of each machine; the others are compared with the first' },
  machines: { default: 3, least: 1, describe: 'of every cluster; all of them are this one' },
  shards: { default: 16, least: 1, describe: 'of every cluster' },
  keys: { default: 100_000, least: 1, describe: 'that are written again and again' },
  'value-bytes': { default: 256, least: 1, describe: 'of every value' },
  concurrency: { default: 4096, least: 1, describe: 'puts under way' },
  seconds: { default: 4, least: 1, describe: 'of a turn' },
  rounds: { default: 7, least: 1, describe: 'of turns, after those that do not count' },
};
type Options = OptionValues<typeof specs>;

/** Until V8 has compiled what is hot, in every process. */
const warmingRounds = 3;
const computedCores = [4, 8, 16];

type Turn = { readonly putsPerSecond: number; readonly nodesMicros: number; readonly natsMicros: number };
type Contender = {
  readonly processes: number;
  readonly client: RingraftClient;
  readonly nodePids: readonly number[];
  readonly natsPid: number;
  readonly turns: Turn[];
};

const clusterOf = ({ machines, shards }: Options) => ({ nodes: machines, shards, environment: allocatorSettings });

async function contender(
  measured: MeasuredCluster,
  processes: number,
  say: (text: string) => void,
): Promise<Contender> {
  for (const id of measured.nodeIds) measured.start(id, ['--processes', String(processes)]);
  const client = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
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
  return { processes, client, nodePids, natsPid: measured.cluster.nats.pid, turns: [] };
}

async function turnOf({ client, nodePids, natsPid }: Contender, options: Options): Promise<Turn> {
  const secondsOf = (pids: readonly number[]): number => pids.reduce((sum, pid) => sum + processorSeconds(pid), 0);
  const value = Buffer.from(Array.from({ length: options['value-bytes'] }, () => 256 * Math.random()));
  const [nodesBefore, natsBefore, beganMs] = [secondsOf(nodePids), secondsOf([natsPid]), performance.now()];
  let puts = 0;
  const work = async (): Promise<void> => {
    for (; performance.now() - beganMs < 1000 * options.seconds; puts++)
      await client.put(bucket, numberedKey('data', Math.floor(Math.random() * options.keys)), value);
  };
  await Promise.all(Array.from({ length: options.concurrency }, work));
  return {
    putsPerSecond: (1000 * puts) / (performance.now() - beganMs),
    nodesMicros: (1e6 * (secondsOf(nodePids) - nodesBefore)) / puts,
    natsMicros: (1e6 * (secondsOf([natsPid]) - natsBefore)) / puts,
  };
}

function resultOf(contenders: readonly Contender[], machines: number): Measurement {
  const base = contenders[0]?.turns ?? [];
  const measured = contenders.map(({ processes, turns }) => {
    const median = (figure: (turn: Turn, at: number) => number): number => summaryOf(turns.map(figure)).p50;
    return {
      processes,
      putsPerSecond: Math.round(median(({ putsPerSecond }) => putsPerSecond)),
      ratio: rounded(
        median(({ putsPerSecond }, at) => putsPerSecond / (base[at]?.putsPerSecond ?? Number.NaN)),
        2,
      ),
      nodesMicros: rounded(median(({ nodesMicros }) => nodesMicros)),
      natsMicros: rounded(median(({ natsMicros }) => natsMicros)),
    };
  });
  const { nodesMicros = Number.NaN, natsMicros = 0, processes = 0 } = measured.at(-1) ?? {};
  const computed = computedCores.map((cores) => ({
    cores,
    putsPerSecond: Math.round((1e6 * machines * cores) / (nodesMicros + natsMicros)),
  }));
  return {
    sections: [
      {
        title: 'Measured: medians of the turns',
        columns: ['PROCESSES', 'PUTS/s', 'RATIO', 'NODES µs A PUT', 'NATS µs A PUT'],
        rows: measured.map((one) => [
          one.processes,
          formatCount(one.putsPerSecond),
          one.ratio,
          one.nodesMicros,
          one.natsMicros,
        ]),
      },
      {
        title: `Computed, not measured: ${counted(machines, 'machine')}, if a put costs nodes and NATS what it does with ${processes} processes`,
        columns: ['CORES A MACHINE', 'PUTS/s AT MOST'],
        rows: computed.map(({ cores, putsPerSecond }) => [cores, formatCount(putsPerSecond)]),
      },
    ],
    facts: { measured, computed },
  };
}

async function measure({ options, measured, violations, say }: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const others: MeasuredCluster[] = [];
  const endOthers = async (): Promise<void> => {
    const ending = others.splice(0);
    for (const other of ending) other.abandon();
    await Promise.all(ending.map(({ cluster }) => cluster.stop()));
  };
  measured.givenUp.addEventListener('abort', () => void endOthers());
  try {
    const contenders: Contender[] = [];
    for (const [at, processes] of options.processes.entries()) {
      if (at > 0) others.push(new MeasuredCluster(await TestCluster.create(clusterOf(options)), violations));
      contenders.push(await contender(others.at(-1) ?? measured, processes, say));
    }
    for (let round = -warmingRounds; round < options.rounds; round++) {
      for (const each of round % 2 === 0 ? contenders : [...contenders].reverse()) {
        const turn = await turnOf(each, options);
        if (round >= 0) each.turns.push(turn);
        say(`${each.processes} a machine: ${formatCount(turn.putsPerSecond)} puts/s`);
      }
    }
    return resultOf(contenders, measured.nodeIds.length);
  } finally {
    await endOthers();
  }
}

const program: Program<typeof specs> = {
  name: 'processes',
  summary: 'one process a machine beside several: puts, and processor time a put',
  specs,
  clusterOf,
  measure,
};
main(program);
