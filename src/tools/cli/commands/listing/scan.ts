/** kvctl scan: lists keys and values in key order. */

import { withReadAdvice } from '../../connection/without-majority.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { listingArgs, listKeys } from './list-keys.js';

export const scan = defineCommand({
  name: 'scan',
  aliases: ['ls'],
  describe: 'List keys and values in key order',
  takesData: true,
  onlyReads: true,
  args: { ...listingArgs, keysOnly: flag('Print only the keys', { alias: 'k' }) },
  examples: [
    ['kvctl scan -b cities FR/ --limit 10', 'print the first ten, and the option for the next page'],
    ['kvctl scan -b cities --start FR/ --end FS/', 'the range from FR/ (inclusive) to FS/ (exclusive)'],
    ['kvctl scan -b cities IS/ -o raw', 'print tab-separated keys and values'],
  ],
  explainFailure: withReadAdvice,
  run: (context, args) => listKeys(context, args, { keysOnly: args.keysOnly, output: context.args.output ?? 'table' }),
});
