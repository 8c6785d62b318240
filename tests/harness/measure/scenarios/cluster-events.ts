/** The events that `events.ts` causes in a cluster under load. */
import { setTimeout as sleep } from 'node:timers/promises';
import { highest } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { ClusterView } from '../../../../src/protocol/wire/index.js';
import type { TestClusterOptions } from '../../../support/cluster.js';
import type { OptionSpecs } from '../../benchmarks/shared/options.js';
import { roundTo } from '../../benchmarks/shared/statistics.js';
import { type ClusterSurvey, NotYet } from '../cluster/measured-cluster.js';
import {
  changesSince,
  maxLoadRatio,
  replicasMoved,
  sendNodeCommand,
  sumCounter,
  viewOf,
  waitUntilPlaced,
} from '../cluster/placement.js';
import type { SteadyLoad } from '../load/steady-load.js';
import type { MeasurementContext } from '../runner/program.js';

const specs = {
  keys: { default: 100_000, min: 1, description: 'number of keys to load' },
  'value-bytes': { default: 256, min: 24, description: 'size of each value' },
  rate: { default: 0, min: 0, description: 'operations per second; 0: half of the peak rate' },
  seconds: { default: 10, min: 1, description: 'duration of the load before and after' },
  shards: { default: 32, min: 1, description: 'number of shards' },
};
const nodesSpec = { default: 5, min: 4, description: 'number of nodes' };

/** An event reads only the options that it declares. */
export type EventOptions = Readonly<
  Record<keyof typeof specs | 'nodes' | 'max-moves' | 'snapshot-bytes' | 'down-after-ms' | 'rounds', number>
>;

type Scene = MeasurementContext<EventOptions> & {
  readonly client: DirectClient;
  readonly load: SteadyLoad;
  /** The survey taken before the load began. */
  readonly before: ClusterSurvey;
  /** The time since the event began. */
  elapsedMs(): number;
};

type NodeRestart = {
  readonly node: string;
  readonly stopMs: number;
  readonly servingMs: number;
  readonly wellMs: number;
};
export type EventFigures = Readonly<Record<string, number | readonly NodeRestart[]>>;

export type ClusterEvent = {
  readonly summary: string;
  readonly optionSpecs: OptionSpecs;
  clusterOptionsOf(options: EventOptions): TestClusterOptions;
  /** Causes the event, and resolves once the cluster has dealt with it. */
  run(scene: Scene): Promise<EventFigures>;
  /** Checks and counts the outcome, once the load has ended and the cluster has settled. */
  review?(scene: Scene, after: ClusterSurvey): Promise<EventFigures>;
};

type NodeView = ClusterView['nodes'][number];

const pollIntervalMs = 50;
const managerDowntimeMs = 3000;
const joiningNode = 'n4';

function waitForView(
  scene: Scene,
  description: string,
  isReached: (view: ClusterView) => boolean,
): Promise<ClusterView> {
  const poll = async (): Promise<ClusterView> => {
    const view = await viewOf(scene.client);
    if (!isReached(view)) throw new NotYet(JSON.stringify(view.nodes));
    return view;
  };
  return scene.measuredCluster.waitUntil(description, poll, pollIntervalMs);
}

/** Waits until no replica moves and the node is as expected. Returns the time since the event began. */
async function waitForMoves(scene: Scene, nodeId: string, isExpected: (node: NodeView) => boolean): Promise<number> {
  const isReached = ({ nodes }: ClusterView): boolean => nodes.some((node) => node.id === nodeId && isExpected(node));
  await waitUntilPlaced(scene.measuredCluster, scene.client, isReached, scene.log);
  scene.log('the replicas are in place');
  return scene.elapsedMs();
}

const replicasHeld = ({ statuses }: ClusterSurvey, node: string): number =>
  statuses.find(({ nodeId }) => nodeId === node)?.shards.length ?? 0;

/** How much a counter has grown on the nodes that still run. */
function growthOf(counter: string, before: ClusterSurvey, after: ClusterSurvey): number {
  const statuses = before.statuses.filter(({ nodeId }) => after.statuses.some((status) => status.nodeId === nodeId));
  return sumCounter(after, counter) - sumCounter({ ...before, statuses }, counter);
}

const join: ClusterEvent = {
  summary: 'a fourth node joins three under load',
  optionSpecs: {
    ...specs,
    keys: { ...specs.keys, default: 500_000 },
    seconds: { ...specs.seconds, default: 20 },
    shards: { ...specs.shards, default: 64 },
    'max-moves': { default: 0, min: 0, description: 'concurrent replica moves; 0: the node default' },
    'snapshot-bytes': { default: 0, min: 0, description: 'snapshot bytes per second per node; 0: the node default' },
  },
  clusterOptionsOf: ({ shards, 'max-moves': maxMoves, 'snapshot-bytes': snapshotBytesPerSecond }) => ({
    shards,
    settings: {
      management: { ...(maxMoves > 0 && { maxMoves }), ...(snapshotBytesPerSecond > 0 && { snapshotBytesPerSecond }) },
    },
  }),
  async run(scene) {
    scene.load.begin('during');
    await scene.measuredCluster.join(joiningNode, 'z4').servingMs;
    const startToServingMs = scene.elapsedMs();
    return { startToServingMs, placedMs: await waitForMoves(scene, joiningNode, ({ replicas }) => replicas > 0) };
  },
  async review({ options, client, violations, before }, after) {
    const { shards, replication, nodes } = after.map;
    const moved = replicasMoved(before.map, await changesSince(client, before.map.epoch));
    const replicas = shards.length * replication;
    const idealMoved = replicas / nodes.length;
    if (moved > Math.max(Math.floor(maxLoadRatio * idealMoved), Math.ceil(idealMoved)))
      violations.add(`${moved} replicas were moved, ${roundTo(idealMoved)} would have been enough`);
    return {
      replicas,
      moved,
      idealMoved: roundTo(idealMoved),
      snapshots: growthOf('snapshotsSent', before, after),
      snapshotBytes: growthOf('snapshotBytesSent', before, after),
      idealBytes: Math.round((options.keys * options['value-bytes'] * replication) / nodes.length),
    };
  },
};

const death: ClusterEvent = {
  summary: 'a node fails permanently under load, and the others take over its replicas',
  optionSpecs: {
    ...specs,
    nodes: nodesSpec,
    'down-after-ms': { default: 5000, min: 1000, description: 'downtime after which a node is replaced' },
  },
  clusterOptionsOf: ({ nodes, shards, 'down-after-ms': downAfterMs }) => ({
    nodes,
    shards,
    settings: { management: { downAfterMs } },
  }),
  async run(scene) {
    const { measuredCluster, load, before } = scene;
    const deadNode = measuredCluster.nodeIds.at(-1) as string;
    load.begin('node dead');
    measuredCluster.kill(deadNode);
    await measuredCluster.waitForExit(deadNode);
    measuredCluster.forget(deadNode);
    await waitForView(scene, `${deadNode} is given up`, ({ nodes }) =>
      nodes.some(({ id, condition }) => id === deadNode && condition === 'down'),
    );
    const downMs = scene.elapsedMs();
    load.begin('replicas rebuilt');
    const wholeMs = await waitForMoves(scene, deadNode, ({ replicas, leaving }) => replicas + leaving === 0);
    return { held: replicasHeld(before, deadNode), downMs, wholeMs };
  },
  review: async ({ before }, after) => ({ snapshotBytes: growthOf('snapshotBytesSent', before, after) }),
};

const drain: ClusterEvent = {
  summary: 'a node is drained under load, and the manager is killed in the middle of it',
  optionSpecs: { ...specs, nodes: nodesSpec },
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  async run(scene) {
    const { measuredCluster, client, load, before } = scene;
    const { manager } = await viewOf(client);
    const drainedNode = measuredCluster.nodeIds.filter((id) => id !== manager).at(-1) as string;
    const held = replicasHeld(before, drainedNode);
    const replicasLeft = ({ nodes }: ClusterView): number =>
      nodes.reduce((sum, { id, replicas, leaving }) => (id === drainedNode ? sum + replicas + leaving : sum), 0);
    load.begin('drain');
    await sendNodeCommand(client, 'drain', drainedNode);
    const leftAtKill = replicasLeft(
      await waitForView(scene, 'half of the drain', (view) => replicasLeft(view) <= held / 2),
    );
    load.begin('manager dead');
    const killedMs = scene.elapsedMs();
    measuredCluster.kill(manager);
    await measuredCluster.waitForExit(manager);
    await waitForView(scene, 'another node manages', (view) => view.manager !== manager);
    const managedAfterMs = scene.elapsedMs() - killedMs;
    await sleep(managerDowntimeMs);
    const leftAtStart = replicasLeft(await viewOf(client));
    load.begin('drain, again');
    measuredCluster.start(manager);
    const drainedMs = await waitForMoves(scene, drainedNode, ({ condition }) => condition === 'drained');
    return { held, leftAtKill, leftAtStart, killedMs, managedAfterMs, drainedMs };
  },
  async review({ violations }, after) {
    for (const { id } of after.map.nodes.filter(({ condition }) => condition !== 'up')) {
      if (replicasHeld(after, id) > 0) violations.add(`${id} is drained and holds ${replicasHeld(after, id)} replicas`);
    }
    return {};
  },
};

const rolling: ClusterEvent = {
  summary: 'every node is restarted under load, one after another',
  optionSpecs: {
    ...specs,
    shards: { ...specs.shards, default: 16 },
    nodes: { ...nodesSpec, default: 3, min: 3 },
    rounds: { default: 1, min: 1, description: 'restarts per node' },
  },
  clusterOptionsOf: ({ nodes, shards }) => ({ nodes, shards }),
  async run(scene) {
    const { options, measuredCluster, client, load } = scene;
    const turns: NodeRestart[] = [];
    for (const node of Array.from({ length: options.rounds }, () => measuredCluster.nodeIds).flat()) {
      load.begin(`restart ${node}`);
      const stopMs = await measuredCluster.stopCleanly(node);
      const started = measuredCluster.start(node);
      const servingMs = (await started.servingMs) - started.startedMs;
      await waitForView(scene, 'every node is alive', ({ nodes }) =>
        nodes.every(({ liveness }) => liveness === 'alive'),
      );
      await measuredCluster.waitForPreferredLeaders(client, pollIntervalMs);
      turns.push({ node, stopMs, servingMs, wellMs: performance.now() - started.startedMs });
      scene.log(`${node} is back`);
    }
    return { turns };
  },
  review: async ({ load }) => ({ worstMs: highest(load.phases.map(({ stats }) => stats.maxMs || 0)) }),
};

export const clusterEvents: Readonly<Record<string, ClusterEvent>> = { join, death, drain, rolling };
