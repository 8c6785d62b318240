/** kvctl find: queries a secondary index. */
import { hasCode, RingraftError } from '../../../../base/index.js';
import { shellQuote } from '../../../../base/text/index.js';
import type { KeyClient } from '../../../../client/core/index.js';
import type { FindOptions, FoundItem } from '../../../../protocol/calls/index.js';
import { type IndexSelection, parseCondition, type Where } from '../../../../protocol/indexes/index.js';
import { refuseMistypedQuery } from '../../../index-types/index.js';
import { CoalescingWriter, exitCodes } from '../../../terminal/index.js';
import { lookUpBucket, tryFetchBucket } from '../../connection/bucket-lookup.js';
import { withReadAdvice } from '../../connection/without-majority.js';
import { type Arguments, flag, operands, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { countFrom } from '../../options/parsers.js';
import { prefixOption } from '../../options/prefix.js';
import { availableOption, scanConsistencyOptions } from '../../options/scan-consistency.js';
import { itemPrinter } from './scan-output.js';

type ParsedFindQuery = { readonly where: Where; readonly selection: IndexSelection };

/** Parses the conditions. All must refer to the same index, because the results come in that index's order. */
function parseQuery(args: FindArgs): ParsedFindQuery {
  const selections = args.conditions.map((text) => parseCondition(text));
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

function optionsOf(context: Context, args: FindArgs): FindOptions {
  const { prefix, after } = args;
  // `KVCTL_LIMIT` applies to lists only. It must not cap a count or a rank.
  const isList = !args.count && args.rank === undefined;
  const hasLimit = isList || args.isOnCommandLine('limit');
  return {
    ...scanConsistencyOptions(context, args.available),
    reverse: args.reverse,
    keysOnly: args.keysOnly,
    ...(prefix === undefined ? {} : { prefix: context.parseKey(prefix) }),
    ...(after ? { after } : {}),
    ...(hasLimit && args.limit !== undefined && { limit: args.limit }),
  };
}

const findArgs = {
  conditions: operands(
    'email=anna@example.org, age>=18, age=18..30, name=an*; an index name alone lists the whole index in order',
    { isRequired: true },
  ),
  prefix: { ...prefixOption, ignoresEnvironment: true },
  limit: option('Maximum number of results', { alias: 'n', parse: countFrom(1) }),
  after: option('Continue from the cursor that the previous page printed', { ignoresEnvironment: true }),
  reverse: flag('Sort in descending order', { alias: 'r' }),
  keysOnly: flag('Print only the keys', { alias: 'k' }),
  count: flag('Print only the number of matches', { ignoresEnvironment: true }),
  rank: option('Print the number of matches that come before this key', { ignoresEnvironment: true, selects: true }),
  available: availableOption,
};

type FindArgs = Arguments<typeof findArgs>;

export const find = defineCommand({
  name: 'find',
  describe: 'Query a secondary index',
  takesData: true,
  onlyReads: true,
  args: findArgs,
  examples: [
    ['kvctl find -b users email=anna@example.org', 'create the index first with kvctl bucket index'],
    ["kvctl find -b users 'age>=18' --limit 10", 'quote conditions that contain < or >'],
    ['kvctl find -b scores points --reverse --limit 10', 'a leaderboard'],
    ['kvctl find -b scores points --reverse --rank anna', 'the number of players ahead of anna'],
  ],
  explainFailure: withReadAdvice,
  async run(context, args) {
    const query = parseQuery(args);
    return runQuery(context, args, query).catch(async (error: unknown) => {
      throw await withIndexAdvice(context, args, query.selection.index, error);
    });
  },
});

/** Adds the command that creates the index, if the error is that the bucket lacks it. */
async function withIndexAdvice(context: Context, args: FindArgs, index: string, error: unknown): Promise<unknown> {
  if (!hasCode(error, ['NOT_FOUND']) || !/^[a-z_][\w-]{0,62}$/i.test(index)) return error;
  const prefix = context.parseKey(args.prefix ?? '');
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

async function runQuery(context: Context, args: FindArgs, { where, selection }: ParsedFindQuery): Promise<number> {
  const options = optionsOf(context, args);
  const rankKey = args.rank;
  if (args.count && rankKey !== undefined) {
    context.warn('--rank has no effect with --count');
  }
  const client = await context.connectKeyClient();
  // The first page has checked the types, and a count of the whole index does not depend on them.
  if (options.after === undefined && !(args.count && Object.keys(selection.conditions).length === 0)) {
    const { onLevel: _, ...readOptions } = scanConsistencyOptions(context, args.available);
    await refuseMistypedQuery(selection, {
      client,
      bucket: context.args.bucket,
      options: { ...readOptions, ...(options.prefix && { prefix: options.prefix }) },
      fetchPath: async (key) =>
        (await tryFetchBucket(context, key))?.indexes?.find(({ name }) => name === selection.index)?.on,
      formatCondition: (operand) => shellQuote(`${selection.index}=${operand}`),
    });
  }
  if (args.count) return printCount(context, await client.findCount(context.args.bucket, where, options));
  if (rankKey !== undefined) return printRank(context, client, where, rankKey, options);
  let nextCursor: string | undefined;
  const onMore = (after: string): void => {
    nextCursor = after;
  };
  const items = client.find(context.args.bucket, where, { ...options, onMore });
  const count = await printItems(context, items, args.keysOnly);
  const { err, signal } = context.io;
  if (nextCursor !== undefined) err.write(`there are more: --after ${shellQuote(nextCursor)}\n`);
  if (count === 0) context.remark('nothing found\n');
  return signal.aborted ? exitCodes.interrupted : exitCodes.ok;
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
    printer.remark?.();
  }
}

async function printCount(context: Context, count: number): Promise<number> {
  await context.print({ count }, `${count}\n`);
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
  if (rank === undefined) {
    await context.print({ found: false }, '');
    context.remark(`kvctl: ${key} is not among the matches\n`);
    return exitCodes.notFound;
  }
  await context.print({ found: true, rank }, `${rank}\n`);
  return exitCodes.ok;
}
