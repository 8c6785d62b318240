/** kvctl keys: lists keys without their values. */
import type { Command } from '../frame/command.js';
import { list, withListing } from '../parts/listing.js';
import { advisedRead } from '../parts/without-majority.js';

export const keys: Command = advisedRead({
  command: 'keys [PREFIX]',
  describe: 'List keys alone, one a line',
  builder: (parser) =>
    withListing(parser)
      .example('$0 keys user/', 'those that begin with user/')
      .example('$0 keys user/ | wc -l', 'nothing else is printed')
      .example('$0 keys user/ -o json', 'each with its revision'),
  run: (context, args) => list(context, args, { keysOnly: true, output: context.args.output ?? 'raw' }),
});
