/**
 * Goal: a drain survives a manager failover. Method: filled nodes, a steady load, a drain, and in its middle SIGKILL to
 * the manager's node, which is restarted a little later. Then every key is read back.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import { NotYet } from './cluster/measured-cluster.js';
import { loadsOf, loadsTable, sendNodeCommand, sumCounter, viewOf, waitUntilPlaced } from './cluster/placement.js';
import { finishLoad, loadSpecs, startUnderLoad } from './load/under-load.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  runProgram,
} from './runner/program.js';
import { formatSeconds } from './runner/statistics.js';

const managerDowntimeMs = 3000;
const pollIntervalMs = 50;

const optionSpecs = {
  ...loadSpecs,
  nodes: { default: 5, min: 4, description: 'number of nodes, one of which is drained' },
  shards: { default: 32, min: 1, description: 'number of shards' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, violations, log } = context;
  const loadedCluster = await startUnderLoad(context);
  const { client, load, before } = loadedCluster;
  const { manager } = await viewOf(client);
  const drainedNode = measuredCluster.nodeIds.filter((id) => id !== manager).at(-1) as string;
  const replicaCount = before.statuses.find(({ nodeId }) => nodeId === drainedNode)?.shards.length ?? 0;

  load.begin('drain');
  const startedMs = performance.now();
  const sinceStartMs = (): number => performance.now() - startedMs;
  await sendNodeCommand(client, 'drain', drainedNode);
  log(`${drainedNode} is being drained: it holds ${replicaCount} replicas; ${manager} manages`);
  const remainingReplicas = async (): Promise<number> => {
    const { nodes } = await viewOf(client);
    const node = nodes.find(({ id }) => id === drainedNode);
    return (node?.replicas ?? 0) + (node?.leaving ?? 0);
  };
  const pollHalfDrained = async (): Promise<number> => {
    const remainingCount = await remainingReplicas();
    if (remainingCount > replicaCount / 2) throw new NotYet(`${remainingCount} of ${replicaCount} replicas left`);
    return remainingCount;
  };
  const remainingCount = await measuredCluster.waitUntil('half of the drain', pollHalfDrained, pollIntervalMs);
  load.begin('manager dead');
  const killedMs = sinceStartMs();
  measuredCluster.kill(manager);
  log(`SIGKILL of ${manager} with ${remainingCount} of ${replicaCount} replicas left; ${load.takeRecentSummary()}`);
  await measuredCluster.waitForExit(manager);
  const pollNewManager = async (): Promise<string> => {
    const view = await viewOf(client);
    if (view.manager === manager) throw new NotYet('the dead one manages');
    return view.manager;
  };
  const newManager = await measuredCluster.waitUntil('another node manages', pollNewManager, pollIntervalMs);
  const managedMs = sinceStartMs() - killedMs;
  log(`${newManager} manages after ${formatSeconds(managedMs)}`);
  await sleep(managerDowntimeMs);
  const remainingAtRestart = await remainingReplicas();
  load.begin('drain, again');
  measuredCluster.start(manager);
  await waitUntilPlaced(
    measuredCluster,
    client,
    ({ nodes }) => nodes.some(({ id, condition }) => id === drainedNode && condition === 'drained'),
    (progress) => log(`${progress}; ${load.takeRecentSummary()}`),
  );
  const drainedMs = sinceStartMs();
  log(`${drainedNode} is drained after ${formatSeconds(drainedMs)}; ${load.takeRecentSummary()}`);
  await measuredCluster.waitForPreferredLeaders(client);
  const atHomeMs = sinceStartMs();
  await finishLoad(context, loadedCluster);
  const after = await measuredCluster.waitUntilSettled(client);
  const loads = loadsOf(after, violations);
  const finalReplicaCount = after.statuses.find(({ nodeId }) => nodeId === drainedNode)?.shards.length ?? 0;
  if (finalReplicaCount > 0) violations.add(`${drainedNode} is drained and holds ${finalReplicaCount} replicas`);
  const snapshotBytes = sumCounter(after, 'snapshotBytesSent') - sumCounter(before, 'snapshotBytesSent');
  return {
    sections: [
      load.table,
      loadsTable(loads),
      {
        title: `${drainedNode} is drained of ${replicaCount} replicas, ${formatCount(options.keys)} keys; times since the order`,
        columns: ['', 'FIGURE'],
        rows: [
          [`SIGKILL of ${manager}, the manager, with ${remainingCount} replicas left`, formatSeconds(killedMs)],
          [`from then until ${newManager} managed`, formatSeconds(managedMs)],
          [`replicas left when ${manager} was started again`, remainingAtRestart],
          ['drained', formatSeconds(drainedMs)],
          ['leaders spread', formatSeconds(atHomeMs)],
          ['bytes of snapshots sent, as far as counted', formatBytes(Math.max(0, snapshotBytes))],
          ['operations failed', load.failed],
          ['keys read back', formatCount(options.keys)],
        ],
      },
    ],
    stats: {
      phases: load.stats,
      loads,
      held: replicaCount,
      leftAtKill: remainingCount,
      leftAtStart: remainingAtRestart,
      killedMs: Math.round(killedMs),
      managedAfterMs: Math.round(managedMs),
      drainedMs: Math.round(drainedMs),
      atHomeMs: Math.round(atHomeMs),
    },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'drain',
  summary: 'a node is drained under load, and the manager is killed in the middle of it',
  optionSpecs,
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  measure,
};
runProgram(program);
