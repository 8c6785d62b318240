/**
 * Shared code of `export` and `backup create` with `--consistency one`: the `--partial` option and the report of what
 * was not saved.
 */

import { RingraftError } from '../../../../base/index.js';
import { formatCount } from '../../../../base/text/index.js';
import { ringSize } from '../../../../protocol/ring/index.js';
import type { MissingRange } from '../../../backup/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { fetchNodeMap } from '../../connection/without-majority.js';
import { type Arguments, flag } from '../../frame/arguments.js';
import type { Context } from '../../frame/context.js';
import { globalOptions } from '../../frame/global-options.js';
import { missingRangesText, Survivors } from './survivors.js';

/** An environment variable meant for reads must not weaken an export or a backup. */
export const salvageOptions = {
  consistency: { ...globalOptions.consistency, ignoresEnvironment: true },
  partial: flag('With --consistency one: if some shards have no replica left, save the rest and exit with code 8', {
    ignoresEnvironment: true,
  }),
};

export type SalvageArgs = Arguments<typeof salvageOptions>;

export const levelOneCaveat =
  'the newest acknowledged writes may be missing, and a transaction may be only partly included';

export function isLevelOneRequested(args: SalvageArgs): boolean {
  if (args.consistency === 'one') return true;
  if (args.partial) throw new RingraftError('BAD_REQUEST', '--partial requires --consistency one');
  return false;
}

export async function findSurvivors(context: Context, args: SalvageArgs): Promise<Survivors> {
  const { io, clock, signal, timeoutMs, stallTimeoutMs } = context;
  const client = await context.connect();
  const warn = (line: string): void => void io.err.write(`kvctl: ${line}\n`);
  const deps = {
    client,
    clock,
    signal,
    timeoutMs,
    stallTimeoutMs,
    warn,
    allowsMissingRanges: args.partial,
  };
  return Survivors.find(deps, () => fetchNodeMap(context, client));
}

/**
 * Describes the missing ranges. Keys are spread evenly over the ring, so the missing share of the ring approximates
 * that of the keys.
 */
export function missingShareText(missing: readonly MissingRange[]): string {
  let [missingPositions, coveredEnd] = [0, 0];
  for (const { arcStart, arcEnd } of missing) {
    missingPositions += Math.max(0, arcEnd - Math.max(arcStart, coveredEnd));
    coveredEnd = Math.max(coveredEnd, arcEnd);
  }
  return `it lacks ${Math.ceil((100 * missingPositions) / ringSize)}% of the ring: ${missingRangesText(missing)}`;
}

/** Reports log entries that were not saved, and returns the exit code. */
export function reportSalvageOutcome({ io }: Context, { unappliedEntries, missing }: Survivors): number {
  if (unappliedEntries > 0) {
    const entriesText = `${formatCount(unappliedEntries)} log ${unappliedEntries === 1 ? 'entry' : 'entries'}`;
    io.err.write(`kvctl: not saved: ${entriesText} not known to be committed, which \`kvctl cluster recover\` keeps\n`);
  }
  return missing.length > 0 ? exitCodes.incomplete : exitCodes.ok;
}
