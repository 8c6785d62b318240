/**
 * Stops, starts and restarts single nodes of a local cluster, as in a rolling restart, without making a shard
 * unavailable.
 */

import { pause, RingraftError } from '../../base/index.js';
import { fetchView, type Waiter, waitUntil } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { Needed } from '../../protocol/health/index.js';
import { areLeadersBalanced, fetchHealth, type NotBackReason, reasonNotBack } from '../health/index.js';
import { readMembership } from './membership.js';
import { memberIds, startNode } from './nodes.js';
import { logPathOf, logTail } from './paths.js';
import type { LocalPorts } from './processes.js';
import type { LocalNode, LocalState } from './state.js';

const stopPollMs = 50;
/** How long kvctl waits after Ctrl-C for a stopping node to end, so that it can start the node again. */
const lastChanceMs = 1500;
/** A preferred node may never take over, for instance if its disk is slow. */
const maxBalancingMs = 10_000;

/** The context for stopping and starting single nodes of a local cluster. */
export type LocalControl = LocalPorts &
  Waiter & {
    readonly stateDirectory: string;
    /** The timeout of each request to the cluster. */
    readonly timeoutMs: number;
    /** Returns the current state. Throws if the cluster is no longer running. */
    readonly current: () => LocalState;
  };

/** Returns the node's process, if it was ever started. Throws BAD_REQUEST if the local cluster has no such node. */
export function requireLocalNode(stateDirectory: string, state: LocalState, id: string): LocalNode | undefined {
  const members = memberIds(stateDirectory, state.configPath);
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
export function untilEnded(control: LocalPorts & Waiter, node: LocalNode, timeoutMs: number): Promise<boolean> {
  return waitUntil(control, {
    unmet: () =>
      `${node.id} (process ${node.pid}) has not stopped yet. To kill it, run \`kvctl node stop ${node.id} --kill\``,
    timeoutMs,
    look: async () => !control.processes.isRunning(node),
    onSilence: () => {},
    everyMs: stopPollMs,
  });
}

/** The error for a node that stopped unexpectedly, with the end of its log. */
export const stoppedByItself = (stateDirectory: string, id: string): RingraftError => {
  const tail = logTail(logPathOf(stateDirectory, id));
  return new RingraftError('UNREACHABLE', `node ${id} stopped. The end of its log:\n${tail}`);
};

/** Starts the node, without waiting until it responds. */
export function startLocalNode(control: LocalControl, id: string): LocalNode {
  // Throws when the cluster no longer runs.
  control.current();
  const { nodes } = startNode(control.stateDirectory, id, control.processes);
  return nodes.find((node) => node.id === id) as LocalNode;
}

/** What a restart is currently waiting for. */
export type Obstacle =
  | { readonly type: 'needed'; readonly reason: Needed }
  | { readonly type: 'notBack'; readonly reason: NotBackReason }
  /** The cluster does not respond. */
  | { readonly type: 'unanswered'; readonly why: string };

export type RestartStep =
  | Obstacle
  | { readonly type: 'stopping' | 'starting' }
  /** After Ctrl-C, kvctl has given up waiting for the node to end, and will not start it again. */
  | { readonly type: 'leftStopping'; readonly node: string };

export type Restart = {
  readonly id: string;
  /** The timeout of each phase of the restart. */
  readonly timeoutMs: number;
  readonly note: (step: RestartStep) => void;
  /** Formats an obstacle for the timeout error. */
  readonly inWords: (obstacle: Obstacle) => string;
};

/**
 * Waits until no shard needs the node, stops it, starts it again, and waits until it is back. Returns false after
 * Ctrl-C. In that case the node was not stopped, or was started again, or `note` has received `leftStopping`.
 */
export async function restartLocalNode(
  control: LocalControl,
  client: RingraftClient,
  restart: Restart,
): Promise<boolean> {
  const { id, timeoutMs, note } = restart;
  const state = control.current();
  const running = requireLocalNode(control.stateDirectory, state, id);
  if (running !== undefined && control.processes.isRunning(running)) {
    if (!(await untilDispensable(control, client, restart))) return false;
    note({ type: 'stopping' });
    control.processes.signal(running, 'SIGTERM');
    if (!(await untilEnded(control, running, timeoutMs))) await lastChance(control, running, note);
    if (control.processes.isRunning(running)) return false;
  }
  note({ type: 'starting' });
  return untilBack(control, client, restart);
}

async function lastChance({ processes, clock }: LocalControl, node: LocalNode, note: Restart['note']): Promise<void> {
  const deadlineMs = clock.nowMs() + lastChanceMs;
  while (processes.isRunning(node) && clock.nowMs() < deadlineMs) await pause(clock, stopPollMs);
  if (processes.isRunning(node)) note({ type: 'leftStopping', node: node.id });
}

function untilDispensable(control: LocalControl, client: RingraftClient, restart: Restart): Promise<boolean> {
  const { id, timeoutMs, note, inWords } = restart;
  let obstacle: Obstacle = { type: 'unanswered', why: 'the cluster has not responded' };
  const meet = (met: Obstacle): void => {
    obstacle = met;
    note(met);
  };
  const look = async (): Promise<boolean> => {
    const reason = (await fetchHealth(client, control.timeoutMs)).reasonToKeep(id);
    if (reason !== undefined) meet({ type: 'needed', reason });
    return reason === undefined;
  };
  const onSilence = (why: string): void => meet({ type: 'unanswered', why });
  const unmet = () => `${id} was not stopped: ${inWords(obstacle)}`;
  return waitUntil(control, { unmet, timeoutMs, look, onSilence, happened: 'no' });
}

/** Starts the node, and waits until it is back. */
async function untilBack(control: LocalControl, client: RingraftClient, restart: Restart): Promise<boolean> {
  const { id, timeoutMs, note, inWords } = restart;
  const started = startLocalNode(control, id);
  let obstacle: Obstacle = { type: 'notBack', reason: { type: 'silent' } };
  let hasDied = false;
  const meet = (met: Obstacle): void => {
    obstacle = met;
    note(met);
  };
  const look = async (): Promise<boolean> => {
    hasDied = !control.processes.isRunning(started);
    if (hasDied) return true;
    const view = await fetchView(client, control.timeoutMs);
    const health = await fetchHealth(client, control.timeoutMs);
    const isItself = health.nodes.find((node) => node.id === id)?.status?.pid === started.pid;
    const reason = isItself ? reasonNotBack(id, health, view) : ({ type: 'silent' } as const);
    if (reason !== undefined) meet({ type: 'notBack', reason });
    return reason === undefined;
  };
  const onSilence = (why: string): void => meet({ type: 'unanswered', why });
  const unmet = () => `${id} was started, but is not ready: ${inWords(obstacle)}`;
  const isDone = await waitUntil(control, { unmet, timeoutMs, look, onSilence });
  if (hasDied) throw stoppedByItself(control.stateDirectory, id);
  return isDone;
}

/**
 * Waits, for a limited time, until the restarted nodes lead their shards again. A shard has no leader for a moment during each
 * transfer, which the next command would otherwise meet.
 */
export async function untilLeadersBalanced(control: LocalControl, client: RingraftClient): Promise<void> {
  const deadlineMs = control.clock.nowMs() + maxBalancingMs;
  const look = async (): Promise<boolean> =>
    control.clock.nowMs() >= deadlineMs || areLeadersBalanced(await fetchHealth(client, control.timeoutMs));
  await waitUntil(control, { unmet: () => '', timeoutMs: undefined, look, onSilence: () => {} });
}
