/** kvctl node recommission: returns a drained or draining node to service. */
import { order } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';

export const recommission: Command = {
  command: 'recommission <node>',
  describe: 'Return a drained or draining node to service',
  builder: (parser) => nodeArgument(parser).example('$0 node recommission n2', 'n2 receives replicas again'),
  async run(context, args) {
    const node = nodeOf(args);
    const client = await context.connect();
    const epoch = await order(client, { op: 'recommission', node }, context.timeoutMs);
    await report(context, { node, epoch, condition: 'up' }, `${node} is back in service`);
    return exitCodes.ok;
  },
};
