/** kvctl exists: checks whether a key exists. */

import { exitCodes, json, write } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { keyFields, metadataFields, warnIfStale } from '../../options/key-options.js';
import { leaderlessFlagNames, parseReadOptions, withRequestFlags } from '../../options/request-flags.js';

export const exists: CliCommand = withReadAdvice({
  command: 'exists <key>',
  describe: 'Check whether a key exists',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'exists')
      .positional('key', { type: 'string', describe: 'The key' })
      .example('$0 exists paris', 'print true, or false with exit code 3')
      .example('$0 exists paris -o json', 'include the revision'),
  commandLineOnly: leaderlessFlagNames,
  async run(context, args) {
    const key = context.parseKey(stringArg(args, 'key'));
    const client = await context.connectKeyClient();
    const found = await client.exists(context.args.bucket, key, parseReadOptions(context, args));
    if (found !== undefined) warnIfStale(context, found);
    const isPresent = found !== undefined;
    const metadata = found === undefined ? {} : metadataFields(found);
    const isJson = context.args.output === 'json';
    await write(context.io.out, isJson ? json({ ...keyFields(key), found: isPresent, ...metadata }) : `${isPresent}\n`);
    return isPresent ? exitCodes.ok : exitCodes.notFound;
  },
});
