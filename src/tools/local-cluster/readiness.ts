/**
 * Waits until a local cluster is ready. There is no overall timeout as long as the cluster makes progress, because
 * nodes may first have to install snapshots, shard by shard.
 */
import { isRingraftError, pause, RingraftError } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import { allowsOneReceiver, type ClusterMap, mapSubject, type NodeStatus } from '../../protocol/wire/index.js';
import { fetchHealth } from '../health/index.js';
import { logPathOf, logTail } from './paths.js';
import { procStatFields } from './process-info.js';
import { type LocalSystem, realSystem } from './processes.js';
import type { LocalNode, LocalState } from './state.js';

export type Connect = (state: LocalState, timeoutMs: number) => Promise<DirectClient>;

/** The timeout without any progress. */
const stallTimeoutMs = 60_000;
/** A serving cluster counts as ready after this time even if no node receives JetStream writes yet. */
const maxReceiverWaitMs = 20_000;
const pollMs = 50;
const requestTimeoutMs = 2000;
/** The CPU time, in ticks of 10 ms, that counts as progress. An idle node uses less than this within the timeout. */
const progressCpuTicks = 200;

type LocalClusterReadiness = {
  /** Human-readable reasons why the cluster is not ready. Empty if it is. */
  readonly unmetConditions: readonly string[];
  /** The error behind `unmetConditions`, which is of interest only if the cluster never becomes ready. */
  readonly failure?: string;
  /** Progress counters. An increase in any of them restarts the timeout. */
  readonly progressCounters: Readonly<Record<string, number>>;
  /** The status of every node, once the cluster serves. */
  readonly statuses?: readonly NodeStatus[];
};

/**
 * Returns a node's CPU time in units of `progressCpuTicks`, which shows whether an unresponsive node is working. It is 0 if
 * the system does not report it.
 */
function cpuProgressOf({ pid }: LocalNode): number {
  const fields = procStatFields(pid);
  const ticks = Number(fields[11]) + Number(fields[12]);
  return Number.isFinite(ticks) ? Math.floor(ticks / progressCpuTicks) : 0;
}

async function statusOf(client: ClusterClient, id: string): Promise<NodeStatus | undefined> {
  try {
    return await client.admin.nodeStatus(id, requestTimeoutMs);
  } catch (error) {
    if (isRingraftError(error)) return undefined;
    throw error;
  }
}

/** A node reports its reception once it serves. */
function isChoosingWriteReceiver(map: ClusterMap, statuses: readonly NodeStatus[]): boolean {
  const roles = statuses.flatMap(({ counters }) => counters.jetstreamReceiver ?? []);
  if (roles.length === 0 || !allowsOneReceiver(map)) return false;
  const areAllNodesLocal = map.nodes.length <= statuses.length;
  return statuses.some(({ reception }) => reception === undefined) || (areAllNodesLocal && !roles.includes(1));
}

async function inspectCluster(client: ClusterClient, { nodes }: LocalState): Promise<LocalClusterReadiness> {
  const unmetConditions: string[] = [];
  const progressCounters: Record<string, number> = {};
  const statuses = await Promise.all(nodes.map(({ id }) => statusOf(client, id)));
  for (const [index, node] of nodes.entries()) {
    const status = statuses[index];
    progressCounters[`${node.id} answers`] = status === undefined ? 0 : 1;
    if (status === undefined) {
      progressCounters[`${node.id} works`] = cpuProgressOf(node);
      unmetConditions.push(`${node.id} is not responding yet`);
      continue;
    }
    const { snapshotsInstalled: installed = 0, snapshotBytesReceived: received = 0 } = status.counters;
    progressCounters[`${node.id} receives`] = received;
    progressCounters[`${node.id} installs`] = installed;
    if (received > 0) unmetConditions.push(`${node.id} is receiving Raft snapshots (${installed} installed)`);
  }
  const { map, shards } = await fetchHealth(client, requestTimeoutMs);
  const ledShardCount = shards.filter(({ leader }) => leader !== null).length;
  progressCounters.led = ledShardCount;
  progressCounters.epoch = map.epoch;
  // A shard that had no surviving replica in a forced recovery has no leader until the operator empties it.
  const lostShardCount = shards.filter(({ state }) => state === 'lost').length;
  const isServing = ledShardCount + lostShardCount === shards.length && map.epoch > 0 && !statuses.includes(undefined);
  // Snapshot transfers alone do not prevent clients from using the cluster.
  if (isServing) {
    const responses = statuses.filter((status) => status !== undefined);
    const lastSteps = isChoosingWriteReceiver(map, responses)
      ? ['choosing the node that receives JetStream writes']
      : [];
    return { unmetConditions: lastSteps, progressCounters, statuses: responses };
  }
  if (map.epoch === 0) unmetConditions.unshift('not all nodes have joined yet');
  else if (ledShardCount < shards.length)
    unmetConditions.unshift(`leaders elected for ${ledShardCount} of ${pluralize(shards.length, 'shard')}`);
  return { unmetConditions, progressCounters };
}

async function checkReadiness(state: LocalState, connect: Connect): Promise<LocalClusterReadiness> {
  const progressCounters = Object.fromEntries(state.nodes.map((node) => [`${node.id} works`, cpuProgressOf(node)]));
  try {
    const client = await connect(state, requestTimeoutMs);
    try {
      return await inspectCluster(client, state);
    } finally {
      await client.close();
    }
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    // A node that responds has no cluster map until the founding nodes have met. A low feature level rises at the start.
    const isStarting =
      error.code === 'NO_LEADER' ||
      error.fields.featureLevel !== undefined ||
      (error.code === 'UNREACHABLE' && error.fields.subject === mapSubject(state.cluster));
    return {
      unmetConditions: [isStarting ? 'the nodes are starting' : error.message],
      failure: error.message,
      progressCounters,
    };
  }
}

const stoppedError = (stateDirectory: string, processName: string, logName: string): RingraftError =>
  new RingraftError(
    'UNREACHABLE',
    `${processName} stopped. The end of its log:\n${logTail(logPathOf(stateDirectory, logName))}`,
  );

/**
 * Resolves with the nodes' statuses once every node responds, the cluster serves clients, and every shard has a
 * leader. Rejects with UNREACHABLE if a node or nats-server has stopped, quoting the
 * end of its log, or after a minute without progress. `onWaiting` receives what is still missing.
 */
export async function waitUntilReady(
  stateDirectory: string,
  state: LocalState,
  connect: Connect,
  { processes, clock }: LocalSystem = realSystem,
  onWaiting: (unmetConditions: string) => void = () => {},
): Promise<readonly NodeStatus[]> {
  const highestCounters: Record<string, number> = {};
  let servingSinceMs: number | undefined;
  for (let lastProgressMs = clock.nowMs(); ; await pause(clock, pollMs)) {
    const deadNode = state.nodes.find((node) => !processes.isRunning(node));
    if (deadNode !== undefined) throw stoppedError(stateDirectory, `node ${deadNode.id}`, deadNode.id);
    // Check that a broker is still running. Another server may have taken its port before it started, and would then
    // respond in its place.
    const [broker] = state.brokers;
    if (broker !== undefined && !state.brokers.some((localBroker) => processes.isRunning(localBroker))) {
      throw stoppedError(stateDirectory, broker.name, broker.name);
    }
    const { unmetConditions, failure, progressCounters, statuses } = await checkReadiness(state, connect);
    if (statuses !== undefined) {
      servingSinceMs ??= clock.nowMs();
      if (unmetConditions.length === 0 || clock.nowMs() - servingSinceMs >= maxReceiverWaitMs) return statuses;
    }
    const text = unmetConditions.join('; ');
    onWaiting(text);
    for (const [name, value] of Object.entries(progressCounters)) {
      if (value <= (highestCounters[name] ?? 0)) continue;
      highestCounters[name] = value;
      lastProgressMs = clock.nowMs();
    }
    if (clock.nowMs() - lastProgressMs < stallTimeoutMs) continue;
    const message = `the cluster is not ready, and has made no progress for ${stallTimeoutMs / 1000} s: ${failure ?? text}. See the logs in ${stateDirectory}/logs`;
    throw new RingraftError('UNREACHABLE', message);
  }
}
