/** kvctl ui: serves the web console. */

import { parseNumericId } from '../../../../base/text/index.js';
import { exitCodes, write } from '../../../terminal/index.js';
import { openConsole } from '../../diagnostics/web-console.js';
import { type CliCommand, stringArg } from '../../frame/command.js';

export const ui: CliCommand = {
  command: 'ui',
  describe: 'Serve the web console on localhost: health, nodes, ring, traffic, keys and buckets, until Ctrl-C',
  builder: (parser) =>
    parser
      .option('port', {
        type: 'string',
        requiresArg: true,
        default: '0',
        describe: 'Port to listen on; 0 picks a free one',
      })
      .example('$0 ui', 'print the URL to open; anyone who has it has your permissions'),
  async run(context, args) {
    context.runAsService();
    const { io, clock, timeoutMs } = context;
    const port = parseNumericId(stringArg(args, 'port'), '--port');
    const client = await context.connect();
    const changes = context.watchBucket.bind(context);
    const webConsole = await openConsole({ client, clock, timeoutMs, changes }, port);
    try {
      await write(io.out, `${webConsole.url}\n`);
      io.err.write('open this address in a browser on this machine; Ctrl-C stops the console\n');
      await context.waitForInterrupt();
    } finally {
      await webConsole.close();
    }
    return exitCodes.interrupted;
  },
};
