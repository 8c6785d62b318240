/** The shared implementation of `scan` and `keys`: lists keys in order, with or without values. */

import { counted, parseCount } from '../../../base/text/index.js';
import type { ScanItem, ScanOptions } from '../../../client/core/index.js';
import { exitCodes, JoinedWrites } from '../../terminal/index.js';
import { type Arguments, flag, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Output } from '../frame/outputs.js';
import type { Argv } from '../frame/yargs.js';
import { filterOption, withFilter } from './key-filter.js';
import { prefixOf, withPrefix } from './prefix.js';
import { explainEmptyList } from './prefix-hints.js';
import { availableOption, scanLevel } from './scan-level.js';
import { type ItemPrinter, itemPrinter } from './scan-output.js';
import { boundsOf, optionsAfter, withBounds, withPages } from './scan-range.js';
import { releasedOnExit, snapshotOf, snapshotOption } from './scan-snapshot.js';

type Printed = {
  readonly count: number;
  /** The number of printed keys that have siblings. */
  readonly unsettled: number;
  /** The last key printed, if more keys may follow. */
  readonly last: Buffer | undefined;
  readonly failure?: unknown;
};

/** Prints items until the scan ends, `limit` is reached or the user presses Ctrl-C. */
async function printItems(
  { io: { out, signal } }: Context,
  items: AsyncIterable<ScanItem>,
  printer: ItemPrinter,
  limit: number,
): Promise<Printed> {
  const writes = new JoinedWrites(out);
  let [count, unsettled] = [0, 0];
  let last: Buffer | undefined;
  const end = async (rest: string, more: Omit<Printed, 'count' | 'unsettled'>): Promise<Printed> => {
    await writes.add(rest);
    await writes.flush();
    return { count, unsettled, ...more };
  };
  try {
    for await (const item of items) {
      if (count === limit) return await end(printer.end(), { last });
      if (signal.aborted) return await end(printer.breakOff(), { last });
      const isFull = writes.add(printer.add(item));
      if (isFull !== undefined) await isFull;
      last = item.key;
      count++;
      if (item.siblings !== undefined) unsettled++;
    }
  } catch (failure) {
    return end(printer.breakOff(), { last, failure });
  }
  return end(printer.end(), { last: undefined });
}

/** Adds the listing options to a command that declares `[PREFIX]`. */
export const withListing = (parser: Argv): Argv =>
  withPages(withBounds(withFilter(withPrefix(parser))))
    .option('limit', { alias: 'n', type: 'string', requiresArg: true, describe: 'Maximum number of results' })
    .option('available', availableOption)
    .option('snapshot', snapshotOption)
    .option('reverse', { alias: 'r', type: 'boolean', describe: 'List in descending key order' });

type Listing = { readonly keysOnly: boolean; readonly output: Output };

export async function list(context: Context, args: Arguments, { keysOnly, output }: Listing): Promise<number> {
  const limitText = optionalText(args, 'limit');
  const limit = limitText === undefined ? Number.POSITIVE_INFINITY : parseCount(limitText, '--limit', 1);
  const options: ScanOptions = {
    keysOnly,
    reverse: flag(args, 'reverse'),
    ...scanLevel(context, args),
    ...snapshotOf(context, args),
    ...prefixOf(context, args),
    ...filterOption(args),
    ...boundsOf(context, args),
    // Request one extra item to find out whether more follow.
    ...(limitText === undefined ? {} : { limit: limit + 1 }),
  };
  const client = await context.connectKeys();
  const items = releasedOnExit(context, options, client.scan(context.args.bucket, options));
  const { count, unsettled, last, failure } = await printItems(
    context,
    items,
    itemPrinter(context, output, keysOnly),
    limit,
  );
  const { io } = context;
  if (unsettled > 0 && output !== 'json') {
    const verb = unsettled === 1 ? 'has' : 'have';
    io.err.write(
      `${counted(unsettled, 'key')} ${verb} siblings (concurrent values); \`kvctl get KEY\` shows how to resolve them\n`,
    );
  }
  // The hint would lead a reader who has lost a snapshot to continue at another moment.
  if (last !== undefined && (failure === undefined || options.snapshot !== true))
    io.err.write(`there are more keys: ${optionsAfter(context, last)}\n`);
  if (failure !== undefined) throw failure;
  if (count === 0 && output === 'table') io.err.write('no keys\n');
  if (count === 0) await explainEmptyList(context, args);
  return io.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
}
