/**
 * Goal: show how capacity grows with the nodes, on a machine with too few cores to try it. Method: clusters of several
 * sizes run side by side, and the load alternates between them, so that the machine's drift affects all alike.
 *
 * Measured are the CPU time and the messages of every node and nats-server for each operation, including heartbeats and
 * all other traffic that does not depend on the load. Computed is the capacity: the rate at which the busiest of these
 * processes would use one core.
 *
 * With calls in flight, the machine is saturated, and each process gets a fraction of a core. On real clocks, a node would
 * spend most of that on heartbeats. So these rows slow the clocks by the number of processes for each core.
 * A fixed rate counts by the cluster's clock, which is equally slow at every size, so that the machine keeps up.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { highest, packageRoot } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/index.js';
import { brokerEnv } from '../../src/tools/local-cluster/processes.js';
import { describeMachine, replaceGeneratedText } from '../harness/benchmarks/docs-page.js';
import { machineInfoOf } from '../harness/benchmarks/machine.js';
import { findServerPrograms } from '../harness/benchmarks/server-programs.js';
import { MeasureUsageError, type OptionValues, requireCpuTime } from './runner/options.js';
import { type MeasurementContext, type MeasurementResult, runProgram } from './runner/program.js';
import { ClusterLoad, valueBytes } from './scale-out/load.js';
import { drawCapacityChart, formatManualTables, formatSections, missedRateNotes } from './scale-out/report.js';
import {
  type Cost,
  capacityOf,
  clientKinds,
  loadKinds,
  mapProcesses,
  meanOf,
  type PerProcess,
  type Row,
  type RowResult,
  workloads,
} from './scale-out/rows.js';
import { type SizedCluster, withSizedClusters } from './scale-out/sized-cluster.js';

const optionSpecs = {
  nodes: { defaults: [3, 6, 12], min: 3, description: 'cluster sizes' },
  build: {
    text: 'this',
    description: 'with commas: this, a release such as 0.5, or the directory of a built checkout',
  },
  clients: { text: 'plain,application', description: 'plain requests, or the TypeScript client: application, direct' },
  workloads: { text: workloads.join(), description: 'mix: half gets and half puts, on zipfian keys' },
  loads: { text: loadKinds.join(), description: 'a fixed rate, and a fixed number of calls in flight for each node' },
  rate: { default: 400, min: 1, description: 'operations a second; the largest cluster must keep up' },
  'in-flight': { default: 64, min: 1, description: 'calls in flight for each node' },
  servers: { text: 'all', choices: ['all', 'pinned'], description: 'pinned: each node lists only its own server' },
  shards: { default: 48, min: 1, description: 'number of shards, the same for every size' },
  keys: { default: 10_000, min: 1, description: 'number of keys' },
  seconds: { default: 4, min: 0.1, allowsFraction: true, description: 'measured time of each row in each cluster' },
  rounds: { default: 4, min: 1, description: 'the slices into which that time is divided' },
  'warm-up': {
    default: 15,
    min: 0,
    allowsFraction: true,
    description: 'seconds of CPU time for each node, in which V8 compiles the hot code',
  },
  clocks: {
    text: 'slow',
    choices: ['slow', 'real'],
    description: 'slow: the clocks make up for the lack of cores',
  },
  docs: { default: 0, min: 0, description: "1: write the first build's tables and chart into docs/performance.md" },
};
type Options = OptionValues<typeof optionSpecs>;

/** Unmeasured load precedes each slice for this share of its length. It wakes the shards and fills the queues. */
const leadInShare = 0.25;
/** One core keeps up with this many nodes and their servers at the default rate. */
const nodesPerCoreAtRate = 3;
const warmUpPollMs = 250;
/** The time in which nodes flush the writes of the warm-up to their engines. */
const flushMs = 3500;

type LoadedCluster = { readonly cluster: SizedCluster; readonly load: ClusterLoad };
type Slice = Pick<Cost, 'perSecond' | 'micros' | 'messages'>;

function chosen<Name extends string>(option: string, text: string, names: readonly Name[]): readonly Name[] {
  const unknown = text.split(',').find((name) => !names.includes(name as Name));
  if (unknown !== undefined) throw new MeasureUsageError(`--${option} ${unknown}: ${names.join(' or ')}`);
  return names.filter((name) => text.split(',').includes(name));
}

const rowsOf = (options: Options): readonly Row[] =>
  chosen('workloads', options.workloads, workloads).flatMap((workload) =>
    chosen('loads', options.loads, loadKinds).flatMap((load) =>
      chosen('clients', options.clients, clientKinds).map((client) => ({ client, workload, load })),
    ),
  );

const perOperation = (before: PerProcess, after: PerProcess, operations: number): PerProcess =>
  mapProcesses(after, (figure, kind, index) => (figure - (before[kind][index] as number)) / operations);

const saturatedSlowdownOf = ({ shape }: SizedCluster): number =>
  Math.max(1, (2 * shape.nodes) / availableParallelism());

function slowdownOf(cluster: SizedCluster, { load }: Row, options: Options): number {
  if (options.clocks === 'real') return 1;
  if (load === 'flight') return saturatedSlowdownOf(cluster);
  return Math.max(1, highest(options.nodes) / (nodesPerCoreAtRate * availableParallelism()));
}

/** Messages are counted while the load rests, because a busy server is slow to report them. */
async function measureSlice({ cluster, load }: LoadedCluster, row: Row, options: Options): Promise<Slice> {
  const lengthMs = (1000 * options.seconds) / options.rounds;
  const read = () => ({ atMs: cluster.clock.nowMs(), count: load.count, micros: cluster.readMicros() });
  const [countBefore, messagesBefore] = [load.count, await cluster.readMessages()];
  cluster.setSlowdown(slowdownOf(cluster, row, options));
  let isRunning = true;
  const running = load.run(row, () => isRunning);
  await sleep(leadInShare * lengthMs);
  const start = read();
  // On a busy machine a short slice may complete no operation, and then has no cost for one.
  do await Promise.race([sleep(lengthMs), running]);
  while (load.count === start.count);
  const end = read();
  isRunning = false;
  await running;
  cluster.rest();
  return {
    perSecond: (1000 * (end.count - start.count)) / (end.atMs - start.atMs),
    micros: perOperation(start.micros, end.micros, end.count - start.count),
    messages: perOperation(messagesBefore, await cluster.readMessages(), load.count - countBefore),
  };
}

/** Each process is averaged over the slices before the busiest is chosen, so that chance does not choose it. */
function meanOfSlices(slices: readonly Slice[]): Slice {
  const mean = (figureOf: (slice: Slice) => number): number => meanOf(slices.map(figureOf));
  const meansOf = (name: 'micros' | 'messages'): PerProcess =>
    mapProcesses((slices[0] as Slice)[name], (_, kind, index) => mean((slice) => slice[name][kind][index] as number));
  return { perSecond: mean(({ perSecond }) => perSecond), micros: meansOf('micros'), messages: meansOf('messages') };
}

/** Every other round has the reverse order, so that all clusters have the same mean time. */
async function measureRow(
  { options, log }: MeasurementContext<Options>,
  clusters: readonly LoadedCluster[],
  row: Row,
): Promise<RowResult> {
  const name = `${row.workload}, ${row.client}, ${row.load}`;
  const measured = clusters.map((loaded) => ({
    loaded,
    slices: [] as Slice[],
    elections: loaded.cluster.electionCount,
  }));
  for (let round = 0; round < options.rounds; round++) {
    for (const { loaded, slices } of round % 2 === 0 ? measured : measured.toReversed())
      slices.push(await measureSlice(loaded, row, options));
  }
  const costs = measured.map(({ loaded: { cluster }, slices, elections }) => {
    const { build, nodes } = cluster.shape;
    if (cluster.electionCount > elections) log(`${nodes} nodes have had elections, which raises their costs`);
    return { build, nodes, ...meanOfSlices(slices) };
  });
  log(`${name}: capacity ${costs.map((cost) => Math.round(capacityOf(cost))).join(', ')}`);
  return { ...row, costs };
}

/**
 * The nodes of every cluster get the same CPU time, so that a large one is as warm as a small one. The clusters take turns,
 * because warming them one after another favours the last.
 */
async function warmUp(clusters: readonly LoadedCluster[], rows: readonly Row[], options: Options): Promise<void> {
  for (const row of rows) {
    for (const { cluster, load } of clusters.toReversed()) {
      const meanSeconds = (): number => meanOf(cluster.readMicros().nodes) / 1e6;
      const endSeconds = meanSeconds() + options['warm-up'] / rows.length;
      cluster.setSlowdown(saturatedSlowdownOf(cluster));
      let isRunning = true;
      const running = load.run({ ...row, load: 'flight' }, () => isRunning);
      do await sleep(warmUpPollMs);
      while (meanSeconds() < endSeconds);
      isRunning = false;
      await running;
      cluster.rest();
    }
  }
  for (const { cluster } of clusters) {
    cluster.setSlowdown(1);
    await sleep(flushMs);
    cluster.rest();
  }
}

async function measureRows(
  context: MeasurementContext<Options>,
  clusters: readonly SizedCluster[],
  rows: readonly Row[],
): Promise<readonly RowResult[]> {
  const { options, violations, log } = context;
  const loadedClusters: LoadedCluster[] = [];
  try {
    for (const cluster of clusters) {
      cluster.setSlowdown(saturatedSlowdownOf(cluster));
      loadedClusters.push({ cluster, load: await ClusterLoad.start(cluster, rows, options, violations) });
      cluster.rest();
    }
    await warmUp(loadedClusters, rows.toReversed(), options);
    log(`the clusters are warm after ${loadedClusters.map(({ load }) => load.count).join(', ')} operations`);
    const results: RowResult[] = [];
    for (const row of rows) results.push(await measureRow(context, loadedClusters, row));
    return results;
  } finally {
    for (const cluster of clusters) cluster.setSlowdown(1);
    await Promise.all(loadedClusters.map(({ load }) => load.close()));
  }
}

const pagePath = join(packageRoot(), 'docs', 'performance.md');

const pageWith = (text: string): string =>
  replaceGeneratedText(readFileSync(pagePath, 'utf8'), text, 'measure -- scale-out --docs 1');

async function writeDocs(allResults: readonly RowResult[], options: Options, natsVersion: string): Promise<void> {
  const results = allResults.map((row) => ({ ...row, costs: row.costs.slice(0, options.nodes.length) }));
  const text = `![Computed capacity by the number of nodes](scale-out.svg)

Each cell has the computed capacity in operations a second.

${formatManualTables(results, options)}

- Machine: ${describeMachine(machineInfoOf(tmpdir()))}, nats-server ${natsVersion}.
- There are ${options.shards} shards, and ${formatCount(options.keys)} keys with values of ${valueBytes} bytes. Each figure is the mean of ${options.seconds} s.`;
  writeFileSync(pagePath, pageWith(text));
  writeFileSync(join(dirname(pagePath), 'scale-out.svg'), await drawCapacityChart(results, options));
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, violations, log } = context;
  requireCpuTime();
  const rows = rowsOf(options);
  // A page without the markers fails now, and not after the run.
  if (options.docs > 0) pageWith('');
  const natsServer = findServerPrograms(['nats-server'], true, log)['nats-server'];
  if (natsServer !== undefined) process.env.NATS_SERVER = natsServer.path;
  Object.assign(process.env, brokerEnv(availableParallelism()));
  const shapes = options.build
    .split(',')
    .flatMap((build) =>
      options.nodes
        .toSorted((a, b) => a - b)
        .map((nodes) => ({ build, nodes, shards: options.shards, isPinned: options.servers === 'pinned' })),
    );
  return withSizedClusters(context, shapes, async (clusters) => {
    const results = await measureRows(context, clusters, rows);
    for (const note of missedRateNotes(results, options)) log(`${note}: lower --rate`);
    if (options.docs > 0) {
      if (violations.count > 0) log('the pages are not written, because a check has failed');
      else await writeDocs(results, options, natsServer?.version ?? 'unknown');
    }
    return { sections: formatSections(results, options), stats: { natsServer: natsServer?.version, rows: results } };
  });
}

runProgram({
  name: 'scale-out',
  summary: 'capacity by the number of nodes, computed from the CPU time of the busiest node and nats-server',
  optionSpecs,
  clusterOptionsOf: () => ({}),
  measure,
});
