/**
 * Goal: show how throughput grows with the nodes, on a machine with too few cores to give each its own.
 * Method: every node gets the same small share of a core, and a clock that is as slow. So each is really saturated, and
 * does as much between two heartbeats as a node with a whole core. Rates count by that clock. The nats-servers have no
 * quota. A shared machine's speed drifts by half within seconds, so all clusters are under load at the same time.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, constants, setPriority, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf, packageRoot } from '../../../src/base/index.js';
import { formatCount } from '../../../src/base/text/index.js';
import { brokerEnv } from '../../../src/tools/local-cluster/processes.js';
import { findServerPrograms } from '../benchmarks/server-programs.js';
import { describeMachine, machineInfoOf } from '../benchmarks/shared/machine.js';
import { type OptionValues, usageError } from '../benchmarks/shared/options.js';
import { replaceGeneratedText } from '../benchmarks/shared/pages.js';
import { requireCpuController } from './cluster/cpu-quota.js';
import { type MeasurementContext, type MeasurementResult, runProgram } from './runner/program.js';
import { ClusterLoad, valueBytes } from './scale-out/load.js';
import { drawThroughputChart, formatManualTable, formatSection } from './scale-out/report.js';
import { clientKinds, type Row, type RowResult, type Usage, usageBetween, workloads } from './scale-out/rows.js';
import { type SizedCluster, withSizedClusters } from './scale-out/sized-cluster.js';

const optionSpecs = {
  nodes: { defaults: [3, 6, 12], min: 3, description: 'cluster sizes' },
  build: {
    text: 'this',
    description: 'with commas: this, 0.6, or the directory of a built checkout',
  },
  clients: { text: 'plain,application', description: 'plain requests, or the TypeScript client: application, direct' },
  workloads: { text: 'get,put', description: 'get, put, or mix: half of each, on zipfian keys' },
  'in-flight': { default: 256, min: 1, description: 'calls in flight for each node' },
  connections: { default: 1, min: 1, description: 'clients for each node, which share its calls' },
  slowdown: {
    default: 0,
    min: 0,
    description: 'a node gets one part in so many of a core; 0 fits all into the machine',
  },
  shards: { default: 48, min: 1, description: 'number of shards, the same for every size' },
  keys: { default: 10_000, min: 1, description: 'number of keys' },
  seconds: { default: 60, min: 0.1, allowsFraction: true, description: 'real time of each row' },
  rounds: { default: 4, min: 1, description: 'the slices into which that time is divided' },
  'warm-up': {
    default: 8,
    min: 0,
    allowsFraction: true,
    description: 'the most seconds of CPU time, for each node and workload, in which V8 may compile the hot code',
  },
  docs: { default: 0, min: 0, description: "1: write the first build's table and chart into docs/performance.md" },
};
type Options = OptionValues<typeof optionSpecs>;

/** Unmeasured load precedes each slice for this share of its length. The calls of the row before end in it. */
const leadInShare = 0.2;
/** The nats-servers and the load use about as much CPU time as the nodes. A third of the machine stays free. */
const coresPerNodeCore = 3;
const warmUpCoresPerNodeCore = 1.6;
/** A node is warm once V8's threads use less than this share of so much CPU time. Most of that is then garbage collection. */
const maxWarmV8Share = 0.08;
const warmUpStepSeconds = 0.4;

type LoadedCluster = { readonly cluster: SizedCluster; readonly load: ClusterLoad };

function chosen<Name extends string>(option: string, text: string, names: readonly Name[]): readonly Name[] {
  const unknown = text.split(',').find((name) => !names.includes(name as Name));
  if (unknown !== undefined) throw usageError(`--${option} ${unknown}: ${names.join(' or ')}`);
  return names.filter((name) => text.split(',').includes(name));
}

const rowsOf = (options: Options): readonly Row[] =>
  chosen('workloads', options.workloads, workloads).flatMap((workload) =>
    chosen('clients', options.clients, clientKinds).map((client) => ({ client, workload })),
  );

/** The slowdown at which the nodes use `1 / coresPerCore` of the machine. */
const slowdownFor = (clusters: readonly SizedCluster[], coresPerCore: number): number =>
  Math.ceil((coresPerCore * clusters.reduce((sum, { shape }) => sum + shape.nodes, 0)) / availableParallelism());

const readUsages = (clusters: readonly LoadedCluster[]): Promise<Usage[]> =>
  Promise.all(clusters.map(({ cluster, load }) => cluster.readUsage(() => load.count)));

/** What each cluster does in the next so many milliseconds of real time. */
async function usagesDuring(clusters: readonly LoadedCluster[], lengthMs: number): Promise<Usage[]> {
  const starts = await readUsages(clusters);
  // On a busy machine a short slice may complete no operation, and then has no cost for one.
  do await sleep(lengthMs);
  while (clusters.some(({ load }, index) => load.count === starts[index]?.operations));
  return (await readUsages(clusters)).map((end, index) => usageBetween(starts[index] as Usage, end));
}

/** The load never pauses: a full collection while no call is in flight would discard much of the optimized code. */
function setLoad(clusters: readonly LoadedCluster[], rows: readonly Row[], slowdown: number): void {
  for (const { cluster, load } of clusters) {
    cluster.setSlowdown(slowdown, true);
    load.run(rows);
  }
}

/** The rows run together, because V8 compiles shared code again for each new kind of request. That fills the machine. */
async function warmUp(clusters: readonly LoadedCluster[], rows: readonly Row[], options: Options): Promise<void> {
  const slowdown = slowdownFor(
    clusters.map(({ cluster }) => cluster),
    warmUpCoresPerNodeCore,
  );
  setLoad(clusters, rows, slowdown);
  for (let seconds = 0; seconds < options['warm-up']; seconds += warmUpStepSeconds) {
    const usages = await usagesDuring(clusters, 1000 * warmUpStepSeconds * slowdown);
    if (usages.every(({ v8Seconds, nodeSeconds }) => v8Seconds < maxWarmV8Share * nodeSeconds)) return;
  }
}

/** The rows alternate, and every other round has the reverse order, so that all have the same mean time. */
async function measureWorkload(
  { options, log }: MeasurementContext<Options>,
  clusters: readonly LoadedCluster[],
  rows: readonly Row[],
  slowdown: number,
): Promise<readonly RowResult[]> {
  await warmUp(clusters, rows, options);
  log(`the clusters are warm for ${rows[0]?.workload}`);
  const disturbanceCounts = clusters.map(({ cluster }) => cluster.disturbanceCount);
  const lengthMs = (1000 * options.seconds) / options.rounds;
  const results = rows.map((row) => ({
    ...row,
    cells: clusters.map(({ cluster: { shape } }) => ({
      build: shape.build,
      nodes: shape.nodes,
      slices: [] as Usage[],
    })),
  }));
  for (let round = 0; round < options.rounds; round++) {
    for (const row of round % 2 === 0 ? results : results.toReversed()) {
      setLoad(clusters, [row], slowdown);
      await sleep(leadInShare * lengthMs);
      const usages = await usagesDuring(clusters, lengthMs);
      for (const [index, { slices }] of row.cells.entries()) slices.push(usages[index] as Usage);
    }
  }
  for (const [index, { cluster }] of clusters.entries()) {
    if (cluster.disturbanceCount !== disturbanceCounts[index])
      log(`${cluster.shape.nodes} nodes have had elections or logged warnings, which may lower their rate`);
  }
  return results;
}

async function measureRows(
  context: MeasurementContext<Options>,
  clusters: readonly SizedCluster[],
  rows: readonly Row[],
  slowdown: number,
): Promise<readonly RowResult[]> {
  const { options, violations } = context;
  const loadedClusters: LoadedCluster[] = [];
  try {
    for (const cluster of clusters) {
      cluster.setSlowdown(slowdownFor([cluster], 2));
      loadedClusters.push({ cluster, load: await ClusterLoad.start(cluster, rows, options, violations) });
      cluster.rest();
    }
    const results: RowResult[] = [];
    for (const workload of new Set(rows.map((row) => row.workload))) {
      const workloadRows = rows.filter((row) => row.workload === workload);
      results.push(...(await measureWorkload(context, loadedClusters, workloadRows, slowdown)));
    }
    return results;
  } finally {
    for (const cluster of clusters) cluster.setSlowdown(slowdownFor(clusters, 1));
    await Promise.all(loadedClusters.map(({ load }) => load.close()));
  }
}

const pagePath = join(packageRoot(), 'docs', 'performance.md');

const pageWith = (text: string): string =>
  replaceGeneratedText(readFileSync(pagePath, 'utf8'), text, 'measure -- scale-out --docs 1');

async function writeDocs(allResults: readonly RowResult[], options: Options, natsVersion: string): Promise<void> {
  const results = allResults.map((row) => ({ ...row, cells: row.cells.slice(0, options.nodes.length) }));
  const text = `![Throughput by the number of nodes](scale-out.svg)

${formatManualTable(results)}

- Machine: ${describeMachine(machineInfoOf(tmpdir()))}, nats-server ${natsVersion}.
- Each node has 1/${options.slowdown} of a core, a nats-server, and ${options['in-flight']} calls in flight. Each figure is the mean of ${options.seconds} s of real time.
- There are ${options.shards} shards, and ${formatCount(options.keys)} keys with values of ${valueBytes} bytes.`;
  writeFileSync(pagePath, pageWith(text));
  writeFileSync(join(dirname(pagePath), 'scale-out.svg'), await drawThroughputChart(results));
}

/** This process makes the load of all clusters, and would otherwise get no more CPU time than one of their processes. */
function raisePriority(log: (text: string) => void): void {
  try {
    setPriority(constants.priority.PRIORITY_HIGH);
  } catch (error) {
    log(`the load may be too slow, because its priority cannot be raised: ${messageOf(error)}`);
  }
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, violations, log } = context;
  requireCpuController();
  const rows = rowsOf(options);
  // A page without the markers fails now, and not after the run.
  if (options.docs > 0) pageWith('');
  const natsServer = findServerPrograms(['nats-server'], true, log)['nats-server'];
  if (natsServer !== undefined) process.env.NATS_SERVER = natsServer.path;
  Object.assign(process.env, brokerEnv(availableParallelism()));
  const sizes = options.nodes.toSorted((a, b) => a - b);
  const shapes = options.build
    .split(',')
    .flatMap((build) => sizes.map((nodes) => ({ build, nodes, shards: options.shards })));
  return withSizedClusters(context, shapes, async (clusters) => {
    raisePriority(log);
    const slowdown = options.slowdown || slowdownFor(clusters, coresPerNodeCore);
    const results = await measureRows(context, clusters, rows, slowdown);
    if (options.docs > 0) {
      if (violations.count > 0) log('the pages are not written, because a check has failed');
      else await writeDocs(results, { ...options, slowdown }, natsServer?.version ?? 'unknown');
    }
    return { sections: [formatSection(results)], stats: { natsServer: natsServer?.version, slowdown, rows: results } };
  });
}

runProgram({
  name: 'scale-out',
  summary: 'throughput by the number of nodes, each with the same CPU quota',
  optionSpecs,
  clusterOptionsOf: () => ({}),
  measure,
});
