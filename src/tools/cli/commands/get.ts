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
  describe: 'Print the value of a key',
  builder: (parser) =>
    withReadOptions(parser.positional('key', { type: 'string', describe: 'The key' }))
      .option('revision', { ...revisionOption, describe: 'The value that the write of this revision left' })
      .example('$0 get paris', 'the value, byte for byte')
      .example('$0 get -b cities FR/11/Paris -o json', 'with its revision and the consistency it was read at')
      .example('$0 get cart -o json', 'leaderless: all values that stand side by side, and their context')
      .example('$0 get paris --consistency one --max-staleness 2s', 'from any replica that is recent enough')
      .example('$0 get -b settings theme --revision 7', 'an older one, as `kvctl history` has it'),
  typedOnly: [...typedMerging, 'revision'],
  async run(context, args) {
    const key = context.key(text(args, 'key'));
    const client = await context.connect();
    const found = await client.get(context.args.bucket, key, readOptions(context, args));
    if (found === undefined) return reportMissing(context, text(args, 'key'));
    warnIfStale(context, found);
    const { value, siblings } = found;
    if (siblings === undefined) await writeValue(context, key, value, factFields(found));
    else await writeSiblings(context, key, found, siblings);
    return exitCodes.ok;
  },
});
