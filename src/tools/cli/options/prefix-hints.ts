/**
 * Hints for arguments that other tools accept but kvctl reads as a literal prefix: glob patterns, a SCAN cursor, a
 * bucket name.
 */
import { shellQuote } from '../../../base/text/index.js';
import { warnIfArgumentIsBucket } from '../connection/bucket-hints.js';
import type { Arguments } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { prefixArgument } from './prefix.js';

/** Returns the text before the first Redis or NATS wildcard, or undefined if the argument has none. */
function literalPrefixOf(context: Context, args: Arguments): string | undefined {
  const argument = prefixArgument(args) ?? '';
  const wildcardIndex = argument.search(/\*|(?<=^|\.)>$/);
  return wildcardIndex < 0 || context.args.keyEncoding !== 'utf8' ? undefined : argument.slice(0, wildcardIndex);
}

const patternWarning = (args: Arguments, literalPrefix: string): string =>
  `${shellQuote(prefixArgument(args) ?? '')} is read as a prefix, not as a pattern. ` +
  `${literalPrefix === '' ? 'Leave it out to select all keys' : `Use ${shellQuote(literalPrefix)} instead`}, or pass it as --prefix if it is meant literally`;

/**
 * This is only a warning, because keys may really start with these characters, and a script may pass any text as a
 * prefix.
 */
export function warnOfPattern(context: Context, args: Arguments): void {
  const literalPrefix = literalPrefixOf(context, args);
  if (literalPrefix === undefined) return;
  context.io.err.write(`kvctl: ${patternWarning(args, literalPrefix)}\n`);
  const argument = prefixArgument(args) ?? '';
  if (/(^|\.)\*\./.test(argument)) {
    context.io.err.write(`kvctl: for a NATS pattern, use --filter ${shellQuote(argument)}\n`);
  }
}

/** After an empty listing, explains on stderr how the prefix argument may have been misunderstood. */
export async function explainEmptyList(context: Context, args: Arguments): Promise<void> {
  const argument = prefixArgument(args);
  warnOfPattern(context, args);
  if (argument === '0') {
    context.io.err.write('kvctl: 0 is read as a prefix, not as a cursor. Leave it out to select all keys\n');
  } else if (argument !== undefined) await warnIfArgumentIsBucket(context, argument, 'a prefix');
}
