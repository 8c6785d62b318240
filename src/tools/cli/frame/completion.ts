/**
 * Shell completion for what yargs does not know. Names of nodes, shards and buckets come from the cluster, and file
 * names are left to the shell. yargs completes commands, options and their choices.
 */

import { allShards, type ClusterMapAnswer } from '../../../protocol/wire/index.js';
import type { Io } from '../../terminal/index.js';
import { isFreeText, readArguments, spellingsOf } from './arguments.js';
import { type CliCommand, namesOf, operandsOf } from './command.js';
import { type CommandCatalogue, type CommandLine, readCommandLine } from './command-line.js';
import { matchCommand } from './command-tree.js';
import { type CliDependencies, Context } from './context.js';
import { UsageError } from './failure.js';
import { globalOptions } from './global-options.js';
import { valuesOf } from './values.js';
import { completeByYargs, completionCommand, completionScriptByYargs, shells } from './yargs.js';

/** The completion script calls kvctl with this option, followed by the line being typed. */
export const completionOption = '--get-yargs-completions';

/**
 * `kvctl completion [SHELL]` adapts the script that yargs generates. It must set SHELL when it calls kvctl, because yargs
 * would otherwise complete for the login shell.
 */
export function completionScript(operands: readonly string[]): string {
  const namedShell = shells.find((candidate) => candidate === operands.join(' '));
  if (namedShell === undefined && operands.length > 0)
    throw new UsageError(`invalid shell ${JSON.stringify(operands.join(' '))}: must be one of ${shells.join(', ')}`);
  const script = completionScriptByYargs(namedShell);
  const invocation = `kvctl ${completionOption}`;
  const shell = script.startsWith('#compdef') ? 'zsh' : script.includes('commandline') ? 'fish' : 'bash';
  const patchedScript = script.replaceAll(invocation, `SHELL=${shell} ${invocation}`);
  if (shell !== 'fish') return patchedScript;
  // Make fish pass the same words as the other shells: the program name, and the current word even when it is empty.
  // Also complete file names for `import` and `export`.
  const fishScript = patchedScript.replace('(commandline -o)[2..-1]', '(commandline -opc) (commandline -ct)').trimEnd();
  return `${fishScript}\ncomplete -F -c kvctl -n '__fish_seen_subcommand_from import export'\n`;
}

const nameListers = {
  nodes: ({ map }: ClusterMapAnswer): readonly string[] => map.nodes.map(({ id }) => id),
  shards: ({ map }: ClusterMapAnswer): readonly string[] => allShards(map).map(({ id }) => String(id)),
  buckets: ({ map }: ClusterMapAnswer): readonly string[] =>
    map.buckets.filter(({ isRemoved }) => !isRemoved).map(({ name }) => name),
} as const;

type CompletionNameKind = keyof typeof nameListers;

/** With no candidates, the shell falls back to file names. */
const noCandidates: readonly string[] = [];

const nameKindByOption: Readonly<Record<string, CompletionNameKind>> = {
  bucket: 'buckets',
  from: 'nodes',
  node: 'nodes',
  remove: 'nodes',
  to: 'nodes',
};

const nameKindByArgument: Readonly<Record<string, CompletionNameKind | typeof noCandidates>> = {
  A: 'nodes',
  B: 'nodes',
  direction: 'nodes',
  file: noCandidates,
  groups: 'nodes',
  name: 'buckets',
  node: 'nodes',
  shard: 'shards',
};

/** These commands take a new name, so existing names are not offered. */
const commandsWithNewName = ['bucket create', 'node add'];

/**
 * Returns the command names to offer for `word` in the cases that yargs misses, or undefined to leave completion to
 * yargs.
 */
function commandCandidates(word: string, commands: readonly CliCommand[]): readonly string[] | undefined {
  const primaryNames = commands.map(({ name }) => name);
  // yargs treats `get` as complete, although it may become `getdel`.
  if (primaryNames.includes(word)) return primaryNames;
  return primaryNames.some((name) => name.startsWith(word)) ? undefined : commands.flatMap(namesOf);
}

/**
 * Returns the candidates for the last word, or the kind of names to fetch from the cluster, or undefined to leave
 * completion to yargs.
 */
function completionsFor(
  line: CommandLine,
  commands: readonly CliCommand[],
): readonly string[] | CompletionNameKind | undefined {
  const operands = [...line.names, ...line.operands, ...line.literalOperands];
  // Bash splits `--bucket=cities` into three words.
  const typedWords = line.argv.filter((word) => word !== '=');
  const typedName = /^--?([^=]+)$/.exec(typedWords.at(-2) ?? '')?.[1] ?? '';
  const option = line.declared.filter(isFreeText).find((argument) => spellingsOf(argument).includes(typedName))?.name;
  if (option !== undefined) return nameKindByOption[option] ?? noCandidates;
  if (typedWords.at(-1)?.startsWith('-') === true) return undefined;
  if (operands.length === 2 && operands[0] === completionCommand) return shells;
  const { path, remainingArgs, candidates } = matchCommand(operands.slice(0, -1), commands);
  if (remainingArgs.length === 0 && candidates.length > 0 && operands.at(-1) !== '')
    return commandCandidates(operands.at(-1) as string, candidates);
  const positionals = operandsOf(path.at(-1)).map(({ name }) => name);
  const argument = positionals[Math.min(remainingArgs.length, positionals.length - 1)];
  if (argument === undefined || commandsWithNewName.includes(path.map(({ name }) => name).join(' '))) return undefined;
  return nameKindByArgument[argument];
}

/** Completion is interactive, so the cluster gets little time to respond. */
const completionTimeout = '1s';

/**
 * Prints the names that the cluster returns. Prints nothing, not even an error, if there is no cluster or it does not
 * respond in time.
 */
async function printNames(
  kind: CompletionNameKind,
  line: CommandLine,
  io: Io,
  dependencies: CliDependencies,
): Promise<void> {
  const args = readArguments(globalOptions, valuesOf(line, io.env), []);
  const context = new Context(io, { ...args, timeout: completionTimeout }, dependencies);
  try {
    const client = await context.connect();
    const clusterNames = nameListers[kind](await client.map(context.timeoutMs));
    io.out.write(clusterNames.map((name) => `${name}\n`).join(''));
  } catch {
    // The shell falls back to its own completion.
  } finally {
    await context.close();
  }
}

/** `argv` is `completionOption`, the program's name, and the line. Its last word is being typed. */
export async function printCompletions(
  argv: readonly string[],
  catalogue: CommandCatalogue,
  io: Io,
  dependencies: CliDependencies,
): Promise<void> {
  const line = await readCommandLine(argv.slice(2), catalogue);
  const { path, names, commandIndex } = line;
  // A word that is being completed may still become the name of another command, so load all commands.
  const commands = await catalogue.loadCommands(commandIndex === line.argv.length - 1 ? undefined : names[0]);
  const completions = completionsFor(line, commands);
  if (typeof completions === 'string') return printNames(completions, line, io, dependencies);
  const text = completions?.join('\n') ?? completeByYargs(argv, { commands, path, env: io.env });
  if (text !== '') io.out.write(`${text}\n`);
}
