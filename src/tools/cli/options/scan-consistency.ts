/** The consistency options of scans. */
import { RingraftError } from '../../../base/index.js';
import type { ScanOptions } from '../../../protocol/calls/index.js';
import { optionalFlag } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

export const availableOption = optionalFlag('Fall back to possibly stale reads from any replica if there is no leader');

/** Without `--available` or `--no-available`, the bucket's mode decides. */
export const availableOptionOf = (available: boolean | undefined): { readonly available?: boolean } =>
  available === undefined ? {} : { available };

/**
 * Builds the consistency and timeout options of a scan. Their `onLevel` prints a warning when the results may be stale.
 */
export function scanConsistencyOptions(context: Context, available: boolean | undefined): ScanOptions {
  const { consistency } = context.args;
  if (consistency !== undefined && consistency !== 'linearizable' && consistency !== 'one') {
    throw new RingraftError('BAD_REQUEST', `--consistency must be linearizable or one for a scan, not ${consistency}`);
  }
  return {
    timeoutMs: context.timeoutMs,
    stallTimeoutMs: context.stallTimeoutMs,
    ...(consistency === undefined ? {} : { consistency }),
    ...availableOptionOf(available),
    onLevel: (level) => {
      if (level === 'one') context.io.err.write('kvctl: possibly stale: read with consistency one\n');
    },
  };
}
