/**
 * Goal: show how throughput grows with the nodes, on a machine with too few cores to give each its own.
 * Method: every node gets the same small share of a core, and a clock that is as slow. So each is really saturated, and
 * does as much between two heartbeats as a node with a whole core. Rates count by that clock. The nats-servers have no
 * quota. Clusters of several sizes run side by side and the load alternates, so that the machine's drift affects all alike.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageRoot } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/index.js';
import { brokerEnv } from '../../src/tools/local-cluster/processes.js';
import { describeMachine, replaceGeneratedText } from '../harness/benchmarks/docs-page.js';
import { machineInfoOf } from '../harness/benchmarks/machine.js';
import { findServerPrograms } from '../harness/benchmarks/server-programs.js';
import { requireCpuController } from './cluster/cpu-quota.js';
import { MeasureUsageError, type OptionValues } from './runner/options.js';
import { type MeasurementContext, type MeasurementResult, runProgram } from './runner/program.js';
import { ClusterLoad, valueBytes } from './scale-out/load.js';
import { drawThroughputChart, formatManualTable, formatSection } from './scale-out/report.js';
import {
  clientKinds,
  type Row,
  type RowResult,
  rateOf,
  type Usage,
  usageBetween,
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
  workloads: { text: 'get,put', description: 'get, put, or mix: half of each, on zipfian keys' },
  'in-flight': { default: 256, min: 1, description: 'calls in flight for each node' },
  connections: { default: 1, min: 1, description: 'clients for each node, which share its calls' },
  slowdown: { default: 25, min: 2, description: 'a node gets one part in so many of a core' },
  shards: { default: 48, min: 1, description: 'number of shards, the same for every size' },
  keys: { default: 10_000, min: 1, description: 'number of keys' },
  seconds: { default: 20, min: 0.1, allowsFraction: true, description: 'real time of each row in each cluster' },
  rounds: { default: 4, min: 1, description: 'the slices into which that time is divided' },
  'warm-up': {
    default: 8,
    min: 0,
    allowsFraction: true,
    description: 'the most seconds of CPU time, for each node and row, in which V8 may compile the hot code',
  },
  docs: { default: 0, min: 0, description: "1: write the first build's table and chart into docs/performance.md" },
};
type Options = OptionValues<typeof optionSpecs>;

/** Unmeasured load precedes each slice for this share of its length. It wakes the shards and fills the queues. */
const leadInShare = 0.25;
const warmUpPollMs = 100;
/** A node is warm once V8's threads use less than this share of so much CPU time. Most of that is then garbage collection. */
const maxWarmV8Share = 0.08;
const warmUpStepSeconds = 0.4;

type LoadedCluster = { readonly cluster: SizedCluster; readonly load: ClusterLoad };

function chosen<Name extends string>(option: string, text: string, names: readonly Name[]): readonly Name[] {
  const unknown = text.split(',').find((name) => !names.includes(name as Name));
  if (unknown !== undefined) throw new MeasureUsageError(`--${option} ${unknown}: ${names.join(' or ')}`);
  return names.filter((name) => text.split(',').includes(name));
}

const rowsOf = (options: Options): readonly Row[] =>
  chosen('workloads', options.workloads, workloads).flatMap((workload) =>
    chosen('clients', options.clients, clientKinds).map((client) => ({ client, workload })),
  );

/** The slowdown at which the nodes and their servers fill the machine. */
const saturatedSlowdownOf = ({ shape }: SizedCluster): number =>
  Math.max(1, (2 * shape.nodes) / availableParallelism());

async function measureSlice({ cluster, load }: LoadedCluster, row: Row, options: Options): Promise<Usage> {
  const lengthMs = (1000 * options.seconds) / options.rounds;
  const read = () => cluster.readUsage(() => load.count);
  cluster.setSlowdown(options.slowdown, true);
  return load.during(row, async () => {
    await sleep(leadInShare * lengthMs);
    const start = await read();
    // On a busy machine a short slice may complete no operation, and then has no cost for one.
    do await sleep(lengthMs);
    while (load.count === start.operations);
    const usage = usageBetween(start, await read());
    cluster.rest();
    return usage;
  });
}

/** Uses a larger quota, because compiling takes seconds of CPU time. */
async function warmUp({ cluster, load }: LoadedCluster, row: Row, options: Options): Promise<void> {
  const read = () => cluster.readUsage(() => load.count);
  cluster.setSlowdown(saturatedSlowdownOf(cluster), true);
  await load.during(row, async () => {
    for (let seconds = 0; seconds < options['warm-up']; seconds += warmUpStepSeconds) {
      const start = await read();
      while (cluster.nodeSeconds < start.nodeSeconds + cluster.shape.nodes * warmUpStepSeconds)
        await sleep(warmUpPollMs);
      const { v8Seconds, nodeSeconds } = usageBetween(start, await read());
      if (v8Seconds < maxWarmV8Share * nodeSeconds) break;
    }
  });
  cluster.rest();
}

/** Every other round has the reverse order, so that all clusters have the same mean time. */
async function measureRow(
  { options, log }: MeasurementContext<Options>,
  clusters: readonly LoadedCluster[],
  row: Row,
): Promise<RowResult> {
  for (const loaded of clusters) await warmUp(loaded, row, options);
  const measured = clusters.map((loaded) => ({
    loaded,
    slices: [] as Usage[],
    elections: loaded.cluster.electionCount,
  }));
  for (let round = 0; round < options.rounds; round++) {
    for (const { loaded, slices } of round % 2 === 0 ? measured : measured.toReversed())
      slices.push(await measureSlice(loaded, row, options));
  }
  const cells = measured.map(({ loaded: { cluster }, slices, elections }) => {
    const { build, nodes } = cluster.shape;
    if (cluster.electionCount > elections) log(`${nodes} nodes have had elections, which lowers their rate`);
    return { build, nodes, slices };
  });
  log(`${row.workload}, ${row.client}: ${cells.map(({ slices }) => Math.round(rateOf(slices))).join(', ')} a second`);
  return { ...row, cells };
}

async function measureRows(
  context: MeasurementContext<Options>,
  clusters: readonly SizedCluster[],
  rows: readonly Row[],
): Promise<readonly RowResult[]> {
  const { options, violations } = context;
  const loadedClusters: LoadedCluster[] = [];
  try {
    for (const cluster of clusters) {
      cluster.setSlowdown(saturatedSlowdownOf(cluster));
      loadedClusters.push({ cluster, load: await ClusterLoad.start(cluster, rows, options, violations) });
      cluster.rest();
    }
    // Each new kind of request makes V8 compile shared code again, so all rows run before the first is measured.
    for (const row of rows) for (const loaded of loadedClusters) await warmUp(loaded, row, options);
    context.log('the clusters are warm');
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
  const results = allResults.map((row) => ({ ...row, cells: row.cells.slice(0, options.nodes.length) }));
  const text = `![Throughput by the number of nodes](scale-out.svg)

${formatManualTable(results)}

- Machine: ${describeMachine(machineInfoOf(tmpdir()))}, nats-server ${natsVersion}.
- Each node has 1/${options.slowdown} of a core, a nats-server, and ${options['in-flight']} calls in flight. Each figure is the mean of ${options.seconds} s of real time.
- There are ${options.shards} shards, and ${formatCount(options.keys)} keys with values of ${valueBytes} bytes.`;
  writeFileSync(pagePath, pageWith(text));
  writeFileSync(join(dirname(pagePath), 'scale-out.svg'), await drawThroughputChart(results));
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
    const results = await measureRows(context, clusters, rows);
    if (options.docs > 0) {
      if (violations.count > 0) log('the pages are not written, because a check has failed');
      else await writeDocs(results, options, natsServer?.version ?? 'unknown');
    }
    return { sections: [formatSection(results)], stats: { natsServer: natsServer?.version, rows: results } };
  });
}

runProgram({
  name: 'scale-out',
  summary: 'throughput by the number of nodes, each with the same CPU quota',
  optionSpecs,
  clusterOptionsOf: () => ({}),
  measure,
});
