/**
 * The only file that imports yargs, which parses a line, lays out the help and completes words. kvctl itself hands the
 * operands to a command, because yargs would parse them again as options and drop those after `--`.
 */
import yargs, { type Argv } from 'yargs';
import type { Io } from '../../terminal/index.js';
import { defaultOf, isOperand, type NamedArgument, namedArguments, needsValue } from './arguments.js';
import { type CliCommand, shortDescription, usageOf } from './command.js';
import { commonOptions, globalOptions } from './global-options.js';

export const shells = ['bash', 'zsh', 'fish'] as const;

export type Shell = (typeof shells)[number];

/** The command that prints the completion script. */
export const completionCommand = 'completion';

/** All values of each option on the line, by its name. */
export type GivenOptions = Readonly<Record<string, readonly (string | boolean)[]>>;

/** Keys and values stay text. yargs' errors are ignored, because `usage-errors.ts` names each mistake as it was typed. */
const createYargs = (words: readonly string[], configuration = {}): Argv =>
  yargs(words)
    .parserConfiguration({
      'parse-numbers': false,
      'parse-positional-numbers': false,
      'dot-notation': false,
      ...configuration,
    })
    .locale('en')
    .fail(() => {});

const syntaxOf = (argument: NamedArgument) =>
  ({
    type: argument.kind === 'flag' ? 'boolean' : 'string',
    alias: argument.alias,
    requiresArg: needsValue(argument),
  }) as const;

/** `otherWords` are the operands and the unknown options, in their order. So text such as `- milk` is an operand. */
export function parseWords(
  declared: readonly NamedArgument[],
  words: readonly string[],
): { readonly given: GivenOptions; readonly otherWords: readonly string[] } {
  const parsed = createYargs(words, { 'unknown-options-as-args': true })
    .help(false)
    .version(false)
    .options(Object.fromEntries(declared.map((argument) => [argument.name, syntaxOf(argument)])))
    .parseSync();
  const given = Object.fromEntries(
    declared.map(({ name }) => [name, [(parsed[name] ?? []) as string | boolean].flat()]),
  );
  return { given, otherWords: parsed._ as string[] };
}

function describeArgument(parser: Argv, argument: NamedArgument, env: Io['env'], isInherited: boolean): Argv {
  const { name, kind, describe, choices, defaultDescription, isRequired } = argument;
  // Without `default`, the help would show an empty list as the default.
  if (isOperand(argument))
    return parser.positional(name, { type: 'string', describe, ...(kind === 'operands' && { default: undefined }) });
  const defaultValue = defaultOf(argument, env);
  return parser.option(name, {
    ...syntaxOf(argument),
    ...(kind === 'choice' && { type: undefined, choices }),
    ...(defaultValue !== undefined && { default: defaultValue }),
    describe,
    defaultDescription,
    demandOption: isRequired,
    global: isInherited,
  });
}

export type CommandList = {
  /** The command that the line names, or all commands. */
  readonly commands: readonly CliCommand[];
  /** The command and subcommand that the line names. Only these are described in full. */
  readonly path: readonly CliCommand[];
  readonly env: Io['env'];
};

/** Tells yargs about the commands, which it then can describe and complete. */
function withCommands(
  words: readonly string[],
  { commands, path, env }: CommandList,
  hiddenNames: readonly string[],
): Argv {
  const enter = (parser: Argv, { args, subcommands }: CliCommand): void => {
    for (const argument of namedArguments(args)) {
      if (!commonOptions.some(({ name }) => name === argument.name))
        describeArgument(parser, argument, env, subcommands === undefined);
    }
    for (const name of hiddenNames) parser.hide(name);
    subcommands?.reduce(addCommand, parser);
  };
  const addCommand = (parser: Argv, command: CliCommand): Argv =>
    parser.command(
      [usageOf(command), ...(command.aliases ?? [])],
      path.includes(command) ? command.describe : shortDescription(command.describe),
      (subParser) => enter(subParser, command),
    );
  const root = namedArguments(globalOptions).reduce(
    (parser, option) => describeArgument(parser, option, {}, true),
    createYargs(words).scriptName('kvctl'),
  );
  return commands
    .reduce(addCommand, root)
    .completion(completionCommand, 'Print a completion script for bash, zsh or fish')
    .version('')
    .help()
    .alias('help', 'h');
}

/** Returns the help of the last command of `path`, or the list of all commands. A command's help lacks the global options. */
export function layOutHelp(list: CommandList, width: number, title: string, epilogue: string): Promise<string> {
  const namesOf = (named: readonly { readonly name: string }[]): string[] => named.map(({ name }) => name);
  return (
    withCommands(namesOf(list.path), list, namesOf(commonOptions))
      // Every value is parsed as a string, but to the user it is a number, a duration or a name.
      .updateStrings({ string: 'value', boolean: 'flag' })
      .usage(title)
      .epilogue(epilogue)
      .wrap(width)
      .getHelp()
  );
}

function outputOf(parser: Argv, words: readonly string[]): string {
  let output = '';
  parser.parseSync(words, {}, (_error, _args, printed) => {
    output = printed;
  });
  return output;
}

/** `argv` is the line with which the completion script has called kvctl. */
export const completeByYargs = (argv: readonly string[], list: CommandList): string =>
  outputOf(withCommands(argv, list, []), argv);

/** yargs reads SHELL during construction to choose the script, so SHELL is overridden meanwhile. */
export function completionScriptByYargs(shell: Shell | undefined): string {
  const { SHELL } = process.env;
  if (shell !== undefined) process.env.SHELL = shell;
  try {
    return outputOf(createYargs([]).scriptName('kvctl').completion(completionCommand), [completionCommand]);
  } finally {
    if (SHELL === undefined) delete process.env.SHELL;
    else process.env.SHELL = SHELL;
  }
}
