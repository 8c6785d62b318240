/** kvctl put: stores one or more key-value pairs. */

import { RingraftError } from '../../../../base/index.js';
import { formatShortList, shellQuote } from '../../../../base/text/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { warnIfArgumentIsBucket } from '../../connection/bucket-hints.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type Arguments, operand, operands, option, optionalOperand } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { writeResultFields } from '../../options/leaderless-options.js';
import { parseWriteOptions, requestFlags } from '../../options/request-flags.js';
import { refuseSingleKeyOptions, reportKeyOutcomes } from '../../options/several-keys.js';
import { readValue, reportWritten } from './key-writes.js';
import { isAbsoluteExpiryOption, parseRedisSetOptions, warnOfRedisOptions } from './redis-set-options.js';

type KeyValuePair = readonly [name: string, value: string];

function parsePairs(words: readonly string[]): readonly KeyValuePair[] {
  if (words.length % 2 === 1) {
    const lastKey = JSON.stringify(words.at(-1));
    throw new RingraftError(
      'BAD_REQUEST',
      `key ${lastKey} has no value. Quote a value that contains spaces, and name a bucket with -b BUCKET`,
    );
  }
  const pairs = words.flatMap((word, index): KeyValuePair[] =>
    index % 2 === 0 ? [[word, words[index + 1] as string]] : [],
  );
  const names = pairs.map(([name]) => name);
  const duplicateName = names.find((name, index) => names.indexOf(name) < index);
  if (duplicateName !== undefined)
    throw new RingraftError('BAD_REQUEST', `key ${JSON.stringify(duplicateName)} is given more than once`);
  return pairs;
}

async function putSeveral(context: Context, args: PutArgs, words: readonly string[]): Promise<number> {
  const pairs = parsePairs(words);
  refuseSingleKeyOptions(args, {
    fromFile: '--from-file cannot be used with several keys. Put one key at a time',
    requestId: '--request-id cannot be used with several keys. Put one key at a time',
  });
  const names = pairs.map(([name]) => name);
  const keys = names.map((name) => context.parseKey(name));
  const values = pairs.map(([, value]) => context.parseValue(value));
  const client = await context.connectKeyClient();
  const entries = keys.map((key, index) => [key, values[index] as Buffer] as const);
  const outcomes = await client.putMany(context.args.bucket, entries, await parseWriteOptions(context, args, keys[0]));
  await warnIfArgumentIsBucket(context, names[0] as string, 'a key');
  // An unquoted value of several words looks like several keys.
  if (context.io.err.isTTY === true && outcomes.every(({ ok }) => ok)) {
    const namesText = escapeToOneLine(formatShortList(names.map(shellQuote)));
    context.io.err.write(`stored ${names.length} keys: ${namesText}. To store one value with spaces, quote it\n`);
  }
  return reportKeyOutcomes(context, { names, keys, outcomes }, (writeResult) => ({
    item: writeResultFields(writeResult),
  }));
}

const putArgs = {
  key: operand('The key'),
  value: optionalOperand('The value', { gives: 'value' }),
  more: operands('More key-value pairs'),
  ...requestFlags('put'),
  fromFile: option('Read the value from this file', { selects: true, gives: 'value' }),
};

type PutArgs = Arguments<typeof putArgs>;

export const put = defineCommand({
  name: 'put',
  aliases: ['set'],
  describe: 'Set the value of one or more keys (reads standard input if no value is given)',
  takesData: true,
  args: putArgs,
  examples: [
    ['kvctl put greeting hello', 'set one key'],
    ['kvctl put a 1 b 2 c 3', 'set several keys in one request (not atomic)'],
    ['kvctl set session abc EX 60 NX', 'as in Redis; only `set` accepts EX, PX, EXAT, PXAT, KEEPTTL and NX'],
    ['kvctl put n -- -5', 'a value that starts with a dash'],
    ['tar c . | kvctl put backup', 'read the value from standard input'],
    ['kvctl put cart pears --context="$seen"', 'leaderless: replace only the siblings that were read'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const { more: extraOperands } = args;
    const isSet = context.args.invokedAs === 'set';
    if (isSet && extraOperands.some(isAbsoluteExpiryOption)) await context.useClusterTime(context.parseKey(args.key));
    const redisOptions = isSet
      ? parseRedisSetOptions(context, extraOperands, args.isOnCommandLine('ttlMs'))
      : undefined;
    if (redisOptions === undefined && extraOperands.length > 0) {
      if (!isSet) warnOfRedisOptions(context, extraOperands);
      return putSeveral(context, args, [args.key, String(args.value), ...extraOperands]);
    }
    const key = context.parseKey(args.key);
    const value = await readValue(context, args);
    const client = await context.connectKeyClient();
    const writeResult = await client.put(context.args.bucket, key, value, {
      ...(await parseWriteOptions(context, args, key)),
      ...redisOptions,
    });
    await reportWritten(context, key, writeResult);
    if (args.value !== undefined) await warnIfArgumentIsBucket(context, args.key, 'a key');
    return exitCodes.ok;
  },
});
