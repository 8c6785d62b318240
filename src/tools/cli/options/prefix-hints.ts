/**
 * Hints for arguments that other tools accept but kvctl reads as a literal prefix: glob patterns, a SCAN cursor, a
 * bucket name.
 */
import { shellQuote } from '../../../base/text/index.js';
import { warnIfPrefixIsBucket } from '../connection/bucket-hints.js';
import type { Context } from '../frame/context.js';

/** Returns the text before the first Redis or NATS wildcard, or undefined if the argument has none. */
function literalPrefixOf(context: Context, argument: string): string | undefined {
  const wildcardIndex = argument.search(/\*|(?<=^|\.)>$/);
  return wildcardIndex < 0 || context.args.keyEncoding !== 'utf8' ? undefined : argument.slice(0, wildcardIndex);
}

const patternWarning = (argument: string, literalPrefix: string): string =>
  `${shellQuote(argument)} is read as a prefix, not as a pattern. ` +
  `${literalPrefix === '' ? 'Leave it out to select all keys' : `Use ${shellQuote(literalPrefix)} instead`}, or pass it as --prefix if it is meant literally`;

/**
 * This is only a warning, because keys may really start with these characters, and a script may pass any text as a
 * prefix.
 */
export function warnOfPattern(context: Context, argument = ''): void {
  const literalPrefix = literalPrefixOf(context, argument);
  if (literalPrefix === undefined) return;
  context.io.err.write(`kvctl: ${patternWarning(argument, literalPrefix)}\n`);
  if (/(^|\.)\*\./.test(argument)) {
    context.io.err.write(`kvctl: for a NATS pattern, use --filter ${shellQuote(argument)}\n`);
  }
}

/** After an empty listing, explains on stderr how the prefix argument may have been misunderstood. */
export async function explainEmptyList(context: Context, argument: string | undefined): Promise<void> {
  warnOfPattern(context, argument);
  if (argument === '0') {
    context.io.err.write('kvctl: 0 is read as a prefix, not as a cursor. Leave it out to select all keys\n');
  } else if (argument !== undefined) await warnIfPrefixIsBucket(context, argument);
}
