/**
 * Runs kvctl from arguments to exit code. All I/O is injected, so tests need no child process. A command never runs
 * with invalid arguments.
 */
import { exitCodes, type Io, withGuardedTerminals } from '../terminal/index.js';
import { helpGroups, isCommand, loadCommands } from './catalogue.js';
import { briefly, type Command, type Group, nameOf } from './frame/command.js';
import { commandWord } from './frame/command-words.js';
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
import { hintFor, inOwnTerms, missingCommandMessage } from './frame/habits.js';
import { withBriefGlobalOptions, withGroupedCommands } from './frame/help.js';
import { hideOperands, placeOfCommand, restoreIn, restoreOperand, restoreOperands } from './frame/operands.js';
import { refuseUnclearVariables, withSpelledSwitches } from './frame/switches.js';
import { overriddenSelectors, refuseLostValues, typedOptions } from './frame/typed-options.js';
import { refuseUnknown } from './frame/unknown-command.js';
import {
  type Argv,
  optionWithText,
  parserRules,
  type Shell,
  takeFromEnvironment,
  undeclaredOption,
  yargsFor,
} from './frame/yargs.js';

type Line = {
  readonly argv: readonly string[];
  /** The index of the command name in `argv`. */
  readonly place: number;
  /** The command that the line names, or all commands if it names none. */
  readonly commands: readonly (Command | Group)[];
  /** True if the shell is requesting completions for the line. */
  readonly isCompleting: boolean;
  /** The shell named in `kvctl completion SHELL`. */
  readonly shell: Shell | undefined;
  /** `visible` is what yargs parses. `operands` are the words hidden from it behind placeholders. */
  readonly visible: readonly string[];
  readonly operands: readonly string[];
};

/**
 * Returns whether the line names a command without subcommands, so that the remaining words are keys, values or names.
 */
const takesText = ([first, ...others]: readonly (Command | Group)[]): boolean =>
  first !== undefined && others.length === 0 && !('commands' in first) && first.below === undefined;

async function readLine(given: readonly string[]): Promise<Line> {
  const { argv: typed, shell } = withoutShell(given);
  const isCompleting = typed[0] === completionOption;
  const argv = isCompleting ? typed : inOwnTerms(typed, isCommand);
  const place = placeOfCommand(argv);
  // A word that is being completed may still become the name of another command, so load all commands.
  const commands = await loadCommands(isCompleting && place === argv.length - 1 ? undefined : argv[place]);
  const { visible, operands } = isCompleting
    ? { visible: argv, operands: [] }
    : hideOperands(argv, takesText(commands) ? place + 2 : argv.length);
  return { argv, place, commands, isCompleting, shell, visible, operands };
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
    const needed = `${group.name} needs a command: ${group.commands.map(nameOf).join(', ')}`;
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
  const { argv, place, commands, isCompleting, shell, visible, operands } = line;
  let wantedNames: WantedNames | undefined;
  let exitCode: number = exitCodes.ok;
  let wantsJson = false;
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
    const typedNames = typed.map(({ name }) => name);
    const context = new Context(io, { ...(args as unknown as GlobalArguments), typedNames }, dependencies);
    for (const name of overriddenSelectors(typed))
      context.warn(`--${name} is given more than once: only the last value is used`);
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
    .demandCommand(1, missingCommandMessage)
    .strict()
    .middleware(({ _: words }) => {
      const typed = words.map((word) => String(restoreOperand(word, operands)));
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
      const lacksOperand = message?.startsWith('Not enough');
      // yargs takes the word after an unknown option as its value, and then reports a missing argument instead.
      const unknown = lacksOperand ? undeclaredOption(parser, visible) : undefined;
      if (!message) throw error;
      const problem = unknown === undefined ? message : `Unknown argument: ${unknown}`;
      const advice = lacksOperand && unknown === undefined ? ['--help behind the command shows what it takes'] : [];
      const hint = hintFor(problem, visible);
      if (error && hint === undefined && unknown === undefined) throw error;
      throw new UsageError([restoreIn(problem, operands), ...advice, ...(hint === undefined ? [] : [hint])].join('; '));
    });
  try {
    await parser.parseAsync([...visible], {}, (_error, _args, output) => {
      if (!output) return;
      const text = output.startsWith(title) ? withGroupedCommands(output, helpGroups) : output;
      io.out.write(`${argv[place] === completionWord ? scriptFor(text) : text}\n`);
    });
    if (wantedNames !== undefined) await writeNames(wantedNames, io, dependencies);
  } catch (error) {
    return reportFailure(error, io, wantsJson);
  }
  return exitCode;
}
