/** Requests with several keys: reports the result or error of each key, and returns the highest exit code. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { shellQuote } from '../../../base/text/index.js';
import type { Settled } from '../../../protocol/calls/index.js';
import { escapeToOneLine, exitCodeOf, exitCodes } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { leaderlessRefusalText, unknownOutcomePrefix } from '../frame/failure.js';
import { keyFields } from './key-options.js';

/** Throws BAD_REQUEST for options that apply to a single key only. */
export function refuseSingleKeyOptions<Args>(args: Args, reasons: { readonly [Key in keyof Args]?: string }): void {
  for (const [key, reason] of Object.entries(reasons) as [keyof Args, string][]) {
    if (args[key] !== undefined) throw new RingraftError('BAD_REQUEST', reason);
  }
}

export type KeyOutcomes<T> = {
  readonly names: readonly string[];
  readonly keys: readonly Buffer[];
  readonly outcomes: readonly Settled<T>[];
};

/**
 * Reports the outcome of each key and returns the highest exit code. For a successful operation, `itemOf` returns the
 * JSON fields and whether the key was missing. Errors go to stderr, or into the JSON output.
 */
export async function reportKeyOutcomes<T>(
  context: Context,
  { names, keys, outcomes }: KeyOutcomes<T>,
  itemOf: (result: T) => { readonly item: object; readonly isMissing?: boolean },
): Promise<number> {
  const items: object[] = [];
  let exitCode: number = exitCodes.ok;
  const reportError = (error: unknown, text: string): void => {
    exitCode = Math.max(exitCode, exitCodeOf(error));
    context.remark(`kvctl: ${escapeToOneLine(text)}\n`);
  };
  for (const [index, key] of keys.entries()) {
    const outcome = outcomes[index] as Settled<T>;
    const name = names[index] as string;
    if (!outcome.ok) {
      const { error } = outcome;
      if (!isRingraftError(error)) throw error;
      const { code, message, happened } = error;
      const prefix = happened === 'unknown' ? unknownOutcomePrefix : '';
      items.push({ ...keyFields(key), error: { code, message, happened } });
      reportError(error, `${code}: ${prefix}${shellQuote(name)}: ${leaderlessRefusalText(error) ?? message}`);
      continue;
    }
    const { item, isMissing } = itemOf(outcome.result);
    items.push({ ...keyFields(key), ...item });
    if (isMissing === true) reportError(new RingraftError('NOT_FOUND', name), `NOT_FOUND: no such key: ${name}`);
  }
  await context.print(items, '');
  return exitCode;
}
