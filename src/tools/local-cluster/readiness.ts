/**
 * Waits until a local cluster is ready. There is no overall timeout as long as the cluster makes progress, because
 * nodes may first have to install snapshots, shard by shard.
 */
import { isRingraftError, newestFeatureLevel, pause, RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { fetchView } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { levelOf, mapSubject, type NodeStatus } from '../../protocol/wire/index.js';
import { fetchHealth } from '../health/index.js';
import { logPathOf, logTail } from './paths.js';
import { statOf } from './process-facts.js';
import { type LocalPorts, systemPorts } from './processes.js';
import type { LocalNode, LocalState } from './state.js';

export type Connect = (state: LocalState, timeoutMs: number) => Promise<RingraftClient>;

/** The timeout without any progress. */
const stallTimeoutMs = 60_000;
/** A serving cluster counts as ready after this time even if its feature level has not risen, as on a full disk. */
const maxRisingMs = 20_000;
const pollMs = 50;
const requestTimeoutMs = 2000;
/** The CPU time, in ticks of 10 ms, that counts as progress. An idle node uses less than this within the timeout. */
const workTicks = 200;

type Found = {
  /** Human-readable reasons why the cluster is not ready. Empty if it is. */
  readonly missing: readonly string[];
  /** The error behind `missing`, which is of interest only if the cluster never becomes ready. */
  readonly failure?: string;
  /** Progress counters. An increase in any of them restarts the timeout. */
  readonly marks: Readonly<Record<string, number>>;
  /** The status of every node, once the cluster serves. */
  readonly statuses?: readonly NodeStatus[];
};

/**
 * Returns a node's CPU time in units of `workTicks`, which shows whether an unresponsive node is working. It is 0 if
 * the system does not report it.
 */
function workOf({ pid }: LocalNode): number {
  const fields = statOf(pid);
  const ticks = Number(fields[11]) + Number(fields[12]);
  return Number.isFinite(ticks) ? Math.floor(ticks / workTicks) : 0;
}

async function statusOf(client: RingraftClient, id: string): Promise<NodeStatus | undefined> {
  try {
    return await client.nodeStatus(id, requestTimeoutMs);
  } catch (error) {
    if (isRingraftError(error)) return undefined;
    throw error;
  }
}

/** Whether the manager is about to raise the feature level. Until then, it may refuse the commands of newer features. */
async function isLevelRising(client: RingraftClient, nodes: readonly LocalNode[]): Promise<boolean> {
  try {
    const { level } = await fetchView(client, requestTimeoutMs);
    if (level === undefined || level.current >= Math.min(level.highest, level.heldAt ?? level.highest)) return false;
    // The local nodes respond, so the manager will soon know their levels.
    return level.behind.every(({ node, level }) => level === null && nodes.some(({ id }) => id === node));
  } catch (error) {
    // The manager is still being elected.
    if (isRingraftError(error)) return error.code !== 'DENIED';
    throw error;
  }
}

async function lookAt(client: RingraftClient, { nodes }: LocalState): Promise<Found> {
  const missing: string[] = [];
  const marks: Record<string, number> = {};
  const statuses = await Promise.all(nodes.map(({ id }) => statusOf(client, id)));
  for (const [at, node] of nodes.entries()) {
    const status = statuses[at];
    marks[`${node.id} answers`] = status === undefined ? 0 : 1;
    if (status === undefined) {
      marks[`${node.id} works`] = workOf(node);
      missing.push(`${node.id} is not responding yet`);
      continue;
    }
    const { snapshotsInstalled: installed = 0, snapshotBytesReceived: received = 0 } = status.counters;
    marks[`${node.id} receives`] = received;
    marks[`${node.id} installs`] = installed;
    if (received > 0) missing.push(`${node.id} is receiving Raft snapshots (${installed} installed)`);
  }
  const { map, shards } = await fetchHealth(client, requestTimeoutMs);
  const led = shards.filter(({ leader }) => leader !== null).length;
  marks.led = led;
  marks.epoch = map.epoch;
  // A shard that had no surviving replica in a forced recovery has no leader until the operator empties it.
  const lost = shards.filter(({ state }) => state === 'lost').length;
  const isServing = led + lost === shards.length && map.epoch > 0 && !statuses.includes(undefined);
  // Snapshot transfers alone do not prevent clients from using the cluster.
  if (isServing) {
    const isRising = levelOf(map) < newestFeatureLevel && (await isLevelRising(client, nodes));
    const responses = statuses.filter((status) => status !== undefined);
    return { missing: isRising ? ['the cluster is enabling its newest features'] : [], marks, statuses: responses };
  }
  if (map.epoch === 0) missing.unshift('not all nodes have joined yet');
  else if (led < shards.length) missing.unshift(`leaders elected for ${led} of ${counted(shards.length, 'shard')}`);
  return { missing, marks };
}

async function look(state: LocalState, connect: Connect): Promise<Found> {
  const marks = Object.fromEntries(state.nodes.map((node) => [`${node.id} works`, workOf(node)]));
  try {
    const client = await connect(state, requestTimeoutMs);
    try {
      return await lookAt(client, state);
    } finally {
      await client.close();
    }
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    const isStarting = error.code === 'UNREACHABLE' && error.fields.subject === mapSubject(state.cluster);
    return { missing: [isStarting ? 'the nodes are starting' : error.message], failure: error.message, marks };
  }
}

const stopped = (stateDirectory: string, what: string, log: string): RingraftError =>
  new RingraftError('UNREACHABLE', `${what} stopped. The end of its log:\n${logTail(logPathOf(stateDirectory, log))}`);

/**
 * Resolves with the nodes' statuses once every node responds, the cluster is bootstrapped, every shard has a leader,
 * and the feature level has risen if it can. Rejects with UNREACHABLE if a node or nats-server has stopped, quoting the
 * end of its log, or after a minute without progress. `say` receives what is still missing.
 */
export async function untilReady(
  stateDirectory: string,
  state: LocalState,
  connect: Connect,
  { processes, clock }: LocalPorts = systemPorts,
  say: (missing: string) => void = () => {},
): Promise<readonly NodeStatus[]> {
  const best: Record<string, number> = {};
  let servingMs: number | undefined;
  for (let progressMs = clock.nowMs(); ; await pause(clock, pollMs)) {
    const dead = state.nodes.find((node) => !processes.isRunning(node));
    if (dead !== undefined) throw stopped(stateDirectory, `node ${dead.id}`, dead.id);
    // Check that a broker is still running. Another server may have taken its port before it started, and would then
    // respond in its place.
    const [broker] = state.brokers;
    if (broker !== undefined && !state.brokers.some((each) => processes.isRunning(each))) {
      throw stopped(stateDirectory, broker.name, broker.name);
    }
    const { missing, failure, marks, statuses } = await look(state, connect);
    if (statuses !== undefined) {
      servingMs ??= clock.nowMs();
      if (missing.length === 0 || clock.nowMs() - servingMs >= maxRisingMs) return statuses;
    }
    const text = missing.join('; ');
    say(text);
    for (const [name, value] of Object.entries(marks)) {
      if (value <= (best[name] ?? 0)) continue;
      best[name] = value;
      progressMs = clock.nowMs();
    }
    if (clock.nowMs() - progressMs < stallTimeoutMs) continue;
    const message = `the cluster is not ready, and has made no progress for ${stallTimeoutMs / 1000} s: ${failure ?? text}. See the logs in ${stateDirectory}/logs`;
    throw new RingraftError('UNREACHABLE', message);
  }
}
