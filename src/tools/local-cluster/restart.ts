/**
 * Stops, starts and restarts single nodes of a local cluster, as in a rolling restart, without making a shard
 * unavailable.
 */

import { pause, RingraftError } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { StopBlocker } from '../../protocol/health/index.js';
import { fetchView, type PollContext, waitUntil } from '../../router/admin-tasks/index.js';
import { areLeadersBalanced, fetchHealth, type NotRejoinedReason, notRejoinedReason } from '../health/index.js';
import { readMembership } from './membership.js';
import { memberNodeIds, startNode } from './nodes.js';
import { logPathOf, logTail } from './paths.js';
import type { LocalSystem } from './processes.js';
import type { LocalNode, LocalState } from './state.js';

const stopPollMs = 50;
/** How long kvctl waits after Ctrl-C for a stopping node to end, so that it can start the node again. */
const interruptGraceMs = 15_000;
/** A preferred node may never take over, for instance if its disk is slow. */
const maxLeaderBalanceWaitMs = 10_000;

/** The context for stopping and starting single nodes of a local cluster. */
export type LocalControl = LocalSystem &
  PollContext & {
    readonly stateDirectory: string;
    /** The timeout of each request to the cluster. */
    readonly timeoutMs: number;
    /** Returns the current state. Throws if the cluster is no longer running. */
    readonly currentState: () => LocalState;
  };

/** Returns the node's process, if it was ever started. Throws BAD_REQUEST if the local cluster has no such node. */
export function requireLocalNode(stateDirectory: string, state: LocalState, id: string): LocalNode | undefined {
  const members = memberNodeIds(stateDirectory, state.configPath);
  const ids = [...new Set([...members, ...state.nodes.map((node) => node.id)])];
  if (!ids.includes(id)) {
    const wasRemoved = readMembership(stateDirectory).removed.includes(id);
    const advice = wasRemoved ? `. It was removed. To add it as a new node, run \`kvctl node add ${id}\`` : '';
    throw new RingraftError(
      'BAD_REQUEST',
      `the local cluster has no node ${id} (its nodes are ${ids.join(', ')})${advice}`,
    );
  }
  return state.nodes.find((node) => node.id === id);
}

/**
 * Waits for a node's process to end. Returns false after Ctrl-C, when the process may still be stopping. Rejects with
 * TIMEOUT if it does not end in time.
 */
export function waitForNodeExit(
  control: LocalSystem & PollContext,
  node: LocalNode,
  timeoutMs: number,
): Promise<boolean> {
  return waitUntil(control, {
    describeUnmet: () =>
      `${node.id} (process ${node.pid}) has not stopped yet. To kill it, run \`kvctl node stop ${node.id} --kill\``,
    timeoutMs,
    poll: async () => !control.processes.isRunning(node),
    onTransientError: () => {},
    pollIntervalMs: stopPollMs,
  });
}

/** The error for a node that stopped unexpectedly, with the end of its log. */
export const nodeCrashedError = (stateDirectory: string, id: string): RingraftError => {
  const tail = logTail(logPathOf(stateDirectory, id));
  return new RingraftError('UNREACHABLE', `node ${id} stopped. The end of its log:\n${tail}`);
};

/** Starts the node, without waiting until it responds. */
export function startLocalNode(control: LocalControl, id: string): LocalNode {
  // Throws when the cluster no longer runs.
  control.currentState();
  const { nodes } = startNode(control.stateDirectory, id, control.processes);
  return nodes.find((node) => node.id === id) as LocalNode;
}

/** What a restart is currently waiting for. */
type RestartBlocker =
  | { readonly type: 'needed'; readonly reason: StopBlocker }
  | { readonly type: 'notBack'; readonly reason: NotRejoinedReason }
  /** The cluster does not respond. */
  | { readonly type: 'unanswered'; readonly message: string };

export type RestartStep =
  | RestartBlocker
  | { readonly type: 'stopping' | 'starting' }
  /** After Ctrl-C, kvctl has given up waiting for the node to end, and will not start it again. */
  | { readonly type: 'leftStopping'; readonly node: string };

export type NodeRestartOptions = {
  readonly id: string;
  /** The timeout of each phase of the restart. */
  readonly timeoutMs: number;
  readonly onStep: (step: RestartStep) => void;
  /** Formats an obstacle for the timeout error. */
  readonly formatBlocker: (blocker: RestartBlocker) => string;
};

/**
 * Waits until no shard needs the node, stops it, starts it again, and waits until it is back. Returns false after
 * Ctrl-C. In that case the node was not stopped, or was started again, or `onStep` has received `leftStopping`.
 */
export async function restartLocalNode(
  control: LocalControl,
  client: ClusterClient,
  options: NodeRestartOptions,
): Promise<boolean> {
  const { id, timeoutMs, onStep } = options;
  const state = control.currentState();
  const runningNode = requireLocalNode(control.stateDirectory, state, id);
  if (runningNode !== undefined && control.processes.isRunning(runningNode)) {
    if (!(await waitUntilSafeToStop(control, client, options))) return false;
    onStep({ type: 'stopping' });
    control.processes.signal(runningNode, 'SIGTERM');
    if (!(await waitForNodeExit(control, runningNode, timeoutMs)))
      await waitAfterInterrupt(control, runningNode, onStep);
    if (control.processes.isRunning(runningNode)) return false;
  }
  onStep({ type: 'starting' });
  return startAndWaitForRejoin(control, client, options);
}

async function waitAfterInterrupt(
  { processes, clock }: LocalControl,
  node: LocalNode,
  onStep: NodeRestartOptions['onStep'],
): Promise<void> {
  const deadlineMs = clock.nowMs() + interruptGraceMs;
  while (processes.isRunning(node) && clock.nowMs() < deadlineMs) await pause(clock, stopPollMs);
  if (processes.isRunning(node)) onStep({ type: 'leftStopping', node: node.id });
}

function waitUntilSafeToStop(
  control: LocalControl,
  client: ClusterClient,
  options: NodeRestartOptions,
): Promise<boolean> {
  const { id, timeoutMs, onStep, formatBlocker } = options;
  let blocker: RestartBlocker = { type: 'unanswered', message: 'the cluster has not responded' };
  const reportBlocker = (newBlocker: RestartBlocker): void => {
    blocker = newBlocker;
    onStep(newBlocker);
  };
  const poll = async (): Promise<boolean> => {
    const reason = (await fetchHealth(client, control.timeoutMs)).stopBlockerOf(id);
    if (reason !== undefined) reportBlocker({ type: 'needed', reason });
    return reason === undefined;
  };
  const onTransientError = (message: string): void => reportBlocker({ type: 'unanswered', message });
  const describeUnmet = () => `${id} was not stopped: ${formatBlocker(blocker)}`;
  return waitUntil(control, { describeUnmet, timeoutMs, poll, onTransientError, happened: 'no' });
}

/** Starts the node, and waits until it is back. */
async function startAndWaitForRejoin(
  control: LocalControl,
  client: ClusterClient,
  options: NodeRestartOptions,
): Promise<boolean> {
  const { id, timeoutMs, onStep, formatBlocker } = options;
  const startedNode = startLocalNode(control, id);
  let blocker: RestartBlocker = { type: 'notBack', reason: { type: 'silent' } };
  let hasDied = false;
  const reportBlocker = (newBlocker: RestartBlocker): void => {
    blocker = newBlocker;
    onStep(newBlocker);
  };
  const poll = async (): Promise<boolean> => {
    hasDied = !control.processes.isRunning(startedNode);
    if (hasDied) return true;
    const view = await fetchView(client, control.timeoutMs);
    const health = await fetchHealth(client, control.timeoutMs);
    const isSameProcess = health.nodes.find((node) => node.id === id)?.status?.pid === startedNode.pid;
    const reason = isSameProcess ? notRejoinedReason(id, health, view) : ({ type: 'silent' } as const);
    if (reason !== undefined) reportBlocker({ type: 'notBack', reason });
    return reason === undefined;
  };
  const onTransientError = (message: string): void => reportBlocker({ type: 'unanswered', message });
  const describeUnmet = () => `${id} was started, but is not ready: ${formatBlocker(blocker)}`;
  const isDone = await waitUntil(control, { describeUnmet, timeoutMs, poll, onTransientError });
  if (hasDied) throw nodeCrashedError(control.stateDirectory, id);
  return isDone;
}

/**
 * Waits, for a limited time, until the restarted nodes lead their shards again. A shard has no leader for a moment during each
 * transfer, which the next command would otherwise meet.
 */
export async function waitUntilLeadersBalanced(control: LocalControl, client: ClusterClient): Promise<void> {
  const deadlineMs = control.clock.nowMs() + maxLeaderBalanceWaitMs;
  const poll = async (): Promise<boolean> =>
    control.clock.nowMs() >= deadlineMs || areLeadersBalanced(await fetchHealth(client, control.timeoutMs));
  await waitUntil(control, { describeUnmet: () => '', timeoutMs: undefined, poll, onTransientError: () => {} });
}
