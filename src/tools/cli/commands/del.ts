/** kvctl del: deletes keys, by name or by prefix. */
import { RingraftError } from '../../../base/index.js';
import { exitCodes, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { keyFields, reportMissing, withRequestId, writeOptions } from '../parts/key-options.js';
import { typedMerging, warnIfMissed, withMergingWrites, writtenFields } from '../parts/merging-options.js';
import { removeBelow } from '../parts/removal.js';
import { refuseForSeveral, reportEach, severalArguments, takingSeveral } from '../parts/several-keys.js';

async function removeOne(context: Context, args: Arguments, name: string): Promise<number> {
  const key = context.key(name);
  const client = await context.connectKeys();
  const removed = await client.delete(context.args.bucket, key, writeOptions(context, args));
  const { found } = removed;
  if (context.args.output === 'json') {
    await write(context.io.out, json({ ...keyFields(key), found, ...writtenFields(removed) }));
  }
  warnIfMissed(context, removed, 'stored on');
  return found ? exitCodes.ok : reportMissing(context, name);
}

async function removeSeveral(context: Context, args: Arguments, names: readonly string[]): Promise<number> {
  refuseForSeveral(args, {
    revision: '--revision is that of one key: remove it alone',
    requestId: '--request-id names one write: remove one key with it',
  });
  const keys = names.map((name) => context.key(name));
  const client = await context.connectKeys();
  const settled = await client.deleteMany(context.args.bucket, keys, writeOptions(context, args));
  return reportEach(context, { names, keys, settled }, (removed) => ({
    item: { found: removed.found, ...writtenFields(removed) },
    isMissing: !removed.found,
  }));
}

async function removePrefix(context: Context, args: Arguments, prefix: string): Promise<number> {
  refuseForSeveral(args, {
    revision: '--revision is that of one key, not of a prefix',
    requestId: '--request-id names one write, not all below a prefix',
    field: '--field goes with keys: --prefix removes whole keys',
    context: '--context is that of one key, not of a prefix',
  });
  if (flag(args, 'purge')) {
    throw new RingraftError('BAD_REQUEST', '--purge goes with keys: below a prefix nobody finds those removed before');
  }
  if (prefix === '') {
    throw new RingraftError('BAD_REQUEST', '--prefix is empty, which is every key of the bucket: nothing is removed');
  }
  const options = writeOptions(context, args);
  return removeBelow(context, prefix, { isAgreed: flag(args, 'yes'), isDryRun: flag(args, 'dryRun'), options });
}

export const del: Command = {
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
      throw new RingraftError('BAD_REQUEST', 'give keys, or --prefix, not both');
    }
    if (prefix !== undefined) return removePrefix(context, args, prefix);
    if (first === undefined) throw new RingraftError('BAD_REQUEST', 'which keys? Name them, or give --prefix');
    if (flag(args, 'dryRun')) throw new RingraftError('BAD_REQUEST', '--dry-run goes with --prefix');
    return names.length === 1 ? removeOne(context, args, first) : removeSeveral(context, args, names);
  },
};
