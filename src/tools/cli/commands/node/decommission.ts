/** kvctl node decommission: permanently removes a node from the cluster. */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { fetchView, nodeIn, order, waitUntil } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { ManagerRequest } from '../../../../protocol/wire/index.js';
import { recordRemoved } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, flag } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { CopyMeter } from '../../parts/copy-meter.js';
import { leavingGauge, problemPrinter, toGo, warnIfNeeded } from '../../parts/drain-progress.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

type Decommission = Extract<ManagerRequest, { readonly op: 'decommission' }>;

/** Returns the epoch of the map without the node, or undefined while the node still holds replicas. */
async function tryDecommission(client: RingraftClient, request: Decommission, timeoutMs: number) {
  try {
    return await order(client, request, timeoutMs);
  } catch (error) {
    if (isRingraftError(error, 'BUSY')) return undefined;
    throw error;
  }
}

/**
 * Waits until the node is drained, then removes it. Returns the epoch of the map without the node, or undefined after
 * Ctrl-C.
 */
async function untilRemoved(
  context: Context,
  client: RingraftClient,
  request: Decommission,
  timeoutMs: number | undefined,
  meter: CopyMeter,
): Promise<number | undefined> {
  const { node: id } = request;
  const gauge = leavingGauge(context, `draining ${id}`);
  const tell = problemPrinter(context);
  let epoch: number | undefined;
  const look = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const node = nodeIn(view, id);
    if (node === undefined) {
      epoch ??= view.epoch;
      return true;
    }
    if (node.condition === 'up')
      throw new RingraftError(
        'CONFLICT',
        `the drain of ${id} was cancelled: another command recommissioned the node. It stays in the cluster; run this command again to remove it`,
      );
    tell(view.problems);
    await meter.look(view, toGo(node) === 0);
    gauge.look(node, meter.note);
    if (toGo(node) === 0) epoch = await tryDecommission(client, request, context.timeoutMs);
    return epoch !== undefined;
  };
  const unmet = () => `node ${id} still has replicas. The drain continues; run this command again to remove the node`;
  try {
    const isDone = await waitUntil(context, { unmet, timeoutMs, look, onSilence: gauge.silent });
    return isDone ? epoch : undefined;
  } finally {
    gauge.stop();
  }
}

export const decommission: Command = {
  command: 'decommission <node>',
  describe: 'Permanently remove a node from the cluster; a node with replicas is drained first',
  builder: (parser) =>
    waitOptions(nodeArgument(parser), 'Wait until the node is removed')
      .option('force', {
        type: 'boolean',
        describe: 'The node is lost: replace its replicas now instead of waiting for it',
      })
      .example('$0 node decommission n4 --wait', 'drain the node, then remove it')
      .example('$0 node decommission n2 --force --wait', 'remove a node whose machine is lost'),
  async run(context, args) {
    const node = nodeOf(args);
    const wait = waitAsked(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const request: Decommission = { op: 'decommission', node, ...(flag(args, 'force') ? { force: true } : {}) };
    let epoch = await tryDecommission(client, request, timeoutMs);
    if (epoch === undefined) await warnIfNeeded(context, client, node);
    if (epoch === undefined && wait === undefined) {
      const next = `To wait and then remove it, run \`kvctl node decommission ${node} --wait\``;
      throw new RingraftError('BUSY', `${node} still has replicas, and is now being drained. ${next}`);
    }
    const meter = new CopyMeter(context, client);
    epoch ??= await untilRemoved(context, client, request, wait?.timeoutMs, meter);
    if (epoch === undefined) {
      const how = `Run this command again to remove it, or \`kvctl node recommission ${node}\` to cancel`;
      io.err.write(`stopped waiting, but ${node} is still being drained. ${how}\n`);
      return exitCodes.interrupted;
    }
    const runs = forgetLocally(context, node);
    const next = runs ? `. Stop its process with \`kvctl node stop ${node}\`` : '';
    meter.printTotals();
    await report(
      context,
      { node, epoch, removed: true, ...meter.result },
      `${node} was removed from the cluster${next}`,
    );
    return exitCodes.ok;
  },
};

/**
 * Records the node as removed, so that `kvctl up` does not restart it. Returns whether its process is still running.
 */
function forgetLocally({ local, stateDirectory, processes }: Context, id: string): boolean {
  const found = local?.nodes.find((each) => each.id === id);
  if (local === undefined) return false;
  recordRemoved(stateDirectory, id);
  return found !== undefined && processes.isRunning(found);
}
