/** kvctl keys: lists keys without their values. */

import { withReadAdvice } from '../../connection/without-majority.js';
import { defineCommand } from '../../frame/command.js';
import { listingArgs, listKeys } from './list-keys.js';

export const keys = defineCommand({
  name: 'keys',
  describe: 'List keys without their values',
  takesData: true,
  onlyReads: true,
  args: listingArgs,
  examples: [
    ['kvctl keys user/', 'list the keys with the prefix user/'],
    ["kvctl keys --filter 'orders.*.open'", 'the nodes send only the keys that match'],
    ['kvctl keys user/ | wc -l', 'the output is one key per line'],
    ['kvctl keys user/ -o json', 'include the revisions'],
  ],
  explainFailure: withReadAdvice,
  run: (context, args) => listKeys(context, args, { keysOnly: true, output: context.args.output ?? 'raw' }),
});
