/** kvctl exists: checks whether a key exists. */

import { exitCodes } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { operand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { keyFields, metadataFields, warnIfStale } from '../../options/key-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';

export const exists = defineCommand({
  name: 'exists',
  describe: 'Check whether a key exists',
  takesData: true,
  onlyReads: true,
  args: { key: operand('The key'), ...requestFlags('exists') },
  examples: [
    ['kvctl exists paris', 'print true, or false with exit code 3'],
    ['kvctl exists paris -o json', 'include the revision'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const client = await context.connectKeyClient();
    const found = await client.exists(context.args.bucket, key, parseReadOptions(context, args));
    if (found !== undefined) warnIfStale(context, found);
    const isPresent = found !== undefined;
    const metadata = found === undefined ? {} : metadataFields(found);
    await context.print({ ...keyFields(key), found: isPresent, ...metadata }, `${isPresent}\n`);
    return isPresent ? exitCodes.ok : exitCodes.notFound;
  },
});
