/** Tells yargs about the declared commands and arguments. The only file that imports yargs. */
import yargs, { type Argv } from 'yargs';
import { tryParseSwitch } from '../../../base/text/index.js';
import type { Io } from '../../terminal/index.js';
import { envVariableOf, isOperand, type NamedArgument, namedArguments } from './arguments.js';
import { argumentsOf, type CliCommand } from './command.js';
import { commonOptions } from './global-options.js';

export type { Argv } from 'yargs';

export const shells = ['bash', 'zsh', 'fish'] as const;

export type Shell = (typeof shells)[number];

type YargsInternals = { getInternalMethods(): { getUsageInstance(): { cacheHelpMessage(): void } } };

/**
 * yargs lays out a command's help whenever it runs the command, in case the command fails later. kvctl shows no help on a failure, and
 * the layout takes longer than most commands.
 */
function withoutHelpCache(parser: Argv): Argv {
  (parser as unknown as YargsInternals).getInternalMethods().getUsageInstance().cacheHelpMessage = () => {};
  return parser;
}

/**
 * Creates the parser. yargs reads SHELL during construction to choose the completion script and format, so SHELL is
 * overridden meanwhile.
 */
export function createYargs(argv: readonly string[], shell: Shell | undefined): Argv {
  const { SHELL } = process.env;
  if (shell !== undefined) process.env.SHELL = shell;
  try {
    return withoutHelpCache(yargs(argv)).parserConfiguration(parserConfiguration);
  } finally {
    if (SHELL === undefined) delete process.env.SHELL;
    else process.env.SHELL = SHELL;
  }
}

/** Keys and values are never parsed as numbers. If an option is repeated, the last value wins. */
const parserConfiguration = {
  'parse-numbers': false,
  'parse-positional-numbers': false,
  'duplicate-arguments-array': false,
  'dot-notation': false,
};

/** `isInherited` tells whether the subcommands take the option too. */
export function declareArgument(parser: Argv, argument: NamedArgument, isInherited: boolean): Argv {
  const { name, kind, describe, alias, choices, defaultDescription } = argument;
  if (kind === 'operand') return parser.positional(name, { type: 'string', describe });
  if (kind === 'operands') {
    // yargs passes each operand as a repetition of an option, and would keep only the last one.
    parser.parserConfiguration({ ...parserConfiguration, 'duplicate-arguments-array': true });
    // Without `default`, the help would show an empty list as the default.
    return parser.positional(name, { type: 'string', describe, default: undefined });
  }
  return parser.option(name, {
    ...(kind === 'choice' ? { choices } : { type: kind === 'flag' ? 'boolean' : 'string' }),
    ...(argument.default !== undefined && { default: argument.default }),
    describe,
    alias,
    defaultDescription,
    demandOption: argument.isRequired,
    requiresArg: argument.requiresValue,
    global: isInherited,
  });
}

/** Declares a command's own arguments. */
export function declareCommand(parser: Argv, { args, conflicts, subcommands }: CliCommand): Argv {
  const declared = namedArguments(args).filter(({ name }) => !commonOptions.some((common) => common.name === name));
  for (const argument of declared) declareArgument(parser, argument, subcommands === undefined);
  const [first, second] = (conflicts ?? []).map((conflicting) => declared.find(({ key }) => key === conflicting)?.name);
  if (first !== undefined && second !== undefined) parser.conflicts(first, second);
  return parser;
}

/**
 * Takes option defaults from environment variables, such as `key-encoding` from KVCTL_KEY_ENCODING. Only the running
 * command's options are read. yargs' own `env` treats every variable with the prefix as an option, and so would reject
 * variables meant for other commands.
 */
export function applyEnvironmentDefaults(parser: Argv, command: CliCommand, env: Io['env']): Argv {
  for (const argument of argumentsOf(command)) {
    const { kind, name, ignoresEnvironment } = argument;
    const text = env[envVariableOf(name)];
    if (!text || ignoresEnvironment || isOperand(argument)) continue;
    parser.default(name, kind === 'flag' ? (tryParseSwitch(text) ?? text) : text);
  }
  return parser;
}
