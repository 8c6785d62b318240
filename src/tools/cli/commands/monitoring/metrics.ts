/** kvctl metrics: prints the metrics of one node. */
import { exitCodes, write } from '../../../terminal/index.js';
import { type CliCommand, stringArg } from '../../frame/command.js';

export const metrics: CliCommand = {
  command: 'metrics <node>',
  describe: 'Print the metrics of a node in Prometheus format',
  builder: (parser) => parser.positional('node', { type: 'string', describe: 'Node name' }),
  async run(context, args) {
    const client = await context.connect();
    await write(context.io.out, await client.metrics(stringArg(args, 'node'), context.timeoutMs));
    return exitCodes.ok;
  },
};
