/** kvctl ui: serves the web console. */

import { parseId } from '../../../base/text/index.js';
import { exitCodes, write } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import { openConsole } from '../parts/web-console.js';

export const ui: Command = {
  command: 'ui',
  describe: 'Serve a web console on this machine, until Ctrl-C: health, nodes, the ring, traffic, keys, buckets',
  builder: (parser) =>
    parser
      .option('port', { type: 'string', requiresArg: true, default: '0', describe: 'Its port; 0: any free one' })
      .example('$0 ui', 'prints the address to open; whoever has it has your rights'),
  async run(context, args) {
    const { io, clock, timeoutMs } = context;
    const port = parseId(text(args, 'port'), '--port');
    const client = await context.connect();
    const changes = context.changesIn.bind(context);
    const console = await openConsole({ client, clock, timeoutMs, changes }, port);
    try {
      await write(io.out, `${console.url}\n`);
      io.err.write('open this address in a browser on this machine; Ctrl-C ends the console\n');
      await context.untilStopped();
    } finally {
      await console.close();
    }
    return exitCodes.interrupted;
  },
};
