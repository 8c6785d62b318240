/** kvctl del: deletes keys, by name or by prefix. */

import { RingraftError } from '../../../../base/index.js';
import { formatShortList, pluralize, shellQuote } from '../../../../base/text/index.js';
import { escapeToOneLine, exitCodes } from '../../../terminal/index.js';
import { withWriteAdvice } from '../../connection/without-majority.js';
import { type Arguments, flag, operands, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { keyFields, reportKeyNotFound } from '../../options/key-options.js';
import { warnIfQuorumMissed, writeResultFields } from '../../options/leaderless-options.js';
import { parseWriteOptions, requestFlags } from '../../options/request-flags.js';
import { refuseSingleKeyOptions, reportKeyOutcomes } from '../../options/several-keys.js';
import { deleteWithPrefix } from './delete-prefix.js';
import { prepareWrite } from './key-writes.js';

async function deleteKey(context: Context, args: DelArgs, name: string): Promise<number> {
  const key = context.parseKey(name);
  const { client, options } = await prepareWrite(context, args, [name]);
  const deleteResult = await client.delete(context.args.bucket, key, options);
  const { found } = deleteResult;
  await context.print({ ...keyFields(key), found, ...writeResultFields(deleteResult) }, '');
  warnIfQuorumMissed(context, deleteResult, 'stored on');
  return found ? exitCodes.ok : reportKeyNotFound(context, name);
}

async function deleteKeys(context: Context, args: DelArgs, names: readonly string[]): Promise<number> {
  refuseSingleKeyOptions(args, {
    ifRevision: '--revision cannot be used with several keys. Delete one key at a time',
    requestId: '--request-id cannot be used with several keys. Delete one key at a time',
  });
  const keys = names.map((name) => context.parseKey(name));
  const { client, options } = await prepareWrite(context, args, names);
  const outcomes = await client.deleteMany(context.args.bucket, keys, options);
  const exitCode = await reportKeyOutcomes(context, { names, keys, outcomes }, (deleteResult) => ({
    item: { found: deleteResult.found, ...writeResultFields(deleteResult) },
    isMissing: !deleteResult.found,
  }));
  const deletedNames = names.filter((_, index) => outcomes[index]?.ok === true && outcomes[index].result.found);
  // In etcdctl two keys are a range.
  const isPartial = deletedNames.length < names.length && !context.wantsJson;
  if (deletedNames.length > 0 && (isPartial || context.io.err.isTTY === true)) {
    const keyList = escapeToOneLine(formatShortList(deletedNames.map(shellQuote)));
    context.io.err.write(
      `deleted ${pluralize(deletedNames.length, 'key')} of bucket ${context.args.bucket}: ${keyList}\n`,
    );
  }
  return exitCode;
}

const prefixConflictMessage = (option: string): string =>
  `${option} cannot be combined with --prefix. Name the keys instead`;

async function runPrefixDelete(context: Context, args: DelArgs, prefix: string): Promise<number> {
  refuseSingleKeyOptions(args, {
    ifRevision: prefixConflictMessage('--revision'),
    requestId: prefixConflictMessage('--request-id'),
    field: prefixConflictMessage('--field'),
    context: prefixConflictMessage('--context'),
  });
  if (args.purge) {
    throw new RingraftError('BAD_REQUEST', prefixConflictMessage('--purge'));
  }
  const options = parseWriteOptions(context, args);
  return deleteWithPrefix(context, prefix, {
    isConfirmed: args.yes,
    isDryRun: args.dryRun,
    options,
  });
}

const delArgs = {
  keys: operands('The keys'),
  ...requestFlags('del', { conditions: ['ifRevision'] }),
  // An environment variable set for other commands must not make this one delete more keys, or turn it into a dry run.
  prefix: option('Delete all keys with this prefix', {
    alias: 'p',
    ignoresEnvironment: true,
    selects: true,
    emptyAdvice: 'To delete all keys, remove the bucket with `kvctl bucket rm BUCKET`, and create it again',
  }),
  dryRun: flag('With --prefix: only print the number of matching keys', { ignoresEnvironment: true }),
  yes: flag('With --prefix: do not ask for confirmation', { alias: 'y' }),
};

type DelArgs = Arguments<typeof delArgs>;

export const del = defineCommand({
  name: 'del',
  aliases: ['rm', 'delete'],
  describe: 'Delete keys: by name, or all keys with a prefix',
  takesData: true,
  args: delArgs,
  examples: [
    ['kvctl del greeting', 'exit code 3 if the key does not exist'],
    ['kvctl del paris rome oslo', 'one request; exit code 3 if any key does not exist'],
    ['kvctl del --prefix user/17/', 'show the count and ask for confirmation'],
    ['kvctl del -b settings theme --purge', 'delete the key and its history'],
  ],
  explainFailure: withWriteAdvice,
  async run(context, args) {
    const { keys: names, prefix } = args;
    const [firstName] = names;
    if (prefix !== undefined && firstName !== undefined) {
      throw new RingraftError('BAD_REQUEST', 'keys cannot be combined with --prefix. Pass one or the other');
    }
    if (prefix !== undefined) return runPrefixDelete(context, args, prefix);
    if (firstName === undefined)
      throw new RingraftError('BAD_REQUEST', 'del requires one or more keys, or --prefix PREFIX');
    if (args.dryRun) throw new RingraftError('BAD_REQUEST', '--dry-run requires --prefix');
    return names.length === 1 ? deleteKey(context, args, firstName) : deleteKeys(context, args, names);
  },
});
