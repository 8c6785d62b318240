/** The only file that imports yargs. */
import yargs, { type Argv } from 'yargs';
import { tryParseSwitch } from '../../../base/text/index.js';
import type { NamedArgument } from './arguments.js';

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
    return withoutHelpCache(yargs(argv));
  } finally {
    if (SHELL === undefined) delete process.env.SHELL;
    else process.env.SHELL = SHELL;
  }
}

/** Keys and values are never parsed as numbers. If an option is repeated, the last value wins. */
export const parserConfiguration = {
  'parse-numbers': false,
  'parse-positional-numbers': false,
  'duplicate-arguments-array': false,
  'dot-notation': false,
};

/** The methods with which yargs exposes the declared options. Its type definitions omit them. */
type YargsOptionAccessors = {
  getOptions(): {
    readonly key: Readonly<Record<string, unknown>>;
    readonly boolean: readonly string[];
    readonly alias: Readonly<Record<string, readonly string[]>>;
    readonly choices: Readonly<Record<string, unknown>>;
  };
  getGroups(): Readonly<Record<string, readonly string[]>>;
};

const builtInOptions = ['help', 'version'];

export const inKebabCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

export const envVariableOf = (option: string): string => `KVCTL_${option.replaceAll('-', '_').toUpperCase()}`;

/** Returns the names and aliases of the running command's boolean options. */
export function switchesOf(parser: Argv): readonly string[] {
  const { boolean, alias } = (parser as unknown as YargsOptionAccessors).getOptions();
  return boolean.flatMap((name) => [name, ...(alias[name] ?? [])]);
}

export const positionalsOf = (parser: Argv): readonly string[] =>
  (parser as unknown as YargsOptionAccessors).getGroups()['Positionals:'] ?? [];

export const longOptionsOf = (parser: Argv): readonly string[] =>
  Object.keys((parser as unknown as YargsOptionAccessors).getOptions().key).filter(
    (name) => name.length > 1 && !positionalsOf(parser).includes(name),
  );

/** Returns the first option in `maskedArgv` that the running command does not declare, as typed but without `=VALUE`. */
export function undeclaredOption(parser: Argv, maskedArgv: readonly string[]): string | undefined {
  const { key, alias } = (parser as unknown as YargsOptionAccessors).getOptions();
  const names = [...Object.keys(key), ...Object.values(alias).flat()];
  const normalize = (name: string): string => name.replaceAll('-', '').toLowerCase();
  const declaredNames = names.flatMap((name) => [name, `no${name}`]).map(normalize);
  const isUndeclared = (word: string): boolean => {
    const longName = /^--([^=]+)/.exec(word)?.[1];
    if (longName !== undefined) return !declaredNames.includes(normalize(longName));
    // Short options can be combined, and only the last one can have a value.
    const letters = [...(/^-([A-Za-z]+)/.exec(word)?.[1] ?? '')];
    const allowedNamesAt = (index: number): readonly string[] =>
      index < letters.length - 1 ? switchesOf(parser) : names;
    return letters.some((letter, index) => !allowedNamesAt(index).includes(letter));
  };
  return maskedArgv.find(isUndeclared)?.split('=', 1)[0];
}

/**
 * Takes option defaults from environment variables, such as `key-encoding` from KVCTL_KEY_ENCODING. Only the running
 * command's options are read. yargs' own `env` treats every variable with the prefix as an option, and so would reject
 * variables meant for other commands.
 */
export function applyEnvironmentDefaults(
  parser: Argv,
  env: Readonly<Record<string, string | undefined>>,
  commandLineOnly: readonly string[] = [],
): Argv {
  const { key, boolean } = (parser as unknown as YargsOptionAccessors).getOptions();
  const excludedOptions = [...builtInOptions, ...commandLineOnly, ...positionalsOf(parser)];
  for (const name of Object.keys(key)) {
    const value = env[envVariableOf(name)];
    if (value === undefined || value === '' || excludedOptions.includes(name)) continue;
    parser.default(name, boolean.includes(name) ? (tryParseSwitch(value) ?? value) : value);
  }
  return parser;
}

/** Returns the name of the option that `word` spells, if that option takes a value and has no fixed choices. */
export function freeTextOptionName(parser: Argv, word: string): string | undefined {
  const { key, boolean, alias, choices } = (parser as unknown as YargsOptionAccessors).getOptions();
  const typedName = /^--?([^=]+)$/.exec(word)?.[1];
  if (typedName === undefined) return undefined;
  const name = Object.keys(key).find((candidate) => candidate === typedName || alias[candidate]?.includes(typedName));
  return name === undefined || boolean.includes(name) || Object.hasOwn(choices, name) ? undefined : name;
}

/** `isInherited` tells whether the subcommands take the option too. */
export function declareArgument(parser: Argv, argument: NamedArgument, isInherited: boolean): Argv {
  const { name, kind, describe, alias, choices, defaultDescription } = argument;
  if (kind === 'operand') return parser.positional(name, { type: 'string', describe });
  if (kind === 'operands') {
    // yargs passes each operand as a repetition of an option, and would keep only the last one.
    parser.parserConfiguration({ ...parserConfiguration, 'duplicate-arguments-array': true });
    return parser.positional(name, { type: 'string', describe, default: argument.default });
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
