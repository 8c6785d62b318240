/** kvctl node drain: moves all replicas off a node, so that it can be stopped. */
import { RingraftError } from '../../../../base/index.js';
import { fetchView, nodeIn, order, waitUntil } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import { exitCodes } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { CopyMeter } from '../../parts/copy-meter.js';
import { leavingGauge, problemPrinter, warnIfNeeded } from '../../parts/drain-progress.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

/** Returns false after Ctrl-C. */
async function untilDrained(
  context: Context,
  client: RingraftClient,
  id: string,
  timeoutMs: number | undefined,
  meter: CopyMeter,
) {
  const gauge = leavingGauge(context, `draining ${id}`);
  const tell = problemPrinter(context);
  const look = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const node = nodeIn(view, id);
    // A node that was removed meanwhile holds no replicas.
    if (node === undefined) return true;
    if (node.condition === 'up')
      throw new RingraftError(
        'CONFLICT',
        `the drain of ${id} was cancelled: another command recommissioned the node. It stays in the cluster; run this command again to drain it`,
      );
    tell(view.problems);
    await meter.look(view, node.condition === 'drained');
    gauge.look(node, meter.note);
    return node.condition === 'drained';
  };
  const unmet = () => `node ${id} still has replicas; the drain continues in the background`;
  try {
    return await waitUntil(context, { unmet, timeoutMs, look, onSilence: gauge.silent });
  } finally {
    gauge.stop();
  }
}

export const drain: Command = {
  command: 'drain <node>',
  describe: 'Move all replicas and leaderships off a node; it can then be stopped safely',
  builder: (parser) =>
    waitOptions(nodeArgument(parser), 'Wait until the node is drained')
      .example('$0 node drain n2 --wait', 'afterwards n2 can stay down for any length of time')
      .example('$0 node recommission n2', 'return it to service'),
  async run(context, args) {
    const node = nodeOf(args);
    const wait = waitAsked(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const epoch = await order(client, { op: 'drain', node }, timeoutMs);
    await warnIfNeeded(context, client, node);
    if (wait === undefined) {
      await report(context, { node, epoch }, `${node} is being drained. To wait until it can be stopped, add --wait`);
      return exitCodes.ok;
    }
    const meter = new CopyMeter(context, client);
    if (!(await untilDrained(context, client, node, wait.timeoutMs, meter))) {
      io.err.write(
        `stopped waiting, but ${node} is still being drained. To cancel, run \`kvctl node recommission ${node}\`\n`,
      );
      return exitCodes.interrupted;
    }
    meter.printTotals();
    await report(
      context,
      { node, epoch, condition: 'drained', ...meter.result },
      `${node} is drained: it may be stopped now`,
    );
    return exitCodes.ok;
  },
};
