/** kvctl put: stores the value of one key. */

import { RingraftError } from '../../../../base/index.js';
import { shellQuote } from '../../../../base/text/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { operand, operands, option, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { requestFlags } from '../../options/request-flags.js';
import { prepareWrite, readValue, reportWritten } from './key-writes.js';
import { parseRedisSetOptions } from './redis-set-options.js';

const putArgs = {
  key: operand('The key'),
  value: optionalOperand('The value', { gives: 'value' }),
  more: operands("Only with `set`: the options of Redis' SET"),
  ...requestFlags('put'),
  fromFile: option('Read the value from this file', { selects: true, gives: 'value' }),
};

export const put = defineCommand({
  name: 'put',
  aliases: ['set'],
  describe: 'Set the value of a key (reads standard input if no value is given)',
  takesData: true,
  args: putArgs,
  examples: [
    ['kvctl put greeting hello', 'set one key'],
    ["kvctl put motd 'shop is closed'", 'quote a value that contains spaces'],
    ['kvctl set session abc EX 60 NX', 'as in Redis; only `set` accepts EX, PX, EXAT, PXAT, KEEPTTL and NX'],
    ['kvctl put n -- -5', 'a value that starts with a dash'],
    ['tar c . | kvctl put backup', 'read the value from standard input'],
    ['kvctl put cart pears --context="$seen"', 'leaderless: replace only the siblings that were read'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const key = context.parseKey(args.key);
    const redisOptions = await parseRedisSetOptions(context, key, args.more, args.isOnCommandLine('ttlMs'));
    const value = await readValue(context, args);
    if (value.length === 0 && (args.value ?? args.fromFile) === undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        `nothing was stored: standard input is empty, as after a command that failed. To store an empty value, run \`kvctl put ${shellQuote(args.key)} ''${context.typedBucketOption}\``,
      );
    }
    const { client, options } = await prepareWrite(context, args, [args.key]);
    const writeResult = await client.put(context.args.bucket, key, value, { ...options, ...redisOptions });
    await reportWritten(context, key, writeResult);
  },
});
