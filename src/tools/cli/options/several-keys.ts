/** Requests with several keys: reports the result or error of each key, and returns the highest exit code. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { shellQuote } from '../../../base/text/index.js';
import type { Settled } from '../../../client/core/index.js';
import { escapeToOneLine, exitCodeOf, exitCodes, json, write } from '../../terminal/index.js';
import { type Arguments, optionalStringArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { unknownOutcomeMessage } from '../frame/failure.js';
import { type Argv, parserConfiguration } from '../frame/yargs.js';
import { keyFields } from './key-options.js';

/** Enables variadic positional arguments. Without this, yargs keeps only the last one. */
export const allowVariadic = (parser: Argv): Argv =>
  parser.parserConfiguration({ ...parserConfiguration, 'duplicate-arguments-array': true });

/**
 * The declaration of a variadic argument such as `[keys..]`. It clears yargs' default, which the help would show as an
 * empty list.
 */
export const variadicPositional = { type: 'string', array: true, default: undefined } as const;

/** Throws BAD_REQUEST for options that apply to a single key only. */
export function refuseSingleKeyOptions(args: Arguments, reasons: Readonly<Record<string, string>>): void {
  for (const [name, reason] of Object.entries(reasons)) {
    if (optionalStringArg(args, name) !== undefined) throw new RingraftError('BAD_REQUEST', reason);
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
  const isJson = context.args.output === 'json';
  const items: object[] = [];
  let exitCode: number = exitCodes.ok;
  const reportError = (error: unknown, text: string): void => {
    exitCode = Math.max(exitCode, exitCodeOf(error));
    if (!isJson) context.io.err.write(`kvctl: ${escapeToOneLine(text)}\n`);
  };
  for (const [index, key] of keys.entries()) {
    const outcome = outcomes[index] as Settled<T>;
    const name = names[index] as string;
    if (!outcome.ok) {
      const { error } = outcome;
      if (!isRingraftError(error)) throw error;
      const { code, message, happened } = error;
      const unknownOutcomeText = happened === 'unknown' ? ` (${unknownOutcomeMessage})` : '';
      items.push({ ...keyFields(key), error: { code, message, happened } });
      reportError(error, `${code}: ${shellQuote(name)}: ${message}${unknownOutcomeText}`);
      continue;
    }
    const { item, isMissing } = itemOf(outcome.result);
    items.push({ ...keyFields(key), ...item });
    if (isMissing === true) reportError(new RingraftError('NOT_FOUND', name), `NOT_FOUND: no such key: ${name}`);
  }
  if (isJson) await write(context.io.out, json(items));
  return exitCode;
}
