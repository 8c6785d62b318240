/**
 * Hints for arguments that other tools accept but kvctl reads as a literal prefix: glob patterns, a SCAN cursor, a
 * bucket name.
 */
import { isRingraftError } from '../../../base/index.js';
import { shellWord } from '../../../base/text/index.js';
import type { Arguments } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { bucketFacts } from './bucket-facts.js';
import { prefixArgument } from './prefix.js';

/** Returns the text before the first Redis or NATS wildcard, or undefined if the argument has none. */
function stemOf(context: Context, args: Arguments): string | undefined {
  const argument = prefixArgument(args) ?? '';
  const at = argument.search(/\*|(?<=^|\.)>$/);
  return at < 0 || context.args.keyEncoding !== 'utf8' ? undefined : argument.slice(0, at);
}

const patternWords = (args: Arguments, stem: string): string =>
  `${shellWord(prefixArgument(args) ?? '')} is read as a prefix, not as a pattern: ` +
  `${stem === '' ? 'leave it out for all keys' : `give ${shellWord(stem)}`}, or --prefix for keys that begin with these very characters`;

/**
 * This is only a warning, because keys may really start with these characters, and a script may pass any text as a
 * prefix.
 */
export function warnOfPattern(context: Context, args: Arguments): void {
  const stem = stemOf(context, args);
  if (stem === undefined) return;
  context.io.err.write(`kvctl: ${patternWords(args, stem)}\n`);
  const argument = prefixArgument(args) ?? '';
  if (/(^|\.)\*\./.test(argument)) {
    context.io.err.write(`kvctl: --filter ${shellWord(argument)} takes it as a NATS pattern\n`);
  }
}

/**
 * Whether a bucket has this name. A failure to find out counts as no, so that it does not fail a listing that has
 * succeeded.
 */
async function isBucket(context: Context, name: string): Promise<boolean> {
  try {
    return (await bucketFacts(context, name)).bucket !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}

/** After an empty listing, explains on stderr how the prefix argument may have been misunderstood. */
export async function explainEmptyList(context: Context, args: Arguments): Promise<void> {
  const argument = prefixArgument(args);
  warnOfPattern(context, args);
  if (argument === '0') {
    context.io.err.write('kvctl: 0 is read as a prefix, not as a cursor: leave it out for all keys\n');
  } else if (
    argument !== undefined &&
    /^[\w-]+$/.test(argument) &&
    !context.isTyped('bucket') &&
    (await isBucket(context, argument))
  ) {
    context.io.err.write(`kvctl: ${argument} is read as a prefix: -b ${argument} lists that bucket\n`);
  }
}
