/** kvctl find: queries a secondary index. */
import { hasCode, RingraftError } from '../../../base/index.js';
import { parseCount, shellWord } from '../../../base/text/index.js';
import type { FindOptions, FoundItem, KeyClient } from '../../../client/core/index.js';
import { type IndexSelection, parseCondition, type Where } from '../../../protocol/indexes/index.js';
import { exitCodes, JoinedWrites, json, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { parserRules } from '../frame/yargs.js';
import { bucketFacts } from '../parts/bucket-facts.js';
import { prefixOption } from '../parts/prefix.js';
import { availableOption, scanLevel } from '../parts/scan-level.js';
import { itemPrinter } from '../parts/scan-output.js';
import { warnOfTextInIndex } from '../parts/text-numbers.js';
import { advisedRead } from '../parts/without-majority.js';

type Query = { readonly where: Where; readonly asked: IndexSelection };

/** Parses the conditions. All must refer to the same index, because the results come in that index's order. */
function whereOf(context: Context, args: Arguments): Query {
  const parsed = texts(args, 'conditions').map((text) => parseCondition(text, (message) => context.warn(message)));
  const [first, ...others] = parsed as [IndexSelection, ...IndexSelection[]];
  const other = others.find(({ index }) => index !== first.index);
  if (other !== undefined) {
    const message = `a query can use only one index, not both ${first.index} and ${other.index}. Query one of them, and filter the results`;
    throw new RingraftError('BAD_REQUEST', message);
  }
  const given = [first, ...others].flatMap((each) => Object.entries(each.conditions));
  const twice = given.find(([name], at) => given.findIndex(([before]) => before === name) < at);
  if (twice !== undefined)
    throw new RingraftError(
      'BAD_REQUEST',
      `two conditions on ${first.index} use the same comparison (${twice[0]}). Remove one of them`,
    );
  const conditions = Object.fromEntries(given);
  return { where: { [first.index]: conditions }, asked: { index: first.index, conditions } };
}

function optionsOf(context: Context, args: Arguments): FindOptions {
  const [prefix, after] = [optionalText(args, 'prefix'), optionalText(args, 'after')];
  // `KVCTL_LIMIT` applies to lists only. It must not cap a count or a rank.
  const isList = !flag(args, 'count') && args.rank === undefined;
  const limit = isList || context.isTyped('limit') ? optionalText(args, 'limit') : undefined;
  return {
    ...scanLevel(context, args),
    reverse: flag(args, 'reverse'),
    keysOnly: flag(args, 'keysOnly'),
    ...(prefix === undefined ? {} : { prefix: context.key(prefix) }),
    ...(after ? { after } : {}),
    ...(limit === undefined ? {} : { limit: parseCount(limit, '--limit', 1) }),
  };
}

export const find: Command = advisedRead({
  command: 'find <conditions..>',
  describe: 'Query a secondary index',
  builder: (parser) =>
    parser
      // Without this, yargs keeps only the last positional argument.
      .parserConfiguration({ ...parserRules, 'duplicate-arguments-array': true })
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
  typedOnly: ['after', 'count', 'prefix', 'rank'],
  async run(context, args) {
    const query = whereOf(context, args);
    return runQuery(context, args, query).catch(async (error: unknown) => {
      throw await withIndexAdvice(context, args, query.asked.index, error);
    });
  },
});

/** Adds the command that creates the index, if the error is that the bucket lacks it. */
async function withIndexAdvice(context: Context, args: Arguments, index: string, error: unknown): Promise<unknown> {
  if (!hasCode(error, ['NOT_FOUND']) || !/^[a-z_][\w-]{0,62}$/i.test(index)) return error;
  const prefix = context.key(optionalText(args, 'prefix') ?? '');
  const facts = await bucketFacts(context, context.args.bucket, prefix).catch(() => undefined);
  const bucket = facts?.bucket;
  if (bucket === undefined || bucket.indexes?.some(({ name }) => name === index)) return error;
  const command = `kvctl bucket index ${[bucket.name, index, `$.${index}`].map(shellWord).join(' ')}`;
  const { code, message, happened, fields } = error;
  return new RingraftError(code, `${message}. To create it, run:\n  ${command}`, { happened, fields, cause: error });
}

async function runQuery(context: Context, args: Arguments, { where, asked }: Query): Promise<number> {
  const options = optionsOf(context, args);
  const rankOf = optionalText(args, 'rank');
  if (flag(args, 'count') && rankOf !== undefined) {
    context.warn('--rank has no effect with --count');
  }
  const client = await context.connectKeys();
  // Later pages do not repeat the warning, and a count of the whole index does not depend on types.
  const isChecked = options.after === undefined && !(flag(args, 'count') && Object.keys(asked.conditions).length === 0);
  const sampling = { ...scanLevel(context, args), ...(options.prefix && { prefix: options.prefix }) };
  const warnOfText = async (): Promise<void> => {
    if (isChecked && !context.signal.aborted) await warnOfTextInIndex(context, asked, sampling);
  };
  if (flag(args, 'count') || rankOf !== undefined) {
    const code = await (rankOf === undefined || flag(args, 'count')
      ? printCount(context, await client.findCount(context.args.bucket, where, options))
      : printRank(context, client, where, rankOf, options));
    await warnOfText();
    return code;
  }
  let more: string | undefined;
  const onMore = (after: string): void => {
    more = after;
  };
  const items = client.find(context.args.bucket, where, { ...options, onMore });
  const count = await printItems(context, items, flag(args, 'keysOnly'));
  const { err, signal } = context.io;
  if (more !== undefined) err.write(`there are more: --after ${shellWord(more)}\n`);
  if (count === 0 && context.args.output !== 'json') err.write(`nothing found${hintFor(asked)}\n`);
  await warnOfText();
  return signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}

/** The hint for an empty result: the stored field may be a string such as "18", which does not equal the number 18. */
function hintFor({ index, conditions: { eq } }: IndexSelection): string {
  if (eq === undefined || typeof eq === 'string') return '';
  return `. To match the string "${eq}", write '${index}="${eq}"'`;
}

async function printItems(context: Context, items: AsyncIterable<FoundItem>, keysOnly: boolean): Promise<number> {
  const { out, signal } = context.io;
  const printer = itemPrinter(context, context.args.output ?? 'table', keysOnly);
  const writes = new JoinedWrites(out);
  let count = 0;
  let isWhole = false;
  try {
    for await (const item of items) {
      if (signal.aborted) return count;
      const isFull = writes.add(printer.add(item));
      if (isFull !== undefined) await isFull;
      count++;
    }
    isWhole = true;
    return count;
  } finally {
    await writes.add(isWhole ? printer.end() : printer.breakOff());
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
  const rank = await client.findRank(context.args.bucket, where, context.key(key), options);
  const { io, args } = context;
  if (args.output === 'json') await write(io.out, json(rank === undefined ? { found: false } : { found: true, rank }));
  else if (rank === undefined) io.err.write(`kvctl: ${key} is not among the matches\n`);
  else await write(io.out, `${rank}\n`);
  return rank === undefined ? exitCodes.notFound : exitCodes.ok;
}
