/** kvctl get: prints the value of a key. */
import { exitCodes } from '../../terminal/index.js';
import { type Command, text } from '../frame/command.js';
import {
  factFields,
  readOptions,
  reportMissing,
  revisionOption,
  warnIfStale,
  withReadOptions,
} from '../parts/key-options.js';
import { typedMerging } from '../parts/merging-options.js';
import { writeSiblings, writeValue } from '../parts/value-output.js';
import { advisedRead } from '../parts/without-majority.js';

export const get: Command = advisedRead({
  command: 'get <key>',
  describe: 'Get the value of a key',
  builder: (parser) =>
    withReadOptions(parser.positional('key', { type: 'string', describe: 'The key' }))
      .option('revision', { ...revisionOption, describe: 'Read the value written at this revision' })
      .example('$0 get paris', 'print the raw value')
      .example('$0 get -b cities FR/11/Paris -o json', 'include the revision and the consistency level')
      .example('$0 get cart -o json', 'leaderless: print all siblings and their causal context')
      .example('$0 get paris --consistency one --max-staleness 2s', 'read from any replica that is at most 2s behind')
      .example('$0 get -b settings theme --revision 7', 'read an older version that `kvctl history` lists'),
  typedOnly: [...typedMerging, 'revision'],
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const client = await context.connectKeys();
    const found = await client.get(context.args.bucket, key, readOptions(context, args));
    if (found === undefined) return reportMissing(context, text(args, 'key'));
    warnIfStale(context, found);
    const { value, siblings } = found;
    if (siblings === undefined) await writeValue(context, key, value, factFields(found));
    else await writeSiblings(context, key, found, siblings);
    return exitCodes.ok;
  },
});
