/** The definition of a command: its names, help, arguments and handler. */
import { type Arguments, type Declarations, isOperand, type NamedArgument, namedArguments } from './arguments.js';
import type { Context } from './context.js';
import { commonOptions } from './global-options.js';

export type CommandExample = readonly [commandLine: string, effect: string];

type CommandDefinition<Declared extends Declarations> = {
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly describe: string;
  /** The operands, including those of subcommands, are users' data, which may look like a request for help. */
  readonly takesData?: true;
  /** The command changes nothing, so even its first operand is data if it is `help`, whereas `del help` may ask for help. */
  readonly onlyReads?: true;
  readonly args?: Declared;
  /** Two options that cannot be combined. */
  readonly conflicts?: readonly [NoInfer<keyof Declared>, NoInfer<keyof Declared>];
  readonly examples?: readonly CommandExample[];
  /** The text at the end of the help. Each of its lines is wrapped to the terminal's width. */
  readonly epilogue?: string;
  readonly subcommands?: readonly CliCommand[];
  /** Returns the error to report in place of one that `run` has thrown. */
  readonly explainFailure?: (error: unknown, context: Context) => unknown;
  /** Resolves with the exit code, or with nothing for success. A mere group of subcommands, such as `node`, has none. */
  // biome-ignore lint/suspicious/noConfusingVoidType: a handler that succeeds needs no return statement.
  readonly run?: (context: Context, args: Arguments<Declared>) => Promise<number | void>;
};

export type CliCommand = CommandDefinition<Declarations>;

/** Checks the handler against the declared arguments. The frame passes it the values of exactly those. */
export const defineCommand = <Declared extends Declarations = Record<never, never>>(
  definition: CommandDefinition<Declared>,
): CliCommand => definition as unknown as CliCommand;

/** The primary name, followed by the aliases. */
export const namesOf = ({ name, aliases = [] }: CliCommand): readonly string[] => [name, ...aliases];

/** All that a line with this command may contain. A command may declare a global option again, to change its rules. */
export function argumentsOf(command: CliCommand | undefined): readonly NamedArgument[] {
  const declared = [...commonOptions, ...namedArguments(command?.args)];
  return [...new Map(declared.map((argument) => [argument.name, argument])).values()];
}

export const operandsOf = (command: CliCommand | undefined): readonly NamedArgument[] =>
  namedArguments(command?.args).filter(isOperand);

/** The command as the help shows it, such as `put <key> [value] [more..]`. */
export function usageOf(command: CliCommand): string {
  const operandTexts = operandsOf(command).map(({ name, kind, isRequired }) => {
    const text = kind === 'operands' ? `${name}..` : name;
    return isRequired ? `<${text}>` : `[${text}]`;
  });
  return [command.name, ...operandTexts].join(' ');
}

/** Shortens a description for the list of commands: keeps the text before the first colon, semicolon or parenthesis. */
export const shortDescription = (description: string): string => description.split(/: |; | \(/, 1)[0] as string;
