/** kvctl scan: lists keys and values in key order. */

import { withReadAdvice } from '../../connection/without-majority.js';
import { type CliCommand, flagArg } from '../../frame/command.js';
import { listKeys, withListingOptions } from './list-keys.js';

export const scan: CliCommand = {
  command: ['scan [PREFIX]', 'ls'],
  describe: 'List keys and values in key order',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withListingOptions(parser)
      .option('keys-only', { alias: 'k', type: 'boolean', describe: 'Print only the keys' })
      .example('$0 scan -b cities FR/ --limit 10', 'print the first ten, and the option for the next page')
      .example('$0 scan -b cities --start FR/ --end FS/', 'the range from FR/ (inclusive) to FS/ (exclusive)')
      .example('$0 scan -b cities IS/ -o raw', 'print tab-separated keys and values'),
  run: (context, args) =>
    listKeys(context, args, { keysOnly: flagArg(args, 'keysOnly'), output: context.args.output ?? 'table' }),
  explainFailure: withReadAdvice,
};
