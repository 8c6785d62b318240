/** kvctl append: appends to a value without reading it first. */

import { exitCodes, json, write } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';
import { parseWriteOptions, withRequestFlags } from '../../options/request-flags.js';
import { readValue } from './key-writes.js';

export const append: CliCommand = withWriteAdvice({
  command: 'append <key> [value]',
  describe: 'Append to the value of a key (reads standard input if no value is given)',
  takesData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'append')
      .positional('key', { type: 'string', describe: 'The key; a missing key is created' })
      .positional('value', { type: 'string', describe: 'The data to append' })
      .option('from-file', { type: 'string', requiresArg: true, describe: 'Read the data from this file' })
      .example('$0 append log "one more line"', 'append to the value of log'),
  async run(context, args) {
    const key = context.parseKey(stringArg(args, 'key'));
    const value = await readValue(context, args);
    const client = await context.connectKeyClient();
    const { bytes, revision } = await client.append(context.args.bucket, key, value, parseWriteOptions(context, args));
    const { output } = context.args;
    if (output === 'json') await write(context.io.out, json({ ...keyFields(key), bytes, revision }));
    else if (output === 'table') await write(context.io.out, `revision ${revision}, ${bytes} bytes\n`);
    return exitCodes.ok;
  },
});
