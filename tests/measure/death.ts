/**
 * Goal: the surviving nodes replace a node that dies for good, nothing is lost, and no client request fails. Method:
 * five filled nodes, a steady load, and SIGKILL to one node, which never comes back. The time until every shard has all
 * its replicas again is measured, and then every key is read back.
 */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { NotYet } from './cluster/measured-cluster.js';
import { loadsOf, loadsTable, setSettings, sumCounter, viewOf, waitUntilPlaced } from './cluster/placement.js';
import { finishLoad, loadSpecs, startUnderLoad } from './load/under-load.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { formatSeconds } from './runner/statistics.js';

const defaultVictim = 'n5';
const pollIntervalMs = 100;

const optionSpecs = {
  ...loadSpecs,
  nodes: { default: 5, min: 4, description: 'number of nodes, one of which dies' },
  shards: { default: 32, min: 1, description: 'number of shards' },
  'down-after-ms': { default: 5000, min: 1000, description: 'downtime after which a node is replaced' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations, log } = context;
  const loadedCluster = await startUnderLoad(context, (client) =>
    setSettings(client, { downAfterMs: options['down-after-ms'] }),
  );
  const { client, load, before } = loadedCluster;
  const deadNode = measuredCluster.nodeIds.at(-1) ?? defaultVictim;
  const replicaCount = before.statuses.find(({ nodeId }) => nodeId === deadNode)?.shards.length ?? 0;

  load.begin('node dead');
  const killedMs = performance.now();
  const sinceKillMs = (): number => performance.now() - killedMs;
  measuredCluster.kill(deadNode);
  await measuredCluster.waitForExit(deadNode);
  measuredCluster.forget(deadNode);
  log(`${deadNode} is dead: it held ${replicaCount} replicas`);
  const pollDown = async (): Promise<number> => {
    const { nodes } = await viewOf(client);
    if (nodes.find(({ id }) => id === deadNode)?.condition === 'down') return sinceKillMs();
    throw new NotYet(`${deadNode} is not given up`);
  };
  const downMs = await measuredCluster.waitUntil(`${deadNode} is given up`, pollDown, pollIntervalMs);
  log(`given up after ${formatSeconds(downMs)}; ${load.takeRecentSummary()}`);
  load.begin('replicas rebuilt');
  await waitUntilPlaced(
    measuredCluster,
    client,
    ({ nodes }) => nodes.some(({ id, replicas, leaving }) => id === deadNode && replicas + leaving === 0),
    (progress) => log(`${progress}; ${load.takeRecentSummary()}`),
  );
  const wholeMs = sinceKillMs();
  log(`all replicas are elsewhere after ${formatSeconds(wholeMs)}; ${load.takeRecentSummary()}`);
  await measuredCluster.waitForPreferredLeaders(client);
  const atHomeMs = sinceKillMs();
  await finishLoad(context, loadedCluster);
  const after = await measuredCluster.waitUntilSettled(client);
  const loads = loadsOf(after, violations);
  // Nothing is known about what the dead node sent since the first survey, so it is left out.
  const survivorStatuses = before.statuses.filter(({ nodeId }) => nodeId !== deadNode);
  const snapshotBytes =
    sumCounter(after, 'snapshotBytesSent') - sumCounter({ ...before, statuses: survivorStatuses }, 'snapshotBytesSent');
  return {
    sections: [
      load.table,
      loadsTable(loads),
      {
        title: `SIGKILL of ${deadNode} for good, ${formatCount(options.keys)} keys; times since then`,
        columns: ['', 'FIGURE'],
        rows: [
          ['replicas it held', replicaCount],
          [`given up by the manager (downAfterMs ${options['down-after-ms']})`, formatSeconds(downMs)],
          ['every shard has all its replicas again', formatSeconds(wholeMs)],
          ['of that since it was given up', formatSeconds(wholeMs - downMs)],
          ['leaders spread', formatSeconds(atHomeMs)],
          ['bytes of snapshots sent', formatBytes(snapshotBytes)],
          ['operations failed', load.failed],
          ['keys read back', formatCount(options.keys)],
        ],
      },
    ],
    stats: {
      phases: load.stats,
      loads,
      held: replicaCount,
      downMs: Math.round(downMs),
      wholeMs: Math.round(wholeMs),
      atHomeMs: Math.round(atHomeMs),
      snapshotBytes,
    },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'death',
  summary: 'a node of five fails permanently under load: the time until full replication is restored',
  optionSpecs,
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  measure,
};
runProgram(program);
