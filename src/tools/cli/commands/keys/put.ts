/** kvctl put: stores one or more key-value pairs. */

import { RingraftError } from '../../../../base/index.js';
import { formatShortList, shellQuote } from '../../../../base/text/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { warnIfArgumentIsBucket } from '../../connection/bucket-hints.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type Arguments, type CliCommand, stringArg, stringListArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { writeResultFields } from '../../options/leaderless-options.js';
import { leaderlessFlagNames, parseWriteOptions, withRequestFlags } from '../../options/request-flags.js';
import {
  allowVariadic,
  refuseSingleKeyOptions,
  reportKeyOutcomes,
  variadicPositional,
} from '../../options/several-keys.js';
import { readValue, reportWritten } from './key-writes.js';
import { parseRedisSetOptions, warnOfRedisOptions } from './redis-set-options.js';

type KeyValuePair = readonly [name: string, value: string];

function parsePairs(operands: readonly string[]): readonly KeyValuePair[] {
  if (operands.length % 2 === 1) {
    const lastKey = JSON.stringify(operands.at(-1));
    throw new RingraftError(
      'BAD_REQUEST',
      `key ${lastKey} has no value. Quote a value that contains spaces, and name a bucket with -b BUCKET`,
    );
  }
  const pairs = operands.flatMap((operand, index): KeyValuePair[] =>
    index % 2 === 0 ? [[operand, operands[index + 1] as string]] : [],
  );
  const names = pairs.map(([name]) => name);
  const duplicateName = names.find((name, index) => names.indexOf(name) < index);
  if (duplicateName !== undefined)
    throw new RingraftError('BAD_REQUEST', `key ${JSON.stringify(duplicateName)} is given more than once`);
  return pairs;
}

async function putSeveral(context: Context, args: Arguments, operands: readonly string[]): Promise<number> {
  const pairs = parsePairs(operands);
  refuseSingleKeyOptions(args, {
    fromFile: '--from-file cannot be used with several keys. Put one key at a time',
    requestId: '--request-id cannot be used with several keys. Put one key at a time',
  });
  const names = pairs.map(([name]) => name);
  const keys = names.map((name) => context.parseKey(name));
  const values = pairs.map(([, value]) => context.parseValue(value));
  const client = await context.connectKeyClient();
  const entries = keys.map((key, index) => [key, values[index] as Buffer] as const);
  const outcomes = await client.putMany(context.args.bucket, entries, parseWriteOptions(context, args));
  await warnIfArgumentIsBucket(context, names[0] as string, 'a key');
  // An unquoted value of several words looks like several keys.
  if (context.io.err.isTTY === true && outcomes.every(({ ok }) => ok)) {
    context.io.err.write(`stored ${names.length} keys: ${escapeToOneLine(formatShortList(names.map(shellQuote)))}\n`);
  }
  return reportKeyOutcomes(context, { names, keys, outcomes }, (writeResult) => ({
    item: writeResultFields(writeResult),
  }));
}

export const put: CliCommand = withWriteAdvice({
  command: ['put <key> [value] [more..]', 'set'],
  describe: 'Set the value of one or more keys (reads standard input if no value is given)',
  takesData: true,
  builder: (parser) =>
    withRequestFlags(allowVariadic(parser), 'put')
      .positional('key', { type: 'string', describe: 'The key' })
      .positional('value', { type: 'string', describe: 'The value' })
      .positional('more', { ...variadicPositional, describe: 'More key-value pairs' })
      .option('from-file', { type: 'string', requiresArg: true, describe: 'Read the value from this file' })
      .example('$0 put greeting hello', 'set one key')
      .example('$0 put a 1 b 2 c 3', 'set several keys in one request (not atomic)')
      .example('$0 set session abc EX 60 NX', 'as in Redis; only `set` accepts EX, PX, EXAT, PXAT, KEEPTTL and NX')
      .example('$0 put n -- -5', 'a value that starts with a dash')
      .example('tar c . | $0 put backup', 'read the value from standard input')
      .example('$0 put cart pears --context="$seen"', 'leaderless: replace only the siblings that were read'),
  commandLineOnly: leaderlessFlagNames,
  async run(context, args) {
    const extraOperands = stringListArg(args, 'more');
    const redisOptions = args._ === 'set' ? parseRedisSetOptions(context, extraOperands) : undefined;
    if (redisOptions === undefined && extraOperands.length > 0) {
      if (args._ !== 'set') warnOfRedisOptions(context, extraOperands);
      return putSeveral(context, args, [stringArg(args, 'key'), stringArg(args, 'value'), ...extraOperands]);
    }
    const key = context.parseKey(stringArg(args, 'key'));
    const value = await readValue(context, args);
    const client = await context.connectKeyClient();
    const writeResult = await client.put(context.args.bucket, key, value, {
      ...parseWriteOptions(context, args),
      ...redisOptions,
    });
    await reportWritten(context, key, writeResult);
    if (args.value !== undefined) await warnIfArgumentIsBucket(context, stringArg(args, 'key'), 'a key');
    return exitCodes.ok;
  },
});
