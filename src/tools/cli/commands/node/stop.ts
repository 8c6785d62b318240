/** kvctl node stop: stops one node of the local cluster. */
import {
  readMembership,
  removeNodeFromState,
  requireLocalNode,
  waitForNodeExit,
} from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { requireLocalCluster } from '../../connection/local-cluster.js';
import { type CliCommand, flagArg } from '../../frame/command.js';
import {
  manualStopAdvice,
  parseNodeArgument,
  parseWaitTimeout,
  printResult,
  withNodeArgument,
  withWaitTimeout,
} from './node-options.js';

export const stop: CliCommand = {
  command: 'stop <node>',
  describe: 'Stop a local node (its data is kept)',
  builder: (parser) =>
    withWaitTimeout(withNodeArgument(parser), '30s')
      .option('kill', { type: 'boolean', describe: 'Send SIGKILL, to simulate a crash' })
      .example('$0 node stop n2', 'graceful shutdown: hand over leaderships, then exit')
      .example('$0 node stop n2 --kill', 'simulate a crash'),
  async run(context, args) {
    const id = parseNodeArgument(args);
    const waitTimeoutMs = parseWaitTimeout(args);
    const { io, processes, stateDirectory } = context;
    const node = requireLocalNode(stateDirectory, requireLocalCluster(context, manualStopAdvice), id);
    const wasRunning = node !== undefined && processes.signal(node, flagArg(args, 'kill') ? 'SIGKILL' : 'SIGTERM');
    if (wasRunning && !(await waitForNodeExit(context, node, waitTimeoutMs))) {
      io.err.write(`interrupted: ${id} continues to shut down in the background\n`);
      return exitCodes.interrupted;
    }
    if (readMembership(stateDirectory).removed.includes(id)) removeNodeFromState(stateDirectory, id);
    await printResult(context, { node: id, wasRunning }, wasRunning ? `${id} has stopped` : `${id} was not running`);
    return exitCodes.ok;
  },
};
