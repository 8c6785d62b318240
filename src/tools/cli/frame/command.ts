/** The definition of a command (help text, options and handler), and accessors for its parsed arguments. */
import type { Context } from './context.js';
import type { Argv } from './yargs.js';

export type Arguments = Readonly<Record<string, unknown>>;

export type Command = {
  readonly command: string | readonly string[];
  readonly describe: string;
  readonly builder?: (parser: Argv) => Argv;
  /** Options that must be given on the command line. Their `KVCTL_...` environment variables are ignored. */
  readonly typedOnly?: readonly string[];
  /** Resolves with the exit code; undefined means 0. */
  readonly run: (context: Context, args: Arguments) => Promise<number | undefined>;
  /** The subcommands. */
  readonly below?: readonly Command[];
};

/** A group of subcommands whose name is not a command itself, such as `cluster` in `kvctl cluster status`. */
export type Group = { readonly name: string; readonly describe: string; readonly commands: readonly Command[] };

/** Returns the primary name of a command. */
export const nameOf = ({ command }: Command): string => [command].flat()[0]?.split(' ')[0] ?? '';

/** Shortens a description for the list of commands: keeps the text before the first colon, semicolon or parenthesis. */
export const briefly = (describe: string): string => describe.split(/: |; | \(/, 1)[0] as string;

/** The name under which `Arguments` has an option: `dryRun` for `dry-run`. */
export const inCamelCase = (name: string): string =>
  name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());

export const text = (args: Arguments, name: string): string => String(args[name]);
export const optionalText = (args: Arguments, name: string): string | undefined =>
  args[name] === undefined ? undefined : String(args[name]);
/** Returns the values of a variadic positional argument, or of a repeated option that `run` has joined with commas. */
export function texts(args: Arguments, name: string): readonly string[] {
  const given = args[name];
  if (given === undefined) return [];
  if (!Array.isArray(given)) return String(given).split(',');
  // yargs returns `[undefined]` for a list that was not given and has no default.
  return given.filter((each) => each !== undefined).map(String);
}
export const flag = (args: Arguments, name: string): boolean => args[name] === true;

/** Returns true for `--name`, false for `--no-name`, and undefined if neither was given. */
export const optionalFlag = (args: Arguments, name: string): boolean | undefined => {
  const value = args[name];
  return typeof value === 'boolean' ? value : undefined;
};

/**
 * The `--available` option: whether a read may fall back to a weaker consistency level. If it is not given, the
 * bucket's mode decides.
 */
export function availableOf(args: Arguments): { readonly available?: boolean } {
  const available = optionalFlag(args, 'available');
  return available === undefined ? {} : { available };
}
