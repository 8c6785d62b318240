/** kvctl get: prints the value of a key. */

import { exitCodes } from '../../../terminal/index.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { type CliCommand, stringArg } from '../../frame/command.js';
import { metadataFields, reportKeyNotFound, warnIfStale } from '../../options/key-options.js';
import { leaderlessFlagNames, parseReadOptions, withRequestFlags } from '../../options/request-flags.js';
import { writeSiblings, writeValue } from '../../output/value-output.js';

export const get: CliCommand = withReadAdvice({
  command: 'get <key>',
  describe: 'Get the value of a key',
  takesData: true,
  readsHelpAsData: true,
  builder: (parser) =>
    withRequestFlags(parser, 'get')
      .positional('key', { type: 'string', describe: 'The key' })
      .example('$0 get paris', 'print the raw value')
      .example('$0 get -b cities FR/11/Paris -o json', 'include the revision and the consistency level')
      .example('$0 get cart -o json', 'leaderless: print all siblings and their causal context')
      .example('$0 get paris --consistency one --max-staleness 2s', 'read from any replica that is at most 2s behind')
      .example('$0 get -b settings theme --revision 7', 'read an older version that `kvctl history` lists'),
  commandLineOnly: [...leaderlessFlagNames, 'revision'],
  async run(context, args) {
    const key = context.parseKey(stringArg(args, 'key'));
    const client = await context.connectKeyClient();
    const entry = await client.get(context.args.bucket, key, parseReadOptions(context, args));
    if (entry === undefined) return reportKeyNotFound(context, stringArg(args, 'key'));
    warnIfStale(context, entry);
    const { value, siblings } = entry;
    if (siblings === undefined) await writeValue(context, key, value, metadataFields(entry));
    else await writeSiblings(context, key, entry, siblings);
    return exitCodes.ok;
  },
});
