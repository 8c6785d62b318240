/** kvctl node add: starts a new local node, which joins the cluster. */
import { RingraftError } from '../../../../base/index.js';
import { parseWeight, parseZone, pluralize } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { NodeView } from '../../../../protocol/wire/index.js';
import { fetchView, findNode, remainingMoveCount, waitUntil } from '../../../../router/admin-tasks/index.js';
import {
  type LocalNode,
  nodeCrashedError,
  recordAdded,
  recordNodeRemoved,
  removeNodeFromState,
  startLocalNode,
} from '../../../local-cluster/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { localControlOf, requireLocalCluster } from '../../connection/local-cluster.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parseWaitOptions, waitOptions } from '../../options/wait-options.js';
import { CopyMeter } from '../../output/copy-meter.js';
import { manualStartAdvice, nodeOperand } from './node-options.js';

/** A join normally takes seconds, so reaching this timeout means that something is wrong. */
const joinTimeoutMs = 60_000;

/**
 * The number of consecutive polls that must find no pending moves. The manager needs a moment to plan moves after a
 * join.
 */
const requiredIdlePolls = 8;

/** Returns the node's process, starting it unless an earlier attempt left it running. */
function ensureNodeProcess(context: Context, id: string, zone: string, weight: number): LocalNode {
  const { localCluster, processes, stateDirectory } = context;
  const existingProcess = localCluster?.nodes.find((node) => node.id === id);
  if (existingProcess !== undefined && processes.isRunning(existingProcess)) return existingProcess;
  recordAdded(stateDirectory, { id, zone, weight });
  return startLocalNode(localControlOf(context), id);
}

/**
 * Waits until the node is a live member. Returns undefined after Ctrl-C. If the process dies, removes the node from the
 * local state and throws.
 */
async function waitUntilMember(
  context: Context,
  client: ClusterClient,
  nodeProcess: LocalNode,
): Promise<NodeView | undefined> {
  const { id } = nodeProcess;
  const gauge = startProgressGauge(context.io, `node ${id}`, '');
  let hasDied = false;
  let member: NodeView | undefined;
  const poll = async (): Promise<boolean> => {
    hasDied = !context.processes.isRunning(nodeProcess);
    if (hasDied) return true;
    member = findNode(await fetchView(client, context.timeoutMs), id);
    gauge.show(
      0,
      undefined,
      member === undefined || member.liveness === 'unknown' ? 'is joining' : `is ${member.liveness}`,
    );
    return member?.liveness === 'alive';
  };
  const timeoutMessage = () =>
    `node ${id} is running, but has not joined the cluster yet, and keeps trying. See its log in ${context.stateDirectory}/logs`;
  const onNoResponse = (reason: string): void => gauge.show(0, undefined, reason);
  const isDone = await waitUntil(context, {
    describeUnmet: timeoutMessage,
    timeoutMs: joinTimeoutMs,
    poll,
    onTransientError: onNoResponse,
  }).finally(gauge.stop);
  if (!hasDied) return isDone ? member : undefined;
  recordNodeRemoved(context.stateDirectory, id);
  removeNodeFromState(context.stateDirectory, id);
  throw nodeCrashedError(context.stateDirectory, id);
}

/** Waits until rebalancing has finished. Returns false after Ctrl-C. */
async function waitUntilRebalanced(
  context: Context,
  client: ClusterClient,
  id: string,
  timeoutMs: number | undefined,
  meter: CopyMeter,
) {
  const gauge = startProgressGauge(context.io, `moving replicas to ${id}`, 'replicas');
  let totalMoves = 0;
  let idlePolls = 0;
  const poll = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const remainingMoves = remainingMoveCount(view);
    totalMoves = Math.max(totalMoves, remainingMoves);
    idlePolls = remainingMoves === 0 ? idlePolls + 1 : 0;
    // The polls that only confirm the end are not part of the time that the copies took.
    if (idlePolls <= 1) await meter.sample(view, idlePolls === 1);
    if (totalMoves > 0) gauge.show(totalMoves - remainingMoves, totalMoves, meter.progressText);
    return idlePolls >= requiredIdlePolls;
  };
  const timeoutMessage = () =>
    'replicas are still moving, and continue in the background. `kvctl shard moves` shows their progress';
  const onNoResponse = (reason: string): void => gauge.show(0, undefined, reason);
  return waitUntil(context, { describeUnmet: timeoutMessage, timeoutMs, poll, onTransientError: onNoResponse }).finally(
    gauge.stop,
  );
}

export const add = defineCommand({
  name: 'add',
  describe: 'Start a new local node and join it to the cluster',
  args: {
    node: nodeOperand,
    ...waitOptions('Wait until rebalancing has finished'),
    zone: option('Zone of the node', { default: 'default', parse: parseZone }),
    weight: option('Weight of the node, which sets its share of replicas', { default: '1', parse: parseWeight }),
  },
  examples: [
    ['kvctl node add n4 --zone z4', 'add a fourth node; replicas rebalance automatically'],
    ['kvctl node add n4 --zone z4 --weight 2 --wait', 'also wait for the rebalancing'],
  ],
  async run(context, args) {
    const { node, zone, weight } = args;
    const wait = parseWaitOptions(args);
    const { io, timeoutMs } = context;
    requireLocalCluster(
      context,
      `${manualStartAdvice} with --join --cluster NAME --nats URL --node ${node} --zone ${zone}`,
    );
    const client = await context.connect();
    // Ask the manager before starting the process, because a join needs a reachable manager.
    if (findNode(await fetchView(client, timeoutMs), node) !== undefined) {
      throw new RingraftError(
        'CONFLICT',
        `${node} is already in the cluster. If it is stopped, run \`kvctl node start ${node}\``,
      );
    }
    const member = await waitUntilMember(context, client, ensureNodeProcess(context, node, zone, weight));
    if (member === undefined) {
      io.err.write(`interrupted: ${node} is running, and keeps trying to join the cluster\n`);
      return exitCodes.interrupted;
    }
    const meter = new CopyMeter(context, client, node);
    if (wait !== undefined && !(await waitUntilRebalanced(context, client, node, wait.timeoutMs, meter))) {
      io.err.write(`interrupted: ${node} is in the cluster, and replicas continue to move in the background\n`);
      return exitCodes.interrupted;
    }
    meter.printTotals();
    const { epoch, nodes } = await fetchView(client, timeoutMs);
    const replicas = nodes.find(({ id }) => id === node)?.replicas ?? 0;
    const line = `${node} is in the cluster (zone ${member.zone}, weight ${member.weight})`;
    const replicasText =
      wait === undefined ? '; replicas move to it automatically' : `, ${pluralize(replicas, 'replica')} on it`;
    const { zone: memberZone, weight: memberWeight } = member;
    await context.printLine(
      {
        node,
        zone: memberZone,
        weight: memberWeight,
        epoch,
        replicas,
        settled: wait !== undefined,
        ...meter.jsonFields,
      },
      `${line}${replicasText}`,
    );
    return exitCodes.ok;
  },
});
