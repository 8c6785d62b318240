/**
 * Goal: a joining node gets its share of the data and of the leaders, no more than that is moved, and clients notice
 * little. Method: three filled nodes, and a steady load before, while and after a fourth node joins. At the end every
 * key is read back.
 */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import type { ClusterSurvey } from './cluster/measured-cluster.js';
import {
  changesSince,
  loadsOf,
  loadsTable,
  maxLoadRatio,
  replicasMoved,
  sumCounter,
  waitUntilPlaced,
} from './cluster/placement.js';
import type { SteadyLoad } from './load/steady-load.js';
import { finishLoad, loadSpecs, startUnderLoad } from './load/under-load.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { formatSeconds, roundTo } from './runner/statistics.js';

const joiningNode = 'n4';

const optionSpecs = {
  ...loadSpecs,
  keys: { ...loadSpecs.keys, default: 500_000 },
  seconds: { ...loadSpecs.seconds, default: 20 },
  shards: { default: 64, min: 1, description: 'number of shards' },
  'max-moves': { default: 0, min: 0, description: 'concurrent replica moves; 0: the node default' },
  'snapshot-bytes': { default: 0, min: 0, description: 'snapshot bytes per second per node; 0: the node default' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { measuredCluster, log } = context;
  const loadedCluster = await startUnderLoad(context);
  const { client, load, before } = loadedCluster;
  load.begin('during');
  const { startedMs, servingMs } = measuredCluster.join(joiningNode, 'z4');
  const startToServingMs = (await servingMs) - startedMs;
  log(`${joiningNode} serves ${formatSeconds(startToServingMs)} after its start; ${load.takeRecentSummary()}`);
  await waitUntilPlaced(
    measuredCluster,
    client,
    ({ nodes }) => nodes.some(({ id, replicas }) => id === joiningNode && replicas > 0),
    (progress) => log(`${progress}; ${load.takeRecentSummary()}`),
  );
  const placedMs = performance.now() - startedMs;
  log(`replicas are in place after ${formatSeconds(placedMs)}; ${load.takeRecentSummary()}`);
  await measuredCluster.waitForPreferredLeaders(client);
  const atHomeMs = performance.now() - startedMs;
  log(`leaders are spread after ${formatSeconds(atHomeMs)}; ${load.takeRecentSummary()}`);
  await finishLoad(context, loadedCluster);
  const after = await measuredCluster.waitUntilSettled(client);
  const moved = replicasMoved(before.map, await changesSince(client, before.map.epoch));
  return buildResult(context, load, { before, after, moved, startToServingMs, placedMs, atHomeMs });
}

type JoinResult = {
  readonly before: ClusterSurvey;
  readonly after: ClusterSurvey;
  readonly moved: number;
  readonly startToServingMs: number;
  readonly placedMs: number;
  readonly atHomeMs: number;
};

function buildResult(
  { options, violations }: MeasurementContext<Options>,
  load: SteadyLoad,
  { before, after, moved, startToServingMs, placedMs, atHomeMs }: JoinResult,
): MeasurementResult {
  const loads = loadsOf(after, violations);
  const replicas = after.map.shards.length * after.map.replication;
  const idealMoved = replicas / after.map.nodes.length;
  const maxMoved = Math.max(Math.floor(maxLoadRatio * idealMoved), Math.ceil(idealMoved));
  if (moved > maxMoved) violations.add(`${moved} replicas were moved, ${roundTo(idealMoved)} would have been enough`);
  const snapshotBytes = sumCounter(after, 'snapshotBytesSent') - sumCounter(before, 'snapshotBytesSent');
  const snapshots = sumCounter(after, 'snapshotsSent') - sumCounter(before, 'snapshotsSent');
  const idealBytes = (options.keys * options['value-bytes'] * after.map.replication) / after.map.nodes.length;
  return {
    sections: [
      load.table,
      loadsTable(loads),
      {
        title: `${joiningNode} joins ${before.map.nodes.length} nodes with ${formatCount(options.keys)} keys`,
        columns: ['', 'FIGURE', 'IDEAL'],
        rows: [
          ['start to serving', formatSeconds(startToServingMs), '-'],
          ['start to all replicas in place', formatSeconds(placedMs), '-'],
          ['start to leaders spread', formatSeconds(atHomeMs), '-'],
          ['replicas moved', moved, roundTo(idealMoved)],
          ['snapshots sent', snapshots, moved],
          ['bytes of snapshots sent', formatBytes(snapshotBytes), `${formatBytes(idealBytes)} of values`],
          ['keys read back', formatCount(options.keys), '-'],
        ],
      },
    ],
    stats: {
      phases: load.stats,
      loads,
      startToServingMs: Math.round(startToServingMs),
      placedMs: Math.round(placedMs),
      atHomeMs: Math.round(atHomeMs),
      replicas,
      moved,
      idealMoved: roundTo(idealMoved),
      snapshots,
      snapshotBytes,
      idealBytes: Math.round(idealBytes),
    },
  };
}

/** The move settings of the bootstrap nodes. Without any, the defaults apply. */
const managementSettings = (options: Options): object => ({
  ...(options['max-moves'] === 0 ? {} : { maxMoves: options['max-moves'] }),
  ...(options['snapshot-bytes'] === 0 ? {} : { snapshotBytesPerSecond: options['snapshot-bytes'] }),
});

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'join',
  summary: 'a fourth node joins three under load: what is moved, how long it takes, the effect on clients',
  optionSpecs,
  clusterOptionsOf: (options) => ({ shards: options.shards, settings: { management: managementSettings(options) } }),
  measure,
};
runProgram(program);
