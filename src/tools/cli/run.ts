/**
 * Runs kvctl from arguments to exit code. All I/O is injected, so tests need no child process. A command never runs
 * with invalid arguments.
 */
import { exitCodes, type Io, withGuardedTerminals } from '../terminal/index.js';
import { helpGroups, isCommand, loadCommands } from './catalogue.js';
import { isOperand, type NamedArgument, namedArguments, type ParsedWords, readArguments } from './frame/arguments.js';
import { argumentsOf, type CliCommand, shortDescription, usageOf } from './frame/command.js';
import { type CommandCatalogue, type LocatedCommand, locateCommand, withNamesFirst } from './frame/command-line.js';
import {
  adaptCompletionScript,
  type CompletionNameRequest,
  completionCommand,
  completionOption,
  completionsFor,
  extractShellName,
  printCompletionNames,
} from './frame/completion.js';
import { type CliDependencies, Context } from './frame/context.js';
import {
  findExplicitOptions,
  overriddenSelectorDoubts,
  refuseDroppedOptionValues,
  refuseEmptySelectors,
  refuseSentenceAsOption,
} from './frame/explicit-options.js';
import { reportFailure, UsageError } from './frame/failure.js';
import { foreignOptionDoubts, translateForeignSyntax } from './frame/foreign-syntax.js';
import { globalOptions } from './frame/global-options.js';
import { firstScreen, fullHelpWords, withExamples, withGroupedCommands, withoutGlobalOptions } from './frame/help.js';
import { checkHelpRequest } from './frame/help-requests.js';
import { maskOperands, restoreOperand, restoreOperands, restoreOperandsInMessage } from './frame/operands.js';
import { withSimilarBucket } from './frame/similar-bucket.js';
import { checkSwitches, swallowedArgumentDoubts } from './frame/switches.js';
import { refuseUnknownCommand } from './frame/unknown-command.js';
import { usageErrorMessage } from './frame/usage-errors.js';
import {
  type Argv,
  applyEnvironmentDefaults,
  createYargs,
  declareArgument,
  declareCommand,
  type Shell,
} from './frame/yargs.js';

type ParsedCommandLine = {
  readonly argv: readonly string[];
  /** The index of the command name in `argv`. */
  readonly commandIndex: number;
  /** The command that the line names, or all commands if it names none. */
  readonly commands: readonly CliCommand[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CliCommand[];
  /** The arguments that the last of them takes, including the global options. */
  readonly declared: readonly NamedArgument[];
  /** True if that command's arguments are keys, values or other data. */
  readonly takesData: boolean;
  /** True if the shell is requesting completions for the line. */
  readonly isCompleting: boolean;
  /** True if the line asks for the list of all commands. */
  readonly wantsFullHelp: boolean;
  /** The shell named in `kvctl completion SHELL`. */
  readonly shell: Shell | undefined;
  /** `maskedArgv` is what yargs parses. `operands` are the words hidden from it behind placeholders. */
  readonly maskedArgv: readonly string[];
  readonly operands: readonly string[];
};

async function translated(
  argv: readonly string[],
  catalogue: CommandCatalogue,
): Promise<LocatedCommand & { readonly argv: readonly string[] }> {
  const located = await locateCommand(argv, catalogue);
  const translation = argv[0] === completionOption ? undefined : translateForeignSyntax(argv, located);
  return translation === undefined ? { ...located, argv } : translated(translation, catalogue);
}

async function parseCommandLine(rawArgv: readonly string[], catalogue: CommandCatalogue): Promise<ParsedCommandLine> {
  const { argv: typedArgv, shell } = extractShellName(rawArgv);
  const isCompleting = typedArgv[0] === completionOption;
  const { commandIndex: typedIndex } = await locateCommand(typedArgv, catalogue);
  const wantsFullHelp = typedArgv.slice(typedIndex).join(' ') === fullHelpWords;
  const located = await translated(wantsFullHelp ? ['--help'] : typedArgv, catalogue);
  const { argv, commandIndex, path, nameIndexes } = located;
  // A word that is being completed may still become the name of another command, so load all commands.
  const needsAllCommands = path.length === 0 || (isCompleting && commandIndex === argv.length - 1);
  const commands = needsAllCommands ? await catalogue.loadCommands(undefined) : path.slice(0, 1);
  const end = (nameIndexes.at(-1) ?? -1) + 1;
  const declared = argumentsOf(path.at(-1));
  const takesData = path[0]?.takesData === true && declared.some(isOperand);
  const firstOperandIndex = path[0]?.onlyReads === true ? end : end + 1;
  const { visible: maskedArgv, operands } = isCompleting
    ? { visible: argv, operands: [] }
    : maskOperands(withNamesFirst(argv, located), declared, takesData ? firstOperandIndex : argv.length);
  return {
    argv,
    commandIndex,
    commands,
    path,
    declared,
    takesData,
    isCompleting,
    wantsFullHelp,
    shell,
    maskedArgv,
    operands,
  };
}

type CommandHandler = (command: CliCommand, masked: ParsedWords) => Promise<void>;

/** Registers the commands and their options with yargs. */
function withCommands(
  parser: Argv,
  { commands, path, isCompleting }: ParsedCommandLine,
  env: Io['env'],
  handle: CommandHandler,
): Argv {
  // yargs completes no hidden option.
  const withBriefHelp = (subParser: Argv): Argv => (isCompleting ? subParser : withoutGlobalOptions(subParser));
  const enter = (subParser: Argv, command: CliCommand): Argv => {
    const { name, subcommands = [], run: handler } = command;
    subcommands.reduce(addCommand, withBriefHelp(declareCommand(subParser, command)));
    if (handler !== undefined) return applyEnvironmentDefaults(subParser, command, env);
    const subcommandNames = subcommands.map((subcommand) => subcommand.name).join(', ');
    return subParser.demandCommand(1, `${name} requires a command: ${subcommandNames}`);
  };
  const addCommand = (parentParser: Argv, command: CliCommand): Argv => {
    return parentParser.command({
      command: usageOf(command),
      aliases: command.aliases,
      describe: path.includes(command) ? command.describe : shortDescription(command.describe),
      builder: (subParser) => enter(subParser, command),
      handler: (masked) => handle(command, masked),
    });
  };
  return commands.reduce(addCommand, parser);
}

/**
 * Registers shell completion, with yargs' own as the fallback. `requestNames` is called when names must be fetched from the
 * cluster.
 */
const withCompletion = (
  parser: Argv,
  { argv, commands, declared }: ParsedCommandLine,
  requestNames: (names: CompletionNameRequest) => void,
): Argv =>
  parser.completion(
    completionCommand,
    'Print a completion script for bash, zsh or fish',
    (_current: string, parsed: ParsedWords, completeByYargs: () => void, done: (candidates: string[]) => void) => {
      const operands = (parsed._ as readonly unknown[]).slice(1).map(String);
      const completions = completionsFor({ words: argv.slice(2), operands, declared }, commands);
      if (completions === undefined) return completeByYargs();
      if (typeof completions === 'string')
        requestNames({ kind: completions, args: readArguments(globalOptions, parsed, []) });
      return done(typeof completions === 'string' ? [] : [...completions]);
    },
  );

const maxHelpWidth = 100;

/** How the help begins that lists all commands. */
const helpTitle = 'kvctl -';

const exitCodesText =
  'Options can also be set as environment variables: KVCTL_<OPTION>.\n' +
  'Exit codes: 0 success, 1 error, 2 usage error, 3 not found, 4 conflict, 5 no leader or quorum, ' +
  '6 timeout (outcome unknown), 7 permission denied, 8 partial export, backup or check.';

const createParser = ({ maskedArgv, shell }: ParsedCommandLine): Argv =>
  namedArguments(globalOptions)
    .reduce((parser, option) => declareArgument(parser, option, true), createYargs(maskedArgv, shell))
    // kvctl's own texts are in English, so yargs must not translate its part of the help.
    .locale('en')
    // Every value is parsed as a string, but to the user it is a number, a duration or a name.
    .updateStrings({ string: 'value', boolean: 'flag' })
    .scriptName('kvctl')
    .usage(`${helpTitle} the command-line client for Ringraft\n\nUsage: $0 <command> [options]`);

/** Completes what yargs has printed, if that is a help and not the version. */
function finishHelp(output: string, { commands, path, wantsFullHelp }: ParsedCommandLine, width: number): string {
  if (output.startsWith(helpTitle))
    return wantsFullHelp ? withGroupedCommands(output, helpGroups) : firstScreen(commands, helpGroups);
  const command = path.at(-1);
  return command !== undefined && output.startsWith('kvctl') ? withExamples(output, command, width) : output;
}

/**
 * Refuses what yargs has accepted but misread, and a line that the user may have meant differently. Returns the names of
 * the options that the user typed.
 */
function checkArguments(
  { argv, commandIndex, maskedArgv, declared, takesData }: ParsedCommandLine,
  parsed: ParsedWords,
  masked: ParsedWords,
): readonly string[] {
  checkSwitches(declared, maskedArgv, parsed);
  const explicit = findExplicitOptions(declared, maskedArgv);
  refuseDroppedOptionValues(explicit, masked);
  refuseEmptySelectors(declared, explicit, parsed);
  if (takesData) refuseSentenceAsOption(declared, maskedArgv, parsed);
  const [program] = declared.filter(({ gives }) => gives === 'program').flatMap(({ name }) => parsed[name] as string[]);
  const [doubt] = [
    ...overriddenSelectorDoubts(declared, explicit),
    ...foreignOptionDoubts(argv, commandIndex, program),
    ...(takesData ? swallowedArgumentDoubts(declared, maskedArgv) : []),
  ];
  if (doubt !== undefined) throw new UsageError(`nothing was done: ${doubt}`);
  return explicit.map(({ argument }) => argument.name);
}

/** Runs one command line and resolves with the exit code. It never throws for a user error. */
export async function run(
  rawArgv: readonly string[],
  streams: Io,
  dependencies: CliDependencies,
  catalogue: CommandCatalogue = { isCommand, loadCommands },
): Promise<number> {
  const io = withGuardedTerminals(streams);
  const line = await parseCommandLine(rawArgv, catalogue);
  const { argv, commandIndex, commands, path, declared, isCompleting, maskedArgv, operands } = line;
  let nameRequest: CompletionNameRequest | undefined;
  let exitCode: number = exitCodes.ok;
  let wantsJson = false;
  const unmask = (rawWords: readonly unknown[]): string[] =>
    rawWords.map((word) => String(restoreOperand(word, operands)));
  const handle: CommandHandler = async (command, masked) => {
    if (isCompleting) return;
    // If the line names no command or could name two, yargs may still guess one.
    if (command !== path.at(-1))
      throw new UsageError('cannot tell which word is the command. Put the command before its options and arguments');
    const parsed = restoreOperands(declared, masked, operands);
    wantsJson = parsed.output === 'json';
    const typedNames = checkArguments(line, parsed, masked);
    const typedOptions = Object.fromEntries(typedNames.map((name) => [name, parsed[name]]));
    const invokedAs = String([masked._].flat().at(-1));
    const globalArgs = readArguments(globalOptions, parsed, typedNames);
    const context = new Context(
      io,
      { ...globalArgs, invokedAs, typedOptions, literalOperands: operands },
      dependencies,
    );
    try {
      exitCode = (await command.run?.(context, readArguments(command.args ?? {}, parsed, typedNames))) ?? exitCodes.ok;
    } catch (error) {
      throw await withSimilarBucket(command.explainFailure?.(error, context) ?? error, context);
    } finally {
      await context.close();
    }
  };
  const requestNames = (names: CompletionNameRequest): void => {
    nameRequest = names;
  };
  // A terminal of unknown size has 0 columns, and wraps the lines itself.
  const helpWidth = Math.min(maxHelpWidth, io.out.columns ?? maxHelpWidth);
  const parser = withCompletion(withCommands(createParser(line), line, io.env, handle), line, requestNames)
    .demandCommand(1, `a command is required\n${firstScreen(commands, helpGroups)}`)
    .strict()
    .middleware(({ _: rawWords }) => {
      const typedWords = unmask(rawWords);
      if (!isCompleting && typedWords[0] !== completionCommand) refuseUnknownCommand(typedWords, commands);
    }, true)
    .version(dependencies.version)
    .help()
    .alias('help', 'h')
    .wrap(helpWidth)
    .epilogue(exitCodesText)
    .exitProcess(false)
    .showHelpOnFail(false)
    .fail((message, error) => {
      if (!message) throw error;
      throw new UsageError(
        restoreOperandsInMessage(usageErrorMessage(message, { declared, maskedArgv, path }), operands),
      );
    });
  try {
    let output = '';
    const parsed = await parser.parseAsync([...maskedArgv], {}, (_error, _args, printed) => {
      output = printed;
    });
    if (output) {
      const isScript = argv[commandIndex] === completionCommand;
      const ambiguityMessage = isCompleting || isScript ? undefined : checkHelpRequest(line, unmask(parsed._));
      const text = isCompleting ? output : finishHelp(output, line, helpWidth);
      io.out.write(`${isScript ? adaptCompletionScript(text) : text}\n`);
      if (ambiguityMessage !== undefined) throw new UsageError(ambiguityMessage);
    }
    if (nameRequest !== undefined) await printCompletionNames(nameRequest, io, dependencies);
  } catch (error) {
    return reportFailure(error, io, wantsJson);
  }
  return exitCode;
}
