/** kvctl node drain: moves all replicas off a node, so that it can be stopped. */
import { RingraftError } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { fetchView, findNode, runAdminCommand, waitUntil } from '../../../../router/admin-tasks/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parseWaitOptions, waitOptions } from '../../options/wait-options.js';
import { CopyMeter } from '../../output/copy-meter.js';
import { drainGauge, problemPrinter, warnIfNodeRequired } from './drain-progress.js';
import { nodeOperand } from './node-options.js';

/** Returns false after Ctrl-C. */
async function waitUntilDrained(
  context: Context,
  client: ClusterClient,
  id: string,
  timeoutMs: number | undefined,
  meter: CopyMeter,
) {
  const gauge = drainGauge(context, `draining ${id}`);
  const printProblems = problemPrinter(context);
  const poll = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const node = findNode(view, id);
    // A node that was removed meanwhile holds no replicas.
    if (node === undefined) return true;
    if (node.condition === 'up')
      throw new RingraftError(
        'CONFLICT',
        `the drain of ${id} was cancelled: another command recommissioned the node. It stays in the cluster; run this command again to drain it`,
      );
    printProblems(view.problems);
    await meter.sample(view, node.condition === 'drained');
    gauge.update(node, meter.progressText);
    return node.condition === 'drained';
  };
  const timeoutMessage = () => `node ${id} still has replicas; the drain continues in the background`;
  try {
    return await waitUntil(context, { describeUnmet: timeoutMessage, timeoutMs, poll, onTransientError: gauge.silent });
  } finally {
    gauge.stop();
  }
}

export const drain = defineCommand({
  name: 'drain',
  describe: 'Move all replicas and leaderships off a node; it can then be stopped safely',
  args: { node: nodeOperand, ...waitOptions('Wait until the node is drained') },
  examples: [
    ['kvctl node drain n2 --wait', 'afterwards n2 can stay down for any length of time'],
    ['kvctl node recommission n2', 'return it to service'],
  ],
  async run(context, args) {
    const { node } = args;
    const wait = parseWaitOptions(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'drain', node }, timeoutMs);
    await warnIfNodeRequired(context, client, node);
    if (wait === undefined) {
      await context.printLine({ node, epoch }, `${node} is being drained. To wait until it can be stopped, add --wait`);
      return exitCodes.ok;
    }
    const meter = new CopyMeter(context, client);
    if (!(await waitUntilDrained(context, client, node, wait.timeoutMs, meter))) {
      io.err.write(
        `stopped waiting, but ${node} is still being drained. To cancel, run \`kvctl node recommission ${node}\`\n`,
      );
      return exitCodes.interrupted;
    }
    meter.printTotals();
    await context.printLine(
      { node, epoch, condition: 'drained', ...meter.jsonFields },
      `${node} is drained: it may be stopped now`,
    );
    return exitCodes.ok;
  },
});
