/** The key prefix of a command, given as a positional argument or as `--prefix`. */
import { RingraftError } from '../../../base/index.js';
import { type Arguments, optionalStringArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

/** The name is in capitals because yargs merges a positional argument with an option of the same name. */
const positionalName = 'PREFIX';

export const prefixOption = {
  alias: 'p',
  type: 'string',
  requiresArg: true,
  describe: 'Only keys with this prefix',
} as const;

/** Adds the prefix argument and option to a command that declares `[PREFIX]`. */
export const withPrefix = (parser: Argv): Argv =>
  parser
    .positional(positionalName, { type: 'string', describe: 'Key prefix [default: all keys]' })
    .option('prefix', { ...prefixOption, describe: 'Key prefix, as an option' });

export const prefixArgument = (args: Arguments): string | undefined => optionalStringArg(args, positionalName);

export function parsePrefixOption(context: Context, args: Arguments): { readonly prefix?: Buffer } {
  const [positional, option] = [prefixArgument(args), optionalStringArg(args, 'prefix')];
  // As with every option, the command line takes precedence over the environment variable.
  const isExplicit = option !== undefined && option !== context.io.env.KVCTL_PREFIX;
  if (positional !== undefined && isExplicit && positional !== option) {
    const bothPrefixes = `${JSON.stringify(positional)} and --prefix ${JSON.stringify(option)}`;
    throw new RingraftError('BAD_REQUEST', `two prefixes are given, ${bothPrefixes}. Pass only one`);
  }
  const prefix = positional ?? option;
  return prefix === undefined ? {} : { prefix: context.parseKey(prefix) };
}
