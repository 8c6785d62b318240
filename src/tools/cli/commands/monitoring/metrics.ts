/** kvctl metrics: prints the metrics of one node. */
import { write } from '../../../terminal/index.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';

export const metrics = defineCommand({
  name: 'metrics',
  describe: 'Print the metrics of a node in Prometheus format',
  args: { node: operand('Node name') },
  async run(context, args) {
    const client = await context.connect();
    await write(context.io.out, await client.admin.metrics(args.node, context.timeoutMs));
  },
});
