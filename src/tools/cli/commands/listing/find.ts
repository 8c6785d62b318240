/** kvctl find: queries a secondary index. */
import { hasCode, RingraftError } from '../../../../base/index.js';
import { parseCount, shellQuote } from '../../../../base/text/index.js';
import type { FindOptions, FoundItem, KeyClient } from '../../../../client/core/index.js';
import { type IndexSelection, parseCondition, type Where } from '../../../../protocol/indexes/index.js';
import { CoalescingWriter, exitCodes, json, write } from '../../../terminal/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { type Arguments, type CliCommand, flagArg, optionalStringArg, stringListArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { parserConfiguration } from '../../frame/yargs.js';
import { prefixOption } from '../../options/prefix.js';
import { availableOption, scanConsistencyOptions } from '../../options/scan-consistency.js';
import { warnOfMistypedIndexValues } from './index-type-warnings.js';
import { itemPrinter } from './scan-output.js';

type ParsedFindQuery = { readonly where: Where; readonly selection: IndexSelection };

/** Parses the conditions. All must refer to the same index, because the results come in that index's order. */
function parseQuery(context: Context, args: Arguments): ParsedFindQuery {
  const selections = stringListArg(args, 'conditions').map((text) =>
    parseCondition(text, (message) => context.warn(message)),
  );
  const [firstSelection, ...otherSelections] = selections as [IndexSelection, ...IndexSelection[]];
  const otherIndexSelection = otherSelections.find(({ index }) => index !== firstSelection.index);
  if (otherIndexSelection !== undefined) {
    const message = `a query can use only one index, not both ${firstSelection.index} and ${otherIndexSelection.index}. Query one of them, and filter the results`;
    throw new RingraftError('BAD_REQUEST', message);
  }
  const comparisons = [firstSelection, ...otherSelections].flatMap((selection) => Object.entries(selection.conditions));
  const duplicate = comparisons.find(
    ([name], index) => comparisons.findIndex(([earlierName]) => earlierName === name) < index,
  );
  if (duplicate !== undefined)
    throw new RingraftError(
      'BAD_REQUEST',
      `two conditions on ${firstSelection.index} use the same comparison (${duplicate[0]}). Remove one of them`,
    );
  const conditions = Object.fromEntries(comparisons);
  return { where: { [firstSelection.index]: conditions }, selection: { index: firstSelection.index, conditions } };
}

function optionsOf(context: Context, args: Arguments): FindOptions {
  const [prefix, after] = [optionalStringArg(args, 'prefix'), optionalStringArg(args, 'after')];
  // `KVCTL_LIMIT` applies to lists only. It must not cap a count or a rank.
  const isList = !flagArg(args, 'count') && args.rank === undefined;
  const limit = isList || context.isOnCommandLine('limit') ? optionalStringArg(args, 'limit') : undefined;
  return {
    ...scanConsistencyOptions(context, args),
    reverse: flagArg(args, 'reverse'),
    keysOnly: flagArg(args, 'keysOnly'),
    ...(prefix === undefined ? {} : { prefix: context.parseKey(prefix) }),
    ...(after ? { after } : {}),
    ...(limit === undefined ? {} : { limit: parseCount(limit, '--limit', 1) }),
  };
}

export const find: CliCommand = {
  command: 'find <conditions..>',
  describe: 'Query a secondary index',
  takesData: true,
  builder: (parser) =>
    parser
      // Without this, yargs keeps only the last positional argument.
      .parserConfiguration({ ...parserConfiguration, 'duplicate-arguments-array': true })
      .positional('conditions', {
        type: 'string',
        array: true,
        describe:
          'email=anna@example.org, age>=18, age=18..30, name=an*; an index name alone lists the whole index in order',
      })
      .option('prefix', prefixOption)
      .option('limit', { alias: 'n', type: 'string', requiresArg: true, describe: 'Maximum number of results' })
      .option('after', {
        type: 'string',
        requiresArg: true,
        describe: 'Continue from the cursor that the previous page printed',
      })
      .option('reverse', { alias: 'r', type: 'boolean', describe: 'Sort in descending order' })
      .option('keys-only', { alias: 'k', type: 'boolean', describe: 'Print only the keys' })
      .option('count', { type: 'boolean', describe: 'Print only the number of matches' })
      .option('rank', {
        type: 'string',
        requiresArg: true,
        describe: 'Print the number of matches that come before this key',
      })
      .option('available', availableOption)
      .example('$0 find -b users email=anna@example.org', 'create the index first with kvctl bucket index')
      .example("$0 find -b users 'age>=18' --limit 10", 'quote conditions that contain < or >')
      .example('$0 find -b scores points --reverse --limit 10', 'a leaderboard')
      .example('$0 find -b scores points --reverse --rank anna', 'the number of players ahead of anna'),
  commandLineOnly: ['after', 'count', 'prefix', 'rank'],
  async run(context, args) {
    const query = parseQuery(context, args);
    return runQuery(context, args, query).catch(async (error: unknown) => {
      throw await withIndexAdvice(context, args, query.selection.index, error);
    });
  },
  explainFailure: withReadAdvice,
};

/** Adds the command that creates the index, if the error is that the bucket lacks it. */
async function withIndexAdvice(context: Context, args: Arguments, index: string, error: unknown): Promise<unknown> {
  if (!hasCode(error, ['NOT_FOUND']) || !/^[a-z_][\w-]{0,62}$/i.test(index)) return error;
  const prefix = context.parseKey(optionalStringArg(args, 'prefix') ?? '');
  const bucketMetadata = await lookUpBucket(context, context.args.bucket, prefix).catch(() => undefined);
  const bucket = bucketMetadata?.bucket;
  if (bucket === undefined || bucket.indexes?.some(({ name }) => name === index)) return error;
  const command = `kvctl bucket index ${[bucket.name, index, `$.${index}`].map(shellQuote).join(' ')}`;
  const { code: errorCode, message, happened, fields } = error;
  return new RingraftError(errorCode, `${message}. To create it, run:\n  ${command}`, {
    happened,
    fields,
    cause: error,
  });
}

async function runQuery(context: Context, args: Arguments, { where, selection }: ParsedFindQuery): Promise<number> {
  const options = optionsOf(context, args);
  const rankKey = optionalStringArg(args, 'rank');
  if (flagArg(args, 'count') && rankKey !== undefined) {
    context.warn('--rank has no effect with --count');
  }
  const client = await context.connectKeyClient();
  // Later pages do not repeat the warning, and a count of the whole index does not depend on types.
  const shouldCheckTypes =
    options.after === undefined && !(flagArg(args, 'count') && Object.keys(selection.conditions).length === 0);
  const samplingOptions = {
    ...scanConsistencyOptions(context, args),
    ...(options.prefix && { prefix: options.prefix }),
  };
  const warnOfStringValues = async (): Promise<void> => {
    if (shouldCheckTypes && !context.signal.aborted)
      await warnOfMistypedIndexValues(context, selection, samplingOptions);
  };
  if (flagArg(args, 'count') || rankKey !== undefined) {
    const exitCode = await (rankKey === undefined || flagArg(args, 'count')
      ? printCount(context, await client.findCount(context.args.bucket, where, options))
      : printRank(context, client, where, rankKey, options));
    await warnOfStringValues();
    return exitCode;
  }
  let nextCursor: string | undefined;
  const onMore = (after: string): void => {
    nextCursor = after;
  };
  const items = client.find(context.args.bucket, where, { ...options, onMore });
  const count = await printItems(context, items, flagArg(args, 'keysOnly'));
  const { err, signal } = context.io;
  if (nextCursor !== undefined) err.write(`there are more: --after ${shellQuote(nextCursor)}\n`);
  if (count === 0 && context.args.output !== 'json') err.write(`nothing found${emptyResultHint(selection)}\n`);
  await warnOfStringValues();
  return signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

/** The hint for an empty result: the stored field may be a string such as "18", which does not equal the number 18. */
function emptyResultHint({ index, conditions: { eq } }: IndexSelection): string {
  if (eq === undefined || typeof eq === 'string') return '';
  return `. To match the string "${eq}", write '${index}="${eq}"'`;
}

async function printItems(context: Context, items: AsyncIterable<FoundItem>, keysOnly: boolean): Promise<number> {
  const { out, signal } = context.io;
  const printer = itemPrinter(context, context.args.output ?? 'table', keysOnly);
  const writes = new CoalescingWriter(out);
  let count = 0;
  let isComplete = false;
  try {
    for await (const item of items) {
      if (signal.aborted) return count;
      const backpressure = writes.add(printer.add(item));
      if (backpressure !== undefined) await backpressure;
      count++;
    }
    isComplete = true;
    return count;
  } finally {
    await writes.add(isComplete ? printer.end() : printer.abort());
    await writes.flush();
  }
}

async function printCount({ io, args }: Context, count: number): Promise<number> {
  await write(io.out, args.output === 'json' ? json({ count }) : `${count}\n`);
  return exitCodes.ok;
}

async function printRank(
  context: Context,
  client: KeyClient,
  where: Where,
  key: string,
  options: FindOptions,
): Promise<number> {
  const rank = await client.findRank(context.args.bucket, where, context.parseKey(key), options);
  const { io, args } = context;
  if (args.output === 'json') await write(io.out, json(rank === undefined ? { found: false } : { found: true, rank }));
  else if (rank === undefined) io.err.write(`kvctl: ${key} is not among the matches\n`);
  else await write(io.out, `${rank}\n`);
  return rank === undefined ? exitCodes.notFound : exitCodes.ok;
}
