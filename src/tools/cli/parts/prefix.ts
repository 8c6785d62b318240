/** The key prefix of a command, given as a positional argument or as `--prefix`. */
import { RingraftError } from '../../../base/index.js';
import { type Arguments, optionalText } from '../frame/command.js';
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

export const prefixArgument = (args: Arguments): string | undefined => optionalText(args, positionalName);

export function prefixOf(context: Context, args: Arguments): { readonly prefix?: Buffer } {
  const [behind, option] = [prefixArgument(args), optionalText(args, 'prefix')];
  // As with every option, the command line takes precedence over the environment variable.
  const isTyped = option !== undefined && option !== context.io.env.KVCTL_PREFIX;
  if (behind !== undefined && isTyped && behind !== option) {
    const both = `${JSON.stringify(behind)} and --prefix ${JSON.stringify(option)}`;
    throw new RingraftError('BAD_REQUEST', `two prefixes are given, ${both}. Pass only one`);
  }
  const prefix = behind ?? option;
  return prefix === undefined ? {} : { prefix: context.key(prefix) };
}
