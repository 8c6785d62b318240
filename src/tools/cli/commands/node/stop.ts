/** kvctl node stop: stops one node of the local cluster. */
import { forgetNode, readMembership, requireLocalNode, untilEnded } from '../../../local-cluster/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Command, flag } from '../../frame/command.js';
import { requireLocal } from '../../parts/local-cluster.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { timeoutOf, timeoutOption, withSigterm } from '../../parts/node-process.js';

export const stop: Command = {
  command: 'stop <node>',
  describe: 'Stop a local node (its data is kept)',
  builder: (parser) =>
    timeoutOption(nodeArgument(parser), '30s')
      .option('kill', { type: 'boolean', describe: 'Send SIGKILL, to simulate a crash' })
      .example('$0 node stop n2', 'graceful shutdown: hand over leaderships, then exit')
      .example('$0 node stop n2 --kill', 'simulate a crash'),
  async run(context, args) {
    const id = nodeOf(args);
    const limitMs = timeoutOf(args);
    const { io, processes, stateDirectory } = context;
    const node = requireLocalNode(stateDirectory, requireLocal(context, withSigterm), id);
    const wasRunning = node !== undefined && processes.signal(node, flag(args, 'kill') ? 'SIGKILL' : 'SIGTERM');
    if (wasRunning && !(await untilEnded(context, node, limitMs))) {
      io.err.write(`interrupted: ${id} continues to shut down in the background\n`);
      return exitCodes.interrupted;
    }
    if (readMembership(stateDirectory).removed.includes(id)) forgetNode(stateDirectory, id);
    await report(context, { node: id, wasRunning }, wasRunning ? `${id} has stopped` : `${id} was not running`);
    return exitCodes.ok;
  },
};
