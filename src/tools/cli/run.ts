/**
 * Runs kvctl from arguments to exit code. All I/O is injected, so tests need no child process. A command never runs
 * with invalid arguments.
 */
import { exitCodes, type Io, withGuardedTerminals } from '../terminal/index.js';
import { helpGroups, isCommand, loadCommands } from './catalogue.js';
import { type ArgumentValues, isFreeText, readArguments } from './frame/arguments.js';
import type { CliCommand } from './frame/command.js';
import { type CommandCatalogue, type CommandLine, readCommandLine, wordsOf } from './frame/command-line.js';
import { completionOption, completionScript, printCompletions } from './frame/completion.js';
import { type CliDependencies, Context } from './frame/context.js';
import { refuseDoubtfulLine } from './frame/doubts.js';
import { reportFailure, UsageError } from './frame/failure.js';
import { globalOptions } from './frame/global-options.js';
import { firstScreen, helpText } from './frame/help.js';
import { helpRequestOf } from './frame/help-requests.js';
import { withSimilarBucket } from './frame/similar-bucket.js';
import { refuseUnknownCommand } from './frame/unknown-command.js';
import { checkUsage, refuseUnknownOption } from './frame/usage-errors.js';
import { valuesOf } from './frame/values.js';
import { completionCommand } from './frame/yargs.js';

const unclearCommandMessage = 'cannot tell which word is the command. Put the command before its options and arguments';

/** The message for a line whose words are all known, but name no command that can run. */
function missingCommandMessage({ path: [group], operands }: CommandLine, commands: readonly CliCommand[]): string {
  if (group !== undefined)
    return `${group.name} requires a command: ${group.subcommands?.map(({ name }) => name).join(', ')}`;
  return operands.length === 0 ? `a command is required\n${firstScreen(commands, helpGroups)}` : unclearCommandMessage;
}

async function runCommand(
  command: CliCommand,
  { names, options, literalOperands }: CommandLine,
  values: ArgumentValues,
  io: Io,
  dependencies: CliDependencies,
): Promise<number> {
  const typedNames = options.flatMap(({ argument }) => (argument && isFreeText(argument) ? argument.name : []));
  const typedOptions = Object.fromEntries(typedNames.map((name) => [name, values[name]]));
  const globalArgs = readArguments(globalOptions, values, typedNames);
  const invokedAs = names.at(-1) as string;
  const context = new Context(io, { ...globalArgs, invokedAs, typedOptions, literalOperands }, dependencies);
  try {
    return (await command.run?.(context, readArguments(command.args ?? {}, values, typedNames))) ?? exitCodes.ok;
  } catch (error) {
    throw await withSimilarBucket(command.explainFailure?.(error, context) ?? error, context);
  } finally {
    await context.close();
  }
}

/** Runs one command line and resolves with the exit code. It never throws for a user error. */
export async function run(
  argv: readonly string[],
  streams: Io,
  dependencies: CliDependencies,
  catalogue: CommandCatalogue = { isCommand, loadCommands },
): Promise<number> {
  const io = withGuardedTerminals(streams);
  if (argv[0] === completionOption) {
    await printCompletions(argv, catalogue, io, dependencies);
    return exitCodes.ok;
  }
  const line = await readCommandLine(argv, catalogue);
  const { path, operands } = line;
  const commands = path.length > 0 ? path.slice(0, 1) : await catalogue.loadCommands(undefined);
  const values = valuesOf(line, io.env);
  try {
    if (line.isAmbiguous) throw new UsageError(unclearCommandMessage);
    if (path.length === 0 && operands[0] === completionCommand) {
      refuseUnknownOption(line);
      io.out.write(`${completionScript(operands.slice(1))}\n`);
      return exitCodes.ok;
    }
    const request = helpRequestOf(line);
    refuseUnknownCommand(request?.words ?? wordsOf(line), commands);
    if (request !== undefined) {
      const text =
        request.wants === 'version' ? dependencies.version : await helpText(request, commands, helpGroups, io);
      io.out.write(`${text}\n`);
      if (request.ambiguity !== undefined) throw new UsageError(request.ambiguity);
      return exitCodes.ok;
    }
    refuseUnknownOption(line);
    const command = path.at(-1);
    if (command?.run === undefined) throw new UsageError(missingCommandMessage(line, commands));
    checkUsage(line, values);
    refuseDoubtfulLine(line, values);
    return await runCommand(command, line, values, io, dependencies);
  } catch (error) {
    return reportFailure(error, io, values.output === 'json');
  }
}
