/** kvctl put: stores one or more key-value pairs. */
import { RingraftError } from '../../../base/index.js';
import { shellWord, shortList } from '../../../base/text/index.js';
import { exitCodes, inOneLine } from '../../terminal/index.js';
import { type Arguments, type Command, text, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { warnIfBucket } from '../parts/bucket-hints.js';
import { keepTtlOption, ttlOption, withRequestId, writeOptions } from '../parts/key-options.js';
import { reportWritten, valueFor } from '../parts/key-writes.js';
import { typedMerging, withMergingWrites, writtenFields } from '../parts/merging-options.js';
import { redisSetOptions, warnOfRedisOptions } from '../parts/redis-set.js';
import { refuseForSeveral, reportEach, severalArguments, takingSeveral } from '../parts/several-keys.js';
import { advisedWrite } from '../parts/without-majority.js';

type Pair = readonly [name: string, value: string];

function pairsOf(words: readonly string[]): readonly Pair[] {
  if (words.length % 2 === 1) {
    const last = JSON.stringify(words.at(-1));
    throw new RingraftError(
      'BAD_REQUEST',
      `key ${last} has no value. Quote a value that contains spaces, and name a bucket with -b BUCKET`,
    );
  }
  const pairs = words.flatMap((word, at): Pair[] => (at % 2 === 0 ? [[word, words[at + 1] as string]] : []));
  const names = pairs.map(([name]) => name);
  const twice = names.find((name, at) => names.indexOf(name) < at);
  if (twice !== undefined)
    throw new RingraftError('BAD_REQUEST', `key ${JSON.stringify(twice)} is given more than once`);
  return pairs;
}

async function putSeveral(context: Context, args: Arguments, words: readonly string[]): Promise<number> {
  const pairs = pairsOf(words);
  refuseForSeveral(args, {
    fromFile: '--from-file cannot be used with several keys. Put one key at a time',
    requestId: '--request-id cannot be used with several keys. Put one key at a time',
  });
  const names = pairs.map(([name]) => name);
  const keys = names.map((name) => context.key(name));
  const values = pairs.map(([, value]) => context.value(value));
  const client = await context.connectKeys();
  const entries = keys.map((key, at) => [key, values[at] as Buffer] as const);
  const settled = await client.putMany(context.args.bucket, entries, writeOptions(context, args));
  await warnIfBucket(context, names[0] as string, 'a key');
  // An unquoted value of several words looks like several keys.
  if (context.io.err.isTTY === true && settled.every(({ ok }) => ok)) {
    context.io.err.write(`stored ${names.length} keys: ${inOneLine(shortList(names.map(shellWord)))}\n`);
  }
  return reportEach(context, { names, keys, settled }, (written) => ({ item: writtenFields(written) }));
}

export const put: Command = advisedWrite({
  command: ['put <key> [value] [more..]', 'set'],
  describe: 'Set the value of one or more keys (reads standard input if no value is given)',
  builder: (parser) =>
    withMergingWrites(withRequestId(takingSeveral(parser)))
      .positional('key', { type: 'string', describe: 'The key' })
      .positional('value', { type: 'string', describe: 'The value' })
      .positional('more', { ...severalArguments, describe: 'More key-value pairs' })
      .option('from-file', { type: 'string', requiresArg: true, describe: 'Read the value from this file' })
      .option('ttl', ttlOption)
      .option('keep-ttl', keepTtlOption)
      .option('lease', {
        type: 'string',
        requiresArg: true,
        describe: 'Attach the key to this lease; it is deleted when the lease ends',
      })
      .example('$0 put greeting hello', 'set one key')
      .example('$0 put a 1 b 2 c 3', 'set several keys in one request (not atomic)')
      .example('$0 set session abc EX 60 NX', 'as in Redis; only `set` accepts EX, PX, EXAT, PXAT, KEEPTTL and NX')
      .example('$0 put n -- -5', 'a value that starts with a dash')
      .example('tar c . | $0 put backup', 'read the value from standard input')
      .example('$0 put cart pears --context="$seen"', 'leaderless: replace only the siblings that were read'),
  typedOnly: typedMerging,
  async run(context, args) {
    const more = texts(args, 'more');
    const ofRedis = args._ === 'set' ? redisSetOptions(context, more) : undefined;
    if (ofRedis === undefined && more.length > 0) {
      if (args._ !== 'set') warnOfRedisOptions(context, more);
      return putSeveral(context, args, [text(args, 'key'), text(args, 'value'), ...more]);
    }
    const key = context.key(text(args, 'key'));
    const value = await valueFor(context, args);
    const client = await context.connectKeys();
    const written = await client.put(context.args.bucket, key, value, { ...writeOptions(context, args), ...ofRedis });
    await reportWritten(context, key, written);
    if (args.value !== undefined) await warnIfBucket(context, text(args, 'key'), 'a key');
    return exitCodes.ok;
  },
});
