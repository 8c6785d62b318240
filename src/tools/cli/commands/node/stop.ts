/** kvctl node stop: stops one node of the local cluster. */
import {
  readMembership,
  removeNodeFromState,
  requireLocalNode,
  waitForNodeExit,
} from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { requireLocalCluster } from '../../connection/local-cluster.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { manualStopAdvice, nodeOperand, waitTimeoutOption } from './node-options.js';

export const stop = defineCommand({
  name: 'stop',
  describe: 'Stop a local node (its data is kept)',
  args: {
    node: nodeOperand,
    waitTimeout: waitTimeoutOption('30s'),
    kill: flag('Send SIGKILL, to simulate a crash'),
  },
  examples: [
    ['kvctl node stop n2', 'graceful shutdown: hand over leaderships, then exit'],
    ['kvctl node stop n2 --kill', 'simulate a crash'],
  ],
  async run(context, args) {
    const { node: id, waitTimeout: waitTimeoutMs } = args;
    const { io, processes, stateDirectory } = context;
    const node = requireLocalNode(stateDirectory, requireLocalCluster(context, manualStopAdvice), id);
    const wasRunning = node !== undefined && processes.signal(node, args.kill ? 'SIGKILL' : 'SIGTERM');
    if (wasRunning && !(await waitForNodeExit(context, node, waitTimeoutMs))) {
      io.err.write(`interrupted: ${id} continues to shut down in the background\n`);
      return exitCodes.interrupted;
    }
    if (readMembership(stateDirectory).removed.includes(id)) removeNodeFromState(stateDirectory, id);
    await context.printLine({ node: id, wasRunning }, wasRunning ? `${id} has stopped` : `${id} was not running`);
    return exitCodes.ok;
  },
});
