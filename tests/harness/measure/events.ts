/**
 * Goal: a change of the cluster loses nothing, fails no request, and is felt little by clients. Method: filled nodes under
 * a steady load before, during and after one event of `scenarios/cluster-events.ts`. At the end every key is read back.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes, formatCount } from '../../../src/base/text/index.js';
import { formatSeconds } from '../benchmarks/shared/statistics.js';
import { loadsOf, loadsTable } from './cluster/placement.js';
import { VersionedDataSet } from './load/data-set.js';
import { measurePeakRate, SteadyLoad } from './load/steady-load.js';
import {
  type MeasurementContext,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
  withProgress,
} from './runner/program.js';
import { type ClusterEvent, clusterEvents, type EventFigures, type EventOptions } from './scenarios/cluster-events.js';

async function measure(event: ClusterEvent, context: MeasurementContext<EventOptions>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations } = context;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  const data = new VersionedDataSet(options.keys, options['value-bytes']);
  await withProgress('loading', options.keys, (onDone) => data.write(client, 0, options.keys, onDone));
  const before = await measuredCluster.waitUntilSettled(client);
  const rate = options.rate > 0 ? options.rate : Math.round((await measurePeakRate(client, data, violations)) / 2);
  context.log(`${formatCount(rate)} operations a second`);
  const load = new SteadyLoad(client, data, rate, violations, measuredCluster.abortSignal);
  const log = (text: string): void => context.log(`${text}; ${load.takeRecentSummary()}`);
  const runPhase = async (name: string): Promise<void> => {
    load.begin(name);
    await sleep(options.seconds * 1000);
    log(name);
  };

  await runPhase('before');
  const startedMs = performance.now();
  const elapsedMs = (): number => Math.round(performance.now() - startedMs);
  const scene = { ...context, log, client, load, before, elapsedMs };
  const eventFigures = await event.run(scene);
  await measuredCluster.waitForPreferredLeaders(client);
  const atHomeMs = elapsedMs();
  await runPhase('after');
  await load.stop();
  await withProgress('checking', options.keys, (onDone) => data.verify(client, violations, onDone));

  const after = await measuredCluster.waitUntilSettled(client);
  const loads = loadsOf(after, violations);
  const figures = { ...eventFigures, atHomeMs, ...(await event.review?.(scene, after)), failed: load.failed };
  const title = `${event.summary}; ${formatCount(options.keys)} keys`;
  return {
    sections: [load.table, loadsTable(loads), { title, columns: ['', 'FIGURE'], rows: rowsOf(figures) }],
    stats: { phases: load.stats, loads, ...figures },
  };
}

const labels: Readonly<Record<string, string>> = {
  startToServingMs: 'the new node serves after',
  placedMs: 'all replicas are in place after',
  downMs: 'the manager gives the node up after',
  wholeMs: 'every shard has all its replicas after',
  killedMs: 'the manager is killed after',
  managedAfterMs: 'from then until another node manages',
  drainedMs: 'the node is drained after',
  atHomeMs: 'the preferred nodes lead after',
  stopMs: 'from SIGTERM to its exit',
  servingMs: 'from its start until it serves',
  wellMs: 'from its start until the cluster is healthy',
  worstMs: 'the slowest operation',
  held: 'replicas that the node held',
  leftAtKill: 'replicas left when the manager is killed',
  leftAtStart: 'replicas left when it starts again',
  replicas: 'replicas in the cluster',
  moved: 'replicas moved',
  idealMoved: "the new node's fair share of replicas",
  snapshots: 'snapshots sent',
  snapshotBytes: 'size of the snapshots sent',
  idealBytes: "the new node's fair share of values",
  failed: 'operations failed',
};

/** The name of a figure ends with its unit. */
function rowOf(name: string, value: number, prefix = ''): readonly string[] {
  const format = name.endsWith('Ms') ? formatSeconds : name.endsWith('Bytes') ? formatBytes : String;
  return [`${prefix}${labels[name] ?? name}`, format(value)];
}

const rowsOf = (figures: EventFigures): readonly (readonly string[])[] =>
  Object.entries(figures).flatMap(([name, value]) =>
    typeof value === 'number'
      ? [rowOf(name, value)]
      : value.flatMap(({ node, ...times }) => Object.entries(times).map(([step, ms]) => rowOf(step, ms, `${node}: `))),
  );

const [name = ''] = process.argv.splice(2, 1);
const event = clusterEvents[name];
if (event === undefined) throw new Error(`the first argument must be one of ${Object.keys(clusterEvents).join(', ')}`);

runProgram({
  name,
  summary: event.summary,
  optionSpecs: event.optionSpecs,
  clusterOptionsOf: (options) => event.clusterOptionsOf(options as EventOptions),
  measure: (context) => measure(event, context as MeasurementContext<EventOptions>),
});
