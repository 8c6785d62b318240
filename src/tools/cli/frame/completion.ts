/**
 * Shell completion for what yargs does not know. Names of nodes, shards and buckets come from the cluster, and file
 * names are left to the shell. yargs completes commands, options and their choices.
 */

import { allShards, type ClusterMapAnswer } from '../../../protocol/wire/index.js';
import type { Io } from '../../terminal/index.js';
import type { Command, Group } from './command.js';
import { type CommandWord, follow } from './command-words.js';
import { Context, type Dependencies, type GlobalArguments } from './context.js';
import { type Shell, shells } from './yargs.js';

/** The command that prints the completion script. */
export const completionWord = 'completion';

/** The completion script calls kvctl with this option, followed by the line being typed. */
export const completionOption = '--get-yargs-completions';

/** Removes the shell name from `completion zsh`, because yargs accepts only `completion`. */
export function withoutShell(argv: readonly string[]): {
  readonly argv: readonly string[];
  readonly shell: Shell | undefined;
} {
  const [first, name, ...more] = argv;
  const shell = first === completionWord ? shells.find((each) => each === name) : undefined;
  return { argv: shell === undefined ? argv : [completionWord, ...more], shell };
}

/**
 * Adapts the script that yargs generates. It must set SHELL when it calls kvctl, because yargs would otherwise complete
 * for the login shell.
 */
export function scriptFor(script: string): string {
  const call = `kvctl ${completionOption}`;
  const shell = script.startsWith('#compdef') ? 'zsh' : script.includes('commandline') ? 'fish' : 'bash';
  const called = script.replaceAll(call, `SHELL=${shell} ${call}`);
  if (shell !== 'fish') return called;
  // Make fish pass the same words as the other shells: the program name, and the current word even when it is empty.
  // Also complete file names for `import` and `export`.
  const line = called.replace('(commandline -o)[2..-1]', '(commandline -opc) (commandline -ct)').trimEnd();
  return `${line}\ncomplete -F -c kvctl -n '__fish_seen_subcommand_from import export'\n`;
}

const names = {
  nodes: ({ map }: ClusterMapAnswer): readonly string[] => map.nodes.map(({ id }) => id),
  shards: ({ map }: ClusterMapAnswer): readonly string[] => allShards(map).map(({ id }) => String(id)),
  buckets: ({ map }: ClusterMapAnswer): readonly string[] =>
    map.buckets.filter(({ isRemoved }) => !isRemoved).map(({ name }) => name),
} as const;

type NamesOf = keyof typeof names;

/** With no candidates, the shell falls back to file names. */
const nothing: readonly string[] = [];

const ofOptions: Readonly<Record<string, NamesOf>> = {
  bucket: 'buckets',
  from: 'nodes',
  node: 'nodes',
  remove: 'nodes',
  to: 'nodes',
};

const ofArguments: Readonly<Record<string, NamesOf | typeof nothing>> = {
  a: 'nodes',
  b: 'nodes',
  direction: 'nodes',
  file: nothing,
  groups: 'nodes',
  name: 'buckets',
  node: 'nodes',
  shard: 'shards',
};

/** These commands take a new name, so existing names are not offered. */
const naming = ['bucket create', 'node add'];

/** The arguments as yargs passes them to the completion callback. */
export type CompletedArguments = GlobalArguments & { readonly _: readonly (string | number)[] };

export type TypedLine = {
  /** The words after `kvctl`. The last one is being typed. */
  readonly words: readonly string[];
  /** `words` without the options and their values. */
  readonly places: readonly string[];
  /** Returns the name of the option that `word` spells, if that option takes a free-form value. */
  readonly optionWithText: (word: string) => string | undefined;
};

/**
 * Returns the command names to offer for `word` in the cases that yargs misses, or undefined to leave completion to
 * yargs.
 */
function commandsFrom(word: string, known: readonly CommandWord[]): readonly string[] | undefined {
  const own = known.map(({ names }) => names[0] as string);
  // yargs treats `get` as complete, although it may become `getdel`.
  if (own.includes(word)) return own;
  return own.some((name) => name.startsWith(word)) ? undefined : known.flatMap(({ names }) => names);
}

/**
 * Returns the candidates for the last word, or the kind of names to fetch from the cluster, or undefined to leave
 * completion to yargs.
 */
export function offerAt(
  { words, places, optionWithText }: TypedLine,
  commands: readonly (Command | Group)[],
): readonly string[] | NamesOf | undefined {
  // Bash splits `--bucket=cities` into three words.
  const typed = words.filter((word) => word !== '=');
  const option = optionWithText(typed.at(-2) ?? '');
  if (option !== undefined) return ofOptions[option] ?? nothing;
  if (typed.at(-1)?.startsWith('-') === true) return undefined;
  if (places.length === 2 && places[0] === completionWord) return shells;
  const { path, rest, next } = follow(places.slice(0, -1), commands);
  if (rest.length === 0 && next.length > 0 && places.at(-1) !== '') return commandsFrom(places.at(-1) as string, next);
  const takes = path.at(-1)?.takes ?? [];
  const argument = takes[Math.min(rest.length, takes.length - 1)];
  if (argument === undefined || naming.includes(path.map((word) => word.names[0]).join(' '))) return undefined;
  return ofArguments[argument];
}

export type WantedNames = { readonly kind: NamesOf; readonly args: GlobalArguments };

/** Completion is interactive, so the cluster gets little time to respond. */
const timeout = '1s';

/**
 * Prints the names that the cluster returns. Prints nothing, not even an error, if there is no cluster or it does not
 * respond in time.
 */
export async function writeNames({ kind, args }: WantedNames, io: Io, dependencies: Dependencies): Promise<void> {
  const context = new Context(io, { ...args, timeout }, dependencies);
  try {
    const client = await context.connect();
    const found = names[kind](await client.map(context.timeoutMs));
    io.out.write(found.map((name) => `${name}\n`).join(''));
  } catch {
    // The shell falls back to its own completion.
  } finally {
    await context.close();
  }
}
