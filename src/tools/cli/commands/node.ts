/** kvctl node: `recommission`, and the list of all subcommands in help order. */
import { runAdminCommand } from '../../../router/admin-tasks/index.js';
import { defineCommand } from '../frame/command.js';
import { add } from './node/add.js';
import { decommission } from './node/decommission.js';
import { drain } from './node/drain.js';
import { ls } from './node/ls.js';
import { nodeOperand } from './node/node-options.js';
import { ready } from './node/ready.js';
import { restart } from './node/restart.js';
import { set } from './node/set.js';
import { start } from './node/start.js';
import { stop } from './node/stop.js';

const recommission = defineCommand({
  name: 'recommission',
  describe: 'Return a drained or draining node to service',
  args: { node: nodeOperand },
  examples: [['kvctl node recommission n2', 'n2 receives replicas again']],
  async run(context, args) {
    const { node } = args;
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'recommission', node }, context.timeoutMs);
    await context.printLine({ node, epoch, condition: 'up' }, `${node} is back in service`);
  },
});

export const node = defineCommand({
  name: 'node',
  describe: 'List, add, drain, remove, stop and start nodes',
  subcommands: [ls, ready, drain, recommission, decommission, set, add, start, stop, restart],
});
