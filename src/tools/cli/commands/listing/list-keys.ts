/** The shared implementation of `scan` and `keys`: lists keys in order, with or without values. */

import { pluralize } from '../../../../base/text/index.js';
import type { ScanItem, ScanOptions } from '../../../../protocol/calls/index.js';
import { CoalescingWriter, exitCodes } from '../../../terminal/index.js';
import { type Arguments, flag, option } from '../../frame/arguments.js';
import type { Context } from '../../frame/context.js';
import type { OutputFormat } from '../../frame/global-options.js';
import { filterOption, filterOptionOf } from '../../options/key-filter.js';
import { countFrom } from '../../options/parsers.js';
import { parsePrefixOption, prefixArgs } from '../../options/prefix.js';
import { explainEmptyList } from '../../options/prefix-hints.js';
import { availableOption, scanConsistencyOptions } from '../../options/scan-consistency.js';
import { nextPageFlagsText, pagingOptions, parseKeyRange, rangeOptions } from '../../options/scan-range.js';
import { releaseSnapshotOnExit, snapshotOption, snapshotOptionOf } from '../../options/scan-snapshot.js';
import { type ItemPrinter, itemPrinter } from './scan-output.js';

type PrintOutcome = {
  readonly count: number;
  /** The number of printed keys that have siblings. */
  readonly keysWithSiblings: number;
  /** The last key printed, if more keys may follow. */
  readonly lastKey: Buffer | undefined;
  readonly failure?: unknown;
};

/** Prints items until the scan ends, `limit` is reached or the user presses Ctrl-C. */
async function printItems(
  { io: { out, signal } }: Context,
  items: AsyncIterable<ScanItem>,
  printer: ItemPrinter,
  limit: number,
): Promise<PrintOutcome> {
  const writes = new CoalescingWriter(out);
  let [count, keysWithSiblings] = [0, 0];
  let lastKey: Buffer | undefined;
  const finish = async (
    remainingText: string,
    outcome: Omit<PrintOutcome, 'count' | 'keysWithSiblings'>,
  ): Promise<PrintOutcome> => {
    await writes.add(remainingText);
    await writes.flush();
    printer.remark?.();
    return { count, keysWithSiblings, ...outcome };
  };
  try {
    for await (const item of items) {
      if (count === limit) return await finish(printer.end(), { lastKey });
      if (signal.aborted) return await finish(printer.abort(), { lastKey });
      const backpressure = writes.add(printer.add(item));
      if (backpressure !== undefined) await backpressure;
      lastKey = item.key;
      count++;
      if (item.siblings !== undefined) keysWithSiblings++;
    }
  } catch (failure) {
    return finish(printer.abort(), { lastKey, failure });
  }
  return finish(printer.end(), { lastKey: undefined });
}

export const listingArgs = {
  ...prefixArgs,
  filter: filterOption,
  ...rangeOptions,
  ...pagingOptions,
  limit: option('Maximum number of results', { alias: 'n', parse: countFrom(1) }),
  available: availableOption,
  snapshot: snapshotOption,
  reverse: flag('List in descending key order', { alias: 'r' }),
};

type ListingOptions = { readonly keysOnly: boolean; readonly output: OutputFormat };

export async function listKeys(
  context: Context,
  args: Arguments<typeof listingArgs>,
  { keysOnly, output }: ListingOptions,
): Promise<number> {
  const { limit = Number.POSITIVE_INFINITY } = args;
  const options: ScanOptions = {
    keysOnly,
    reverse: args.reverse,
    ...scanConsistencyOptions(context, args.available),
    ...snapshotOptionOf(context, args),
    ...parsePrefixOption(context, args),
    ...filterOptionOf(args.filter),
    ...parseKeyRange(context, args),
    // Request one extra item to find out whether more follow.
    ...(args.limit === undefined ? {} : { limit: limit + 1 }),
  };
  const client = await context.connectKeyClient();
  const items = releaseSnapshotOnExit(context, options, client.scan(context.args.bucket, options));
  const { count, keysWithSiblings, lastKey, failure } = await printItems(
    context,
    items,
    itemPrinter(context, output, keysOnly),
    limit,
  );
  const { io } = context;
  if (keysWithSiblings > 0) {
    const verb = keysWithSiblings === 1 ? 'has' : 'have';
    context.remark(
      `${pluralize(keysWithSiblings, 'key')} ${verb} siblings (concurrent values); \`kvctl get KEY${context.typedBucketOption}\` shows how to resolve them\n`,
    );
  }
  // The hint would lead a reader who has lost a snapshot to continue at another moment.
  if (lastKey !== undefined && (failure === undefined || options.snapshot !== true))
    io.err.write(`there are more keys: ${nextPageFlagsText(context, lastKey)}\n`);
  if (failure !== undefined) throw failure;
  if (count === 0 && output === 'table') io.err.write('no keys\n');
  if (count === 0) await explainEmptyList(context, args.PREFIX);
  return io.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}
