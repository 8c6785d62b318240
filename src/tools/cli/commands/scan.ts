/** kvctl scan: lists keys and values in key order. */
import { type Command, flag } from '../frame/command.js';
import { list, withListing } from '../parts/listing.js';
import { advisedRead } from '../parts/without-majority.js';

export const scan: Command = advisedRead({
  command: ['scan [PREFIX]', 'ls'],
  describe: 'List keys and values, in the order of the keys',
  builder: (parser) =>
    withListing(parser)
      .option('keys-only', { alias: 'k', type: 'boolean', describe: 'Only the keys' })
      .example('$0 scan -b cities FR/ --limit 10', 'the first ten, and how to go on')
      .example('$0 scan -b cities --start FR/ --end FS/', 'from FR/ to before FS/')
      .example('$0 scan -b cities IS/ -o raw', 'key, tab, value'),
  run: (context, args) =>
    list(context, args, { keysOnly: flag(args, 'keysOnly'), output: context.args.output ?? 'table' }),
});
