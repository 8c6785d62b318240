/** kvctl ui: serves the web console. */

import { exitCodes, write } from '../../../terminal/index.js';
import { openConsole } from '../../diagnostics/web-console.js';
import { option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { idFrom } from '../../options/parsers.js';

export const ui = defineCommand({
  name: 'ui',
  describe: 'Serve the web console on localhost: health, nodes, ring, traffic, keys and buckets, until Ctrl-C',
  args: { port: option('Port to listen on; 0 picks a free one', { default: '0', parse: idFrom(0) }) },
  examples: [['kvctl ui', 'print the URL to open; anyone who has it has your permissions']],
  async run(context, args) {
    context.runAsService();
    const { port } = args;
    const client = await context.connect();
    await context.useClusterTime();
    const { io, clock, timeoutMs } = context;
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
});
