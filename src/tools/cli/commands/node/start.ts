/** kvctl node start: starts a stopped node of the local cluster. */

import { waitUntil } from '../../../../router/admin-tasks/index.js';
import { nodeCrashedError, requireLocalNode, startLocalNode } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { localControlOf, requireLocalCluster } from '../../connection/local-cluster.js';
import { defineCommand } from '../../frame/command.js';
import { manualStartAdvice, nodeOperand, waitTimeoutOption } from './node-options.js';

export const start = defineCommand({
  name: 'start',
  describe: 'Start a stopped local node',
  args: { node: nodeOperand, waitTimeout: waitTimeoutOption('60s') },
  examples: [['kvctl node start n2', 'start n2 with its previous settings']],
  async run(context, args) {
    const { node: id, waitTimeout: waitTimeoutMs } = args;
    const { io, processes, stateDirectory } = context;
    const previousProcess = requireLocalNode(stateDirectory, requireLocalCluster(context, manualStartAdvice), id);
    const wasRunning = previousProcess !== undefined && processes.isRunning(previousProcess);
    const node = wasRunning ? previousProcess : startLocalNode(localControlOf(context), id);
    let hasDied = false;
    const poll = async (): Promise<boolean> => {
      hasDied = !processes.isRunning(node);
      if (hasDied) return true;
      // Connect only after starting the node. If all nodes were stopped, none could respond before.
      const client = await context.connect();
      return (await client.admin.nodeStatus(id, context.timeoutMs)).pid === node.pid;
    };
    const timeoutMessage = () =>
      `${id} is running (process ${node.pid}), but does not respond. See its log in ${stateDirectory}/logs`;
    const isDone = await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs: waitTimeoutMs,
      poll,
      onTransientError: () => {},
    });
    if (hasDied) throw nodeCrashedError(stateDirectory, id);
    if (!isDone) {
      io.err.write(`interrupted: ${id} continues to start in the background\n`);
      return exitCodes.interrupted;
    }
    const line = `${id} ${wasRunning ? 'is already running' : 'is running'} (process ${node.pid})`;
    await context.printLine({ node: id, pid: node.pid, wasRunning }, line);
    return exitCodes.ok;
  },
});
