/** The `--snapshot` option of the commands that scan. */
import { checkSnapshotLevel, type ScanItem, type ScanOptions } from '../../../protocol/calls/index.js';
import { flag } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';
import { availableOptionOf } from './scan-consistency.js';

export const snapshotOption = flag('Read all keys as of one moment; writes pause for a few milliseconds');

/** Throws BAD_REQUEST if another option allows stale reads. */
export function snapshotOptionOf(
  context: Context,
  args: { readonly snapshot: boolean; readonly available?: boolean | undefined },
): Pick<ScanOptions, 'snapshot'> {
  if (!args.snapshot) return {};
  checkSnapshotLevel({ consistency: context.args.consistency, ...availableOptionOf(args.available) });
  return { snapshot: true };
}

/** Ends the scan when the output is closed, as by `| head`. Its snapshot would otherwise stay until it expires. */
export function releaseSnapshotOnExit(
  context: Context,
  options: ScanOptions,
  items: AsyncIterable<ScanItem>,
): typeof items {
  if (options.snapshot !== true) return items;
  const iterator = items[Symbol.asyncIterator]();
  context.beforeBrokenPipeExit(async () => void (await iterator.return?.()));
  return { [Symbol.asyncIterator]: () => iterator };
}
