/** kvctl del: deletes keys, by name or by prefix. */
import { RingraftError } from '../../../base/index.js';
import { counted, shellWord, shortList } from '../../../base/text/index.js';
import { exitCodes, inOneLine, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { warnIfBucket } from '../parts/bucket-hints.js';
import { keyFields, reportMissing, withRequestId, writeOptions } from '../parts/key-options.js';
import { typedMerging, warnIfMissed, withMergingWrites, writtenFields } from '../parts/merging-options.js';
import { removeBelow } from '../parts/removal.js';
import { refuseForSeveral, reportEach, severalArguments, takingSeveral } from '../parts/several-keys.js';
import { advisedWrite } from '../parts/without-majority.js';

async function removeOne(context: Context, args: Arguments, name: string): Promise<number> {
  const key = context.key(name);
  const client = await context.connectKeys();
  const removed = await client.delete(context.args.bucket, key, writeOptions(context, args));
  const { found } = removed;
  if (context.args.output === 'json') {
    await write(context.io.out, json({ ...keyFields(key), found, ...writtenFields(removed) }));
  }
  warnIfMissed(context, removed, 'stored on');
  const exitCode = found ? exitCodes.ok : reportMissing(context, name);
  if (!found) await warnIfBucket(context, name, 'a key');
  return exitCode;
}

async function removeSeveral(context: Context, args: Arguments, names: readonly string[]): Promise<number> {
  refuseForSeveral(args, {
    revision: '--revision cannot be used with several keys. Delete one key at a time',
    requestId: '--request-id cannot be used with several keys. Delete one key at a time',
  });
  const keys = names.map((name) => context.key(name));
  const client = await context.connectKeys();
  const settled = await client.deleteMany(context.args.bucket, keys, writeOptions(context, args));
  const exitCode = await reportEach(context, { names, keys, settled }, (removed) => ({
    item: { found: removed.found, ...writtenFields(removed) },
    isMissing: !removed.found,
  }));
  const deleted = names.filter((_, at) => settled[at]?.ok === true && settled[at].result.found);
  const isBucketFirst = await warnIfBucket(context, names[0] as string, 'a key');
  // In etcdctl two keys are a range, and in `nats kv` the first is the bucket.
  const isPartial = deleted.length < names.length && context.args.output !== 'json';
  if (deleted.length > 0 && (isBucketFirst || isPartial || context.io.err.isTTY === true)) {
    const list = inOneLine(shortList(deleted.map(shellWord)));
    context.io.err.write(`deleted ${counted(deleted.length, 'key')} of bucket ${context.args.bucket}: ${list}\n`);
  }
  return exitCode;
}

const notWithPrefix = (option: string): string => `${option} cannot be combined with --prefix. Name the keys instead`;

async function removePrefix(context: Context, args: Arguments, prefix: string): Promise<number> {
  refuseForSeveral(args, {
    revision: notWithPrefix('--revision'),
    requestId: notWithPrefix('--request-id'),
    field: notWithPrefix('--field'),
    context: notWithPrefix('--context'),
  });
  if (flag(args, 'purge')) {
    throw new RingraftError('BAD_REQUEST', notWithPrefix('--purge'));
  }
  if (prefix === '') {
    throw new RingraftError(
      'BAD_REQUEST',
      '--prefix must not be empty, because it would match every key. Nothing was deleted',
    );
  }
  const options = writeOptions(context, args);
  return removeBelow(context, prefix, { isAgreed: flag(args, 'yes'), isDryRun: flag(args, 'dryRun'), options });
}

export const del: Command = advisedWrite({
  command: ['del [keys..]', 'rm', 'delete'],
  describe: 'Delete keys: by name, or all keys with a prefix',
  builder: (parser) =>
    withMergingWrites(withRequestId(takingSeveral(parser)))
      .positional('keys', { ...severalArguments, describe: 'The keys' })
      .option('revision', { type: 'string', requiresArg: true, describe: 'Only if the key still has this revision' })
      .option('prefix', {
        alias: 'p',
        type: 'string',
        requiresArg: true,
        describe: 'Delete all keys with this prefix',
      })
      .option('purge', {
        type: 'boolean',
        describe: 'Also delete the history of the key, even if the key is already deleted',
      })
      .option('dry-run', { type: 'boolean', describe: 'With --prefix: only print the number of matching keys' })
      .option('yes', { alias: 'y', type: 'boolean', describe: 'With --prefix: do not ask for confirmation' })
      .example('$0 del greeting', 'exit code 3 if the key does not exist')
      .example('$0 del paris rome oslo', 'one request; exit code 3 if any key does not exist')
      .example('$0 del --prefix user/17/', 'show the count and ask for confirmation')
      .example('$0 del -b settings theme --purge', 'delete the key and its history'),
  // An environment variable set for other commands must not make this one delete more keys, or turn it into a dry run.
  typedOnly: ['prefix', 'dry-run', 'purge', ...typedMerging],
  async run(context, args) {
    const names = texts(args, 'keys');
    const prefix = optionalText(args, 'prefix');
    const [first] = names;
    if (prefix !== undefined && first !== undefined) {
      throw new RingraftError('BAD_REQUEST', 'keys cannot be combined with --prefix. Pass one or the other');
    }
    if (prefix !== undefined) return removePrefix(context, args, prefix);
    if (first === undefined)
      throw new RingraftError('BAD_REQUEST', 'del requires one or more keys, or --prefix PREFIX');
    if (flag(args, 'dryRun')) throw new RingraftError('BAD_REQUEST', '--dry-run requires --prefix');
    return names.length === 1 ? removeOne(context, args, first) : removeSeveral(context, args, names);
  },
});
