/** kvctl keys: lists keys without their values. */

import { withReadAdvice } from '../../connection/without-majority.js';
import type { CliCommand } from '../../frame/command.js';
import { listKeys, withListingOptions } from './list-keys.js';

export const keys: CliCommand = {
  command: 'keys [PREFIX]',
  describe: 'List keys without their values',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withListingOptions(parser)
      .example('$0 keys user/', 'list the keys with the prefix user/')
      .example("$0 keys --filter 'orders.*.open'", 'the nodes send only the keys that match')
      .example('$0 keys user/ | wc -l', 'the output is one key per line')
      .example('$0 keys user/ -o json', 'include the revisions'),
  run: (context, args) => listKeys(context, args, { keysOnly: true, output: context.args.output ?? 'raw' }),
  explainFailure: withReadAdvice,
};
