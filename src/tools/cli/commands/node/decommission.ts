/** kvctl node decommission: permanently removes a node from the cluster. */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { ManagerRequest } from '../../../../protocol/wire/index.js';
import { fetchView, findNode, runAdminCommand, waitUntil } from '../../../../router/admin-tasks/index.js';
import { recordNodeRemoved } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parseWaitOptions, waitOptions } from '../../options/wait-options.js';
import { CopyMeter } from '../../output/copy-meter.js';
import { drainGauge, problemPrinter, replicasRemaining, warnIfNodeRequired } from './drain-progress.js';
import { nodeOperand } from './node-options.js';

type DecommissionRequest = Extract<ManagerRequest, { readonly op: 'decommission' }>;

/** Returns the epoch of the map without the node, or undefined while the node still holds replicas. */
async function tryDecommission(client: ClusterClient, request: DecommissionRequest, timeoutMs: number) {
  try {
    return await runAdminCommand(client, request, timeoutMs);
  } catch (error) {
    if (isRingraftError(error, 'BUSY')) return undefined;
    throw error;
  }
}

/**
 * Waits until the node is drained, then removes it. Returns the epoch of the map without the node, or undefined after
 * Ctrl-C.
 */
async function waitUntilRemoved(
  context: Context,
  client: ClusterClient,
  request: DecommissionRequest,
  timeoutMs: number | undefined,
  meter: CopyMeter,
): Promise<number | undefined> {
  const { node: id } = request;
  const gauge = drainGauge(context, `draining ${id}`);
  const printProblems = problemPrinter(context);
  let epoch: number | undefined;
  const poll = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const node = findNode(view, id);
    if (node === undefined) {
      epoch ??= view.epoch;
      return true;
    }
    if (node.condition === 'up')
      throw new RingraftError(
        'CONFLICT',
        `the drain of ${id} was cancelled: another command recommissioned the node. It stays in the cluster; run this command again to remove it`,
      );
    printProblems(view.problems);
    await meter.sample(view, replicasRemaining(node) === 0);
    gauge.update(node, meter.progressText);
    if (replicasRemaining(node) === 0) epoch = await tryDecommission(client, request, context.timeoutMs);
    return epoch !== undefined;
  };
  const timeoutMessage = () =>
    `node ${id} still has replicas. The drain continues; run this command again to remove the node`;
  try {
    const isDone = await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs,
      poll,
      onTransientError: gauge.silent,
    });
    return isDone ? epoch : undefined;
  } finally {
    gauge.stop();
  }
}

export const decommission = defineCommand({
  name: 'decommission',
  describe: 'Permanently remove a node from the cluster; a node with replicas is drained first',
  args: {
    node: nodeOperand,
    ...waitOptions('Wait until the node is removed'),
    force: flag('The node is lost: replace its replicas now instead of waiting for it'),
  },
  examples: [
    ['kvctl node decommission n4 --wait', 'drain the node, then remove it'],
    ['kvctl node decommission n2 --force --wait', 'remove a node whose machine is lost'],
  ],
  async run(context, args) {
    const { node } = args;
    const wait = parseWaitOptions(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const request: DecommissionRequest = {
      op: 'decommission',
      node,
      ...(args.force ? { force: true } : {}),
    };
    let epoch = await tryDecommission(client, request, timeoutMs);
    if (epoch === undefined) await warnIfNodeRequired(context, client, node);
    if (epoch === undefined && wait === undefined) {
      const advice = `To wait and then remove it, run \`kvctl node decommission ${node} --wait\``;
      throw new RingraftError('BUSY', `${node} still has replicas, and is now being drained. ${advice}`);
    }
    const meter = new CopyMeter(context, client);
    epoch ??= await waitUntilRemoved(context, client, request, wait?.timeoutMs, meter);
    if (epoch === undefined) {
      const advice = `Run this command again to remove it, or \`kvctl node recommission ${node}\` to cancel`;
      io.err.write(`stopped waiting, but ${node} is still being drained. ${advice}\n`);
      return exitCodes.interrupted;
    }
    const isStillRunning = recordLocalRemoval(context, node);
    const advice = isStillRunning ? `. Stop its process with \`kvctl node stop ${node}\`` : '';
    meter.printTotals();
    await context.printLine(
      { node, epoch, removed: true, ...meter.jsonFields },
      `${node} was removed from the cluster${advice}`,
    );
    return exitCodes.ok;
  },
});

/**
 * Records the node as removed, so that `kvctl up` does not restart it. Returns whether its process is still running.
 */
function recordLocalRemoval({ localCluster, stateDirectory, processes }: Context, id: string): boolean {
  const localNode = localCluster?.nodes.find((node) => node.id === id);
  if (localCluster === undefined) return false;
  recordNodeRemoved(stateDirectory, id);
  return localNode !== undefined && processes.isRunning(localNode);
}
