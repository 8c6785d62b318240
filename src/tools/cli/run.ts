/**
 * Runs kvctl from arguments to exit code. All I/O is injected, so tests need no child process. A command never runs
 * with invalid arguments.
 */
import { exitCodes, type Io, withGuardedTerminals } from '../terminal/index.js';
import { helpGroups, isCommand, loadCommands } from './catalogue.js';
import { namedArguments } from './frame/arguments.js';
import { type CliCommand, type CommandGroup, commandNameOf, shortDescription, stringListArg } from './frame/command.js';
import { commandIndexOf } from './frame/command-index.js';
import { type CommandNode, commandNodeOf, matchCommand } from './frame/command-tree.js';
import {
  adaptCompletionScript,
  type CompletedArguments,
  type CompletionNameRequest,
  completionCommand,
  completionOption,
  completionsFor,
  extractShellName,
  printCompletionNames,
} from './frame/completion.js';
import { type CliDependencies, Context, type GlobalArguments } from './frame/context.js';
import {
  findExplicitOptions,
  overriddenSelectors,
  refuseDroppedOptionValues,
  refuseSentenceAsOption,
} from './frame/explicit-options.js';
import { reportFailure, UsageError } from './frame/failure.js';
import { ambiguityWarnings, translateForeignSyntax } from './frame/foreign-syntax.js';
import { globalOptions } from './frame/global-options.js';
import { withBriefGlobalOptions, withGroupedCommands } from './frame/help.js';
import { checkHelpRequest } from './frame/help-requests.js';
import { maskOperands, restoreOperand, restoreOperands, restoreOperandsInMessage } from './frame/operands.js';
import { checkBooleanVariables, normalizeSwitches, swallowedArgumentWarnings } from './frame/switches.js';
import { refuseUnknownCommand } from './frame/unknown-command.js';
import { usageErrorMessage } from './frame/usage-errors.js';
import {
  type Argv,
  applyEnvironmentDefaults,
  createYargs,
  declareArgument,
  freeTextOptionName,
  parserConfiguration,
  type Shell,
} from './frame/yargs.js';

type ParsedCommandLine = {
  readonly argv: readonly string[];
  /** The index of the command name in `argv`. */
  readonly commandIndex: number;
  /** The command that the line names, or all commands if it names none. */
  readonly commands: readonly (CliCommand | CommandGroup)[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CommandNode[];
  /** True if that command's arguments are keys, values or other data. */
  readonly takesData: boolean;
  /** True if the shell is requesting completions for the line. */
  readonly isCompleting: boolean;
  /** The shell named in `kvctl completion SHELL`. */
  readonly shell: Shell | undefined;
  /** `visible` is what yargs parses. `operands` are the words hidden from it behind placeholders. */
  readonly maskedArgv: readonly string[];
  readonly operands: readonly string[];
};

/** Finds the commands that the line names from `commandIndex` on, and the index after the last. Options may stand between them. */
function commandPathAt(
  argv: readonly string[],
  commandIndex: number,
  commands: readonly (CliCommand | CommandGroup)[],
): { readonly path: readonly CommandNode[]; readonly end: number } {
  const nameIndexes = [commandIndex, commandIndex + 1 + commandIndexOf(argv.slice(commandIndex + 1))];
  const { path } = matchCommand(
    nameIndexes.flatMap((index) => argv[index] ?? []),
    commands,
  );
  return { path, end: (nameIndexes[path.length - 1] ?? argv.length) + 1 };
}

async function parseCommandLine(rawArgv: readonly string[]): Promise<ParsedCommandLine> {
  const { argv: typedArgv, shell } = extractShellName(rawArgv);
  const isCompleting = typedArgv[0] === completionOption;
  const argv = isCompleting ? typedArgv : translateForeignSyntax(typedArgv, isCommand);
  const commandIndex = commandIndexOf(argv);
  // A word that is being completed may still become the name of another command, so load all commands.
  const commands = await loadCommands(
    isCompleting && commandIndex === argv.length - 1 ? undefined : argv[commandIndex],
  );
  const { path, end } = commandPathAt(argv, commandIndex, commands);
  const topCommand = commands.find((command) => commandNodeOf(command).names[0] === path[0]?.names[0]);
  const takesData = topCommand?.takesData === true && path.at(-1)?.usage !== '';
  const firstOperandIndex = topCommand?.readsHelpAsData === true ? end : end + 1;
  const { visible: maskedArgv, operands } = isCompleting
    ? { visible: argv, operands: [] }
    : maskOperands(argv, takesData ? firstOperandIndex : argv.length);
  return { argv, commandIndex, commands, path, takesData, isCompleting, shell, maskedArgv, operands };
}

type HandlerFactory = (command: CliCommand) => (rawArgs: Record<string, unknown>) => Promise<void>;

/** Registers the commands and their options with yargs. */
function withCommands(
  parser: Argv,
  { argv, commandIndex, commands, isCompleting }: ParsedCommandLine,
  env: Io['env'],
  createHandler: HandlerFactory,
): Argv {
  const typedNames = argv.slice(commandIndex, commandIndex + 2);
  const descriptionOf = (entry: CliCommand | CommandGroup): string =>
    commandNodeOf(entry).names.some((name) => typedNames.includes(name))
      ? entry.describe
      : shortDescription(entry.describe);
  // yargs completes no hidden option.
  const withBriefHelp = (subParser: Argv): Argv => (isCompleting ? subParser : withBriefGlobalOptions(subParser));
  const addCommand = (parentParser: Argv, command: CliCommand): Argv =>
    parentParser.command({
      command: command.command as string,
      describe: descriptionOf(command),
      builder: (subParser: Argv) =>
        applyEnvironmentDefaults(
          (command.subcommands ?? []).reduce(addCommand, withBriefHelp(command.builder?.(subParser) ?? subParser)),
          env,
          command.commandLineOnly,
        ),
      handler: createHandler(command),
    });
  const addGroup = (parentParser: Argv, group: CommandGroup): Argv => {
    const missingCommandMessage = `${group.name} requires a command: ${group.commands.map(commandNameOf).join(', ')}`;
    const builder = (subParser: Argv): Argv =>
      group.commands.reduce(addCommand, withBriefHelp(subParser)).demandCommand(1, missingCommandMessage);
    return parentParser.command(group.name, descriptionOf(group), builder);
  };
  return commands.reduce(
    (configured, entry) => ('commands' in entry ? addGroup(configured, entry) : addCommand(configured, entry)),
    parser,
  );
}

/**
 * Registers shell completion, with yargs' own as the fallback. `requestNames` is called when names must be fetched from the
 * cluster.
 */
const withCompletion = (
  parser: Argv,
  { argv, commands }: ParsedCommandLine,
  requestNames: (names: CompletionNameRequest) => void,
): Argv =>
  parser.completion(
    completionCommand,
    'Print a completion script for bash, zsh or fish',
    (_current: string, args: CompletedArguments, completeByYargs: () => void, done: (candidates: string[]) => void) => {
      const completionLine = {
        words: argv.slice(2),
        operands: args._.slice(1).map(String),
        freeTextOptionOf: (word: string) => freeTextOptionName(parser, word),
      };
      const completions = completionsFor(completionLine, commands);
      if (completions === undefined) return completeByYargs();
      if (typeof completions === 'string') requestNames({ kind: completions, args });
      return done(typeof completions === 'string' ? [] : [...completions]);
    },
  );

/** How the help begins that lists all commands. */
const helpTitle = 'kvctl -';

const exitCodesText =
  'Options can also be set as environment variables: KVCTL_<OPTION>.\n' +
  'Exit codes: 0 success, 1 error, 2 usage error, 3 not found, 4 conflict, 5 no leader or quorum,\n' +
  '6 timeout (outcome unknown), 7 permission denied, 8 partial export or backup.';

const createParser = ({ maskedArgv, shell }: ParsedCommandLine): Argv =>
  namedArguments(globalOptions)
    .reduce((parser, option) => declareArgument(parser, option, true), createYargs(maskedArgv, shell))
    // kvctl's own texts are in English, so yargs must not translate its part of the help.
    .locale('en')
    .scriptName('kvctl')
    .usage(`${helpTitle} the command-line client for Ringraft\n\nUsage: $0 <command> [options]`)
    .parserConfiguration(parserConfiguration);

/** Refuses what yargs has accepted but misread. Returns the options that the user typed, and warnings about likely slips. */
function checkArguments(
  parser: Argv,
  { argv, maskedArgv, path, takesData }: ParsedCommandLine,
  args: Record<string, unknown>,
  rawArgs: Record<string, unknown>,
) {
  checkBooleanVariables(parser, args);
  const explicit = findExplicitOptions(parser, maskedArgv);
  refuseDroppedOptionValues(parser, explicit, rawArgs);
  if (takesData)
    refuseSentenceAsOption(
      maskedArgv,
      path.at(-1)?.positionals.includes('value') === true && (args.value ?? args.fromFile) === undefined,
    );
  const warnings = [
    ...overriddenSelectors(explicit).map((name) => `--${name} is given more than once: only the last value is used`),
    ...ambiguityWarnings(argv, stringListArg(args, 'words')[0]),
    ...(takesData ? swallowedArgumentWarnings(parser, maskedArgv) : []),
  ];
  return { typedNames: explicit.map(({ name }) => name), warnings };
}

/** Runs one command line and resolves with the exit code. It never throws for a user error. */
export async function run(rawArgv: readonly string[], streams: Io, dependencies: CliDependencies): Promise<number> {
  const io = withGuardedTerminals(streams);
  const line = await parseCommandLine(rawArgv);
  const { argv, commandIndex, commands, path, isCompleting, maskedArgv, operands } = line;
  let nameRequest: CompletionNameRequest | undefined;
  let exitCode: number = exitCodes.ok;
  let wantsJson = false;
  const unmask = (rawWords: readonly unknown[]): string[] =>
    rawWords.map((word) => String(restoreOperand(word, operands)));
  const createHandler: HandlerFactory = (command) => async (rawArgs) => {
    if (isCompleting) return;
    const args = restoreOperands(rawArgs, operands);
    wantsJson = args.output === 'json';
    const normalizedArgv = normalizeSwitches(parser, argv);
    if (normalizedArgv !== undefined) {
      exitCode = await run(normalizedArgv, io, dependencies);
      return;
    }
    const { typedNames, warnings } = checkArguments(parser, line, args, rawArgs);
    const typedOptions = Object.fromEntries(typedNames.map((name) => [name, args[name]]));
    const globalArgs = { ...(args as unknown as GlobalArguments), typedNames, typedOptions, invokedAs: String(args._) };
    const context = new Context(io, globalArgs, dependencies);
    for (const warning of warnings) context.warn(warning);
    try {
      exitCode = (await command.run(context, args)) ?? exitCodes.ok;
    } catch (error) {
      throw command.explainFailure?.(error, context) ?? error;
    } finally {
      await context.close();
    }
  };
  const parserWithCommands = withCompletion(
    withCommands(createParser(line), line, io.env, createHandler),
    line,
    (names) => {
      nameRequest = names;
    },
  );
  const parser = parserWithCommands
    .demandCommand(1, 'a command is required. See kvctl --help')
    .strict()
    .middleware(({ _: rawWords }) => {
      const typedWords = unmask(rawWords);
      if (!isCompleting && typedWords[0] !== completionCommand) refuseUnknownCommand(typedWords, commands);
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
      throw new UsageError(
        restoreOperandsInMessage(usageErrorMessage(message, { parser, maskedArgv, path }), operands),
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
      const text = output.startsWith(helpTitle) ? withGroupedCommands(output, helpGroups) : output;
      io.out.write(`${isScript ? adaptCompletionScript(text) : text}\n`);
      if (ambiguityMessage !== undefined) throw new UsageError(ambiguityMessage);
    }
    if (nameRequest !== undefined) await printCompletionNames(nameRequest, io, dependencies);
  } catch (error) {
    return reportFailure(error, io, wantsJson);
  }
  return exitCode;
}
