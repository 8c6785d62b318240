/** The definition of a command (help text, options and handler), and accessors for its parsed arguments. */

import {
  type Declarations,
  isOperand,
  namedArguments,
  readArguments,
  type Arguments as TypedArguments,
} from './arguments.js';
import type { Context } from './context.js';
import { commonOptions } from './global-options.js';
import { type Argv, declareArgument } from './yargs.js';

export type Arguments = Readonly<Record<string, unknown>>;

/** How the command line of a top-level command, with its subcommands, is read. */
type OperandRules = {
  /** The arguments are users' data, which may look like a request for help. */
  readonly takesData?: true;
  /** Even the first argument is data if it is `help`. Only for a command that changes nothing: `del help` may ask for help. */
  readonly readsHelpAsData?: true;
};

export type CliCommand = OperandRules & {
  readonly command: string | readonly string[];
  readonly describe: string;
  readonly builder?: (parser: Argv) => Argv;
  /** Options that must be given on the command line. Their `KVCTL_...` environment variables are ignored. */
  readonly commandLineOnly?: readonly string[];
  /** Resolves with the exit code; undefined means 0. */
  readonly run: (context: Context, args: Arguments) => Promise<number | undefined>;
  readonly explainFailure?: (error: unknown, context: Context) => unknown;
  /** The subcommands. */
  readonly subcommands?: readonly CliCommand[];
};

/** A group of subcommands whose name is not a command itself, such as `cluster` in `kvctl cluster status`. */
export type CommandGroup = OperandRules & {
  readonly name: string;
  readonly describe: string;
  readonly commands: readonly CliCommand[];
};

/** Returns the primary name of a command. */
export const commandNameOf = ({ command }: CliCommand): string => [command].flat()[0]?.split(' ')[0] ?? '';

/** Shortens a description for the list of commands: keeps the text before the first colon, semicolon or parenthesis. */
export const shortDescription = (description: string): string => description.split(/: |; | \(/, 1)[0] as string;

/** The name under which `Arguments` has an option: `dryRun` for `dry-run`. */
export const inCamelCase = (name: string): string =>
  name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());

export const stringArg = (args: Arguments, name: string): string => String(args[name]);
export const optionalStringArg = (args: Arguments, name: string): string | undefined =>
  args[name] === undefined ? undefined : String(args[name]);
/** Returns the values of a variadic positional argument, or of a repeated option that `run` has joined with commas. */
export function stringListArg(args: Arguments, name: string): readonly string[] {
  const value = args[name];
  if (value === undefined) return [];
  if (!Array.isArray(value)) return String(value).split(',');
  // yargs returns `[undefined]` for a list that was not given and has no default.
  return value.filter((item) => item !== undefined).map(String);
}
export const flagArg = (args: Arguments, name: string): boolean => args[name] === true;

/** Returns true for `--name`, false for `--no-name`, and undefined if neither was given. */
export const optionalFlagArg = (args: Arguments, name: string): boolean | undefined => {
  const value = args[name];
  return typeof value === 'boolean' ? value : undefined;
};

/**
 * The `--available` option: whether a read may fall back to a weaker consistency level. If it is not given, the
 * bucket's mode decides.
 */
export function availableOptionOf(args: Arguments): { readonly available?: boolean } {
  const available = optionalFlagArg(args, 'available');
  return available === undefined ? {} : { available };
}

export type CommandExample = readonly [commandLine: string, effect: string];

type CommandDefinition<Declared extends Declarations> = {
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly describe: string;
  /** The operands, including those of subcommands, are users' data, which may look like a request for help. */
  readonly takesData?: true;
  /** Even the first operand is data if it is `help`. Only for a command that changes nothing: `del help` may ask for help. */
  readonly readsHelpAsData?: true;
  readonly args?: Declared;
  /** Two options that cannot be combined. */
  readonly conflicts?: readonly [NoInfer<keyof Declared>, NoInfer<keyof Declared>];
  readonly examples?: readonly CommandExample[];
  /** The text at the end of the help. */
  readonly epilogue?: string;
  readonly subcommands?: readonly CliCommand[];
  /** Returns the error to report in place of one that `run` has thrown. */
  readonly explainFailure?: (error: unknown, context: Context) => unknown;
  /** Resolves with the exit code, or with nothing for success. A mere group of subcommands, such as `node`, has none. */
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler that succeeds needs no return statement.
  readonly run?: (context: Context, args: TypedArguments<Declared>) => Promise<number | void>;
};

/** Translates a typed definition into a command with a yargs builder, or into a group if it has no handler. */
export function defineCommand<Declared extends Declarations = Record<never, never>>(
  definition: CommandDefinition<Declared>,
): CliCommand {
  const { name, aliases = [], args, conflicts, examples = [], epilogue, run, ...rest } = definition;
  if (run === undefined) return { ...rest, name, commands: rest.subcommands } as unknown as CliCommand;
  const declared = namedArguments(args);
  const operandTexts = declared.filter(isOperand).map(({ name: operand, kind, isRequired }) => {
    const text = kind === 'operands' ? `${operand}..` : operand;
    return isRequired ? `<${text}>` : `[${text}]`;
  });
  return {
    ...rest,
    command: [[name, ...operandTexts].join(' '), ...aliases],
    commandLineOnly: declared.filter(({ ignoresEnvironment }) => ignoresEnvironment).map((argument) => argument.name),
    builder(parser) {
      for (const argument of declared) {
        if (!commonOptions.some((common) => common.name === argument.name))
          declareArgument(parser, argument, rest.subcommands === undefined);
      }
      const [first, second] = (conflicts ?? []).map(
        (conflicting) => declared.find(({ key }) => key === conflicting)?.name,
      );
      if (first !== undefined && second !== undefined) parser.conflicts(first, second);
      for (const [commandLine, effect] of examples) parser.example(commandLine, effect);
      return epilogue === undefined ? parser : parser.epilogue(epilogue);
    },
    run: async (context, parsed) =>
      (await run(context, readArguments(args ?? ({} as Declared), parsed, context.args.typedNames ?? []))) ?? undefined,
  };
}
