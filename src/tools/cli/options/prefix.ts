/** The key prefix of a command, given as a positional argument or as `--prefix`. */
import { RingraftError } from '../../../base/index.js';
import { type Arguments, option, optionalOperand } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

export const prefixOption = option('Only keys with this prefix', { alias: 'p', selects: true });

/** The operand's name is in capitals because yargs merges an operand with an option of the same name. */
export const prefixArgs = {
  PREFIX: optionalOperand('Key prefix [default: all keys]', { selects: true }),
  prefix: { ...prefixOption, describe: 'Key prefix, as an option' },
};

export function parsePrefixOption(context: Context, args: Arguments<typeof prefixArgs>): { readonly prefix?: Buffer } {
  const { PREFIX: positional, prefix: optionText } = args;
  // As with every option, the command line takes precedence over the environment variable.
  if (positional !== undefined && args.isOnCommandLine('prefix') && positional !== optionText) {
    const bothPrefixes = `${JSON.stringify(positional)} and --prefix ${JSON.stringify(optionText)}`;
    throw new RingraftError('BAD_REQUEST', `two prefixes are given, ${bothPrefixes}. Pass only one`);
  }
  const prefix = positional ?? optionText;
  return prefix === undefined ? {} : { prefix: context.parseKey(prefix) };
}
