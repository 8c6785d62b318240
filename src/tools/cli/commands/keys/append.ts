/** kvctl append: appends to a value without reading it first. */

import { withWriteAdvice } from '../../connection/without-majority.js';
import { operand, option, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { keyFields } from '../../options/key-options.js';
import { requestFlags } from '../../options/request-flags.js';
import { prepareWrite, readValue } from './key-writes.js';

export const append = defineCommand({
  name: 'append',
  describe: 'Append to the value of a key (reads standard input if no value is given)',
  takesData: true,
  args: {
    key: operand('The key; a missing key is created'),
    value: optionalOperand('The data to append', { gives: 'value' }),
    ...requestFlags('append'),
    fromFile: option('Read the data from this file', { selects: true, gives: 'value' }),
  },
  examples: [['kvctl append log "one more line"', 'append to the value of log']],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const value = await readValue(context, args);
    const { client, options } = await prepareWrite(context, args, [args.key]);
    const { bytes, revision } = await client.append(context.args.bucket, key, value, options);
    await context.print({ ...keyFields(key), bytes, revision }, (format) =>
      format === 'table' ? `revision ${revision}, ${bytes} bytes\n` : '',
    );
  },
});
