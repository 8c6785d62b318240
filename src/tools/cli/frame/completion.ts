/**
 * Shell completion for what yargs does not know. Names of nodes, shards and buckets come from the cluster, and file
 * names are left to the shell. yargs completes commands, options and their choices.
 */

import { allShards, type ClusterMapAnswer } from '../../../protocol/wire/index.js';
import type { Io } from '../../terminal/index.js';
import { findFreeTextArgument, type NamedArgument } from './arguments.js';
import { type CliCommand, namesOf, operandsOf } from './command.js';
import { matchCommand } from './command-tree.js';
import { type CliDependencies, Context, type GlobalArguments } from './context.js';
import { type Shell, shells } from './yargs.js';

/** The command that prints the completion script. */
export const completionCommand = 'completion';

/** The completion script calls kvctl with this option, followed by the line being typed. */
export const completionOption = '--get-yargs-completions';

/** Removes the shell name from `completion zsh`, because yargs accepts only `completion`. */
export function extractShellName(argv: readonly string[]): {
  readonly argv: readonly string[];
  readonly shell: Shell | undefined;
} {
  const [commandName, shellName, ...otherArgs] = argv;
  const shell = commandName === completionCommand ? shells.find((candidate) => candidate === shellName) : undefined;
  return { argv: shell === undefined ? argv : [completionCommand, ...otherArgs], shell };
}

/**
 * Adapts the script that yargs generates. It must set SHELL when it calls kvctl, because yargs would otherwise complete
 * for the login shell.
 */
export function adaptCompletionScript(script: string): string {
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

export type CompletionLine = {
  /** The words after `kvctl`. The last one is being typed. */
  readonly words: readonly string[];
  /** `words` without the options and their values. */
  readonly operands: readonly string[];
  /** The arguments that the line may contain. */
  readonly declared: readonly NamedArgument[];
};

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
export function completionsFor(
  { words, operands, declared }: CompletionLine,
  commands: readonly CliCommand[],
): readonly string[] | CompletionNameKind | undefined {
  // Bash splits `--bucket=cities` into three words.
  const typedWords = words.filter((word) => word !== '=');
  const option = findFreeTextArgument(declared, typedWords.at(-2) ?? '')?.name;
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

export type CompletionNameRequest = { readonly kind: CompletionNameKind; readonly args: GlobalArguments };

/** Completion is interactive, so the cluster gets little time to respond. */
const completionTimeout = '1s';

/**
 * Prints the names that the cluster returns. Prints nothing, not even an error, if there is no cluster or it does not
 * respond in time.
 */
export async function printCompletionNames(
  { kind, args }: CompletionNameRequest,
  io: Io,
  dependencies: CliDependencies,
): Promise<void> {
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
