/** kvctl node recommission: returns a drained or draining node to service. */
import { runAdminCommand } from '../../../../client/admin/index.js';
import { exitCodes } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';
import { parseNodeArgument, printResult, withNodeArgument } from './node-options.js';

export const recommission: CliCommand = {
  command: 'recommission <node>',
  describe: 'Return a drained or draining node to service',
  builder: (parser) => withNodeArgument(parser).example('$0 node recommission n2', 'n2 receives replicas again'),
  async run(context, args) {
    const node = parseNodeArgument(args);
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'recommission', node }, context.timeoutMs);
    await printResult(context, { node, epoch, condition: 'up' }, `${node} is back in service`);
    return exitCodes.ok;
  },
};
