/**
 * Runs kvctl from arguments to exit code. All I/O is injected, so tests need no child process. A command never runs
 * with invalid arguments.
 */
import { exitCodes, type Io, withGuardedTerminals } from '../terminal/index.js';
import { helpGroups, isCommand, isDataCommand, isReadCommand, loadCommands } from './catalogue.js';
import { briefly, type Command, type Group, nameOf, texts } from './frame/command.js';
import { placeOfCommand } from './frame/command-place.js';
import { type CommandWord, commandWord, follow } from './frame/command-words.js';
import {
  type CompletedArguments,
  completionOption,
  completionWord,
  offerAt,
  scriptFor,
  type WantedNames,
  withoutShell,
  writeNames,
} from './frame/completion.js';
import { Context, type Dependencies, type GlobalArguments } from './frame/context.js';
import { reportFailure, UsageError } from './frame/failure.js';
import { globalOptions } from './frame/global-options.js';
import { inOwnTerms, misreadings } from './frame/habits.js';
import { withBriefGlobalOptions, withGroupedCommands } from './frame/help.js';
import { doubtAboutHelp } from './frame/help-requests.js';
import { hideOperands, restoreIn, restoreOperand, restoreOperands } from './frame/operands.js';
import { refuseUnclearVariables, swallowedWords, withSpelledSwitches } from './frame/switches.js';
import { overriddenSelectors, refuseLostValues, refuseSentenceAsOption, typedOptions } from './frame/typed-options.js';
import { refuseUnknown } from './frame/unknown-command.js';
import { usageError } from './frame/usage-errors.js';
import { type Argv, optionWithText, parserRules, type Shell, takeFromEnvironment, yargsFor } from './frame/yargs.js';

type Line = {
  readonly argv: readonly string[];
  /** The index of the command name in `argv`. */
  readonly place: number;
  /** The command that the line names, or all commands if it names none. */
  readonly commands: readonly (Command | Group)[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CommandWord[];
  /** True if that command's arguments are keys, values or other data. */
  readonly takesData: boolean;
  /** True if the shell is requesting completions for the line. */
  readonly isCompleting: boolean;
  /** The shell named in `kvctl completion SHELL`. */
  readonly shell: Shell | undefined;
  /** `visible` is what yargs parses. `operands` are the words hidden from it behind placeholders. */
  readonly visible: readonly string[];
  readonly operands: readonly string[];
};

/** Finds the commands that the line names from `place` on, and the index after the last. Options may stand between them. */
function pathAt(
  argv: readonly string[],
  place: number,
  commands: readonly (Command | Group)[],
): { readonly path: readonly CommandWord[]; readonly end: number } {
  const places = [place, place + 1 + placeOfCommand(argv.slice(place + 1))];
  const { path } = follow(
    places.flatMap((at) => argv[at] ?? []),
    commands,
  );
  return { path, end: (places[path.length - 1] ?? argv.length) + 1 };
}

async function readLine(given: readonly string[]): Promise<Line> {
  const { argv: typed, shell } = withoutShell(given);
  const isCompleting = typed[0] === completionOption;
  const argv = isCompleting ? typed : inOwnTerms(typed, isCommand);
  const place = placeOfCommand(argv);
  // A word that is being completed may still become the name of another command, so load all commands.
  const commands = await loadCommands(isCompleting && place === argv.length - 1 ? undefined : argv[place]);
  const { path, end } = pathAt(argv, place, commands);
  const name = path[0]?.names[0] ?? '';
  const takesData = isDataCommand(name) && path.at(-1)?.usage !== '';
  // `del help` may ask for help, so only a command that changes nothing reads it as a key.
  const textFrom = isReadCommand(name) ? end : end + 1;
  const { visible, operands } = isCompleting
    ? { visible: argv, operands: [] }
    : hideOperands(argv, takesData ? textFrom : argv.length);
  return { argv, place, commands, path, takesData, isCompleting, shell, visible, operands };
}

type Execute = (command: Command) => (raw: Record<string, unknown>) => Promise<void>;

/** Registers the commands and their options with yargs. */
function withCommands(
  parser: Argv,
  { argv, place, commands, isCompleting }: Line,
  env: Io['env'],
  execute: Execute,
): Argv {
  const typed = argv.slice(place, place + 2);
  const described = (loaded: Command | Group): string =>
    commandWord(loaded).names.some((name) => typed.includes(name)) ? loaded.describe : briefly(loaded.describe);
  // yargs completes no hidden option.
  const withHelp = (inner: Argv): Argv => (isCompleting ? inner : withBriefGlobalOptions(inner));
  const add = (outer: Argv, command: Command): Argv =>
    outer.command({
      command: command.command as string,
      describe: described(command),
      builder: (inner: Argv) =>
        takeFromEnvironment(
          (command.below ?? []).reduce(add, withHelp(command.builder?.(inner) ?? inner)),
          env,
          command.typedOnly,
        ),
      handler: execute(command),
    });
  const addGroup = (outer: Argv, group: Group): Argv => {
    const needed = `${group.name} requires a command: ${group.commands.map(nameOf).join(', ')}`;
    const builder = (inner: Argv): Argv => group.commands.reduce(add, withHelp(inner)).demandCommand(1, needed);
    return outer.command(group.name, described(group), builder);
  };
  return commands.reduce((all, loaded) => ('commands' in loaded ? addGroup(all, loaded) : add(all, loaded)), parser);
}

/**
 * Registers shell completion, with yargs' own as the fallback. `ask` is called when names must be fetched from the
 * cluster.
 */
const withCompletion = (parser: Argv, { argv, commands }: Line, ask: (names: WantedNames) => void): Argv =>
  parser.completion(
    completionWord,
    'Print a completion script for bash, zsh or fish',
    (_current: string, args: CompletedArguments, byYargs: () => void, done: (found: string[]) => void) => {
      const typed = {
        words: argv.slice(2),
        places: args._.slice(1).map(String),
        optionWithText: (word: string) => optionWithText(parser, word),
      };
      const offer = offerAt(typed, commands);
      if (offer === undefined) return byYargs();
      if (typeof offer === 'string') ask({ kind: offer, args });
      return done(typeof offer === 'string' ? [] : [...offer]);
    },
  );

/** How the help begins that lists all commands. */
const title = 'kvctl -';

const exitCodesText =
  'Options can also be set as environment variables: KVCTL_<OPTION>.\n' +
  'Exit codes: 0 success, 1 error, 2 usage error, 3 not found, 4 conflict, 5 no leader or quorum,\n' +
  '6 timeout (outcome unknown), 7 permission denied, 8 partial export or backup.';

/** Runs one command line and resolves with the exit code. It never throws for a user error. */
export async function run(given: readonly string[], streams: Io, dependencies: Dependencies): Promise<number> {
  const io = withGuardedTerminals(streams);
  const line = await readLine(given);
  const { argv, place, commands, path, takesData, isCompleting, shell, visible, operands } = line;
  let wantedNames: WantedNames | undefined;
  let exitCode: number = exitCodes.ok;
  let wantsJson = false;
  const restored = (words: readonly unknown[]): string[] => words.map((word) => String(restoreOperand(word, operands)));
  const execute: Execute = (command) => async (raw) => {
    if (isCompleting) return;
    const args = restoreOperands(raw, operands);
    wantsJson = args.output === 'json';
    const spelled = withSpelledSwitches(parser, argv);
    if (spelled !== undefined) {
      exitCode = await run(spelled, io, dependencies);
      return;
    }
    refuseUnclearVariables(parser, args);
    const typed = typedOptions(parser, visible);
    refuseLostValues(parser, typed, raw);
    if (takesData)
      refuseSentenceAsOption(
        visible,
        path.at(-1)?.takes.includes('value') === true && (args.value ?? args.fromFile) === undefined,
      );
    const typedNames = typed.map(({ name }) => name);
    const context = new Context(io, { ...(args as unknown as GlobalArguments), typedNames }, dependencies);
    for (const name of overriddenSelectors(typed))
      context.warn(`--${name} is given more than once: only the last value is used`);
    const swallowed = takesData ? swallowedWords(parser, visible) : [];
    for (const warning of [...misreadings(argv, texts(args, 'words')[0]), ...swallowed]) context.warn(warning);
    try {
      exitCode = (await command.run(context, args)) ?? exitCodes.ok;
    } finally {
      await context.close();
    }
  };
  const empty = globalOptions(yargsFor(visible, shell))
    // kvctl's own texts are in English, so yargs must not translate its part of the help.
    .locale('en')
    .scriptName('kvctl')
    .usage(`${title} the command-line client for Ringraft\n\nUsage: $0 <command> [options]`)
    .parserConfiguration(parserRules);
  const declared = withCompletion(withCommands(empty, line, io.env, execute), line, (names) => {
    wantedNames = names;
  });
  const parser = declared
    .demandCommand(1, 'a command is required. See kvctl --help')
    .strict()
    .middleware(({ _: words }) => {
      const typed = restored(words);
      if (!isCompleting && typed[0] !== completionWord) refuseUnknown(typed, commands);
    }, true)
    .version(dependencies.version)
    .help()
    .alias('help', 'h')
    .wrap(Math.min(100, io.out.columns ?? 100))
    .epilogue(exitCodesText)
    .exitProcess(false)
    .showHelpOnFail(false)
    .fail((message, error) => {
      if (!message) throw error;
      throw new UsageError(restoreIn(usageError(message, { parser, visible, path }), operands));
    });
  try {
    let output = '';
    const parsed = await parser.parseAsync([...visible], {}, (_error, _args, printed) => {
      output = printed;
    });
    if (output) {
      const isScript = argv[place] === completionWord;
      const doubt = isCompleting || isScript ? undefined : doubtAboutHelp(line, restored(parsed._));
      const text = output.startsWith(title) ? withGroupedCommands(output, helpGroups) : output;
      io.out.write(`${isScript ? scriptFor(text) : text}\n`);
      if (doubt !== undefined) throw new UsageError(doubt);
    }
    if (wantedNames !== undefined) await writeNames(wantedNames, io, dependencies);
  } catch (error) {
    return reportFailure(error, io, wantsJson);
  }
  return exitCode;
}
