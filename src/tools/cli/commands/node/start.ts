/** kvctl node start: starts a stopped node of the local cluster. */

import { waitUntil } from '../../../../client/admin/index.js';
import { requireLocalNode, startLocalNode, stoppedByItself } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { controlOf, requireLocal } from '../../parts/local-cluster.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { startElsewhere, timeoutOf, timeoutOption } from '../../parts/node-process.js';

export const start: Command = {
  command: 'start <node>',
  describe: 'Start a stopped local node',
  builder: (parser) =>
    timeoutOption(nodeArgument(parser), '60s').example('$0 node start n2', 'start n2 with its previous settings'),
  async run(context, args) {
    const id = nodeOf(args);
    const limitMs = timeoutOf(args);
    const { io, processes, stateDirectory } = context;
    const before = requireLocalNode(stateDirectory, requireLocal(context, startElsewhere), id);
    const wasRunning = before !== undefined && processes.isRunning(before);
    const node = wasRunning ? before : startLocalNode(controlOf(context), id);
    let hasDied = false;
    const look = async (): Promise<boolean> => {
      hasDied = !processes.isRunning(node);
      if (hasDied) return true;
      // Connect only after starting the node. If all nodes were stopped, none could respond before.
      const client = await context.connect();
      return (await client.nodeStatus(id, context.timeoutMs)).pid === node.pid;
    };
    const unmet = () =>
      `${id} is running (process ${node.pid}), but does not respond. See its log in ${stateDirectory}/logs`;
    const isDone = await waitUntil(context, { unmet, timeoutMs: limitMs, look, onSilence: () => {} });
    if (hasDied) throw stoppedByItself(stateDirectory, id);
    if (!isDone) {
      io.err.write(`interrupted: ${id} continues to start in the background\n`);
      return exitCodes.interrupted;
    }
    const line = `${id} ${wasRunning ? 'is already running' : 'is running'} (process ${node.pid})`;
    await report(context, { node: id, pid: node.pid, wasRunning }, line);
    return exitCodes.ok;
  },
};
