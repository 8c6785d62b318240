/**
 * Completion where yargs knows nothing: names of nodes, shards and buckets, which the cluster is asked for, and files, which the shell
 * knows. Commands, options and their choices are completed by yargs.
 */

import type { ClusterMapAnswer } from '../../../protocol/wire/index.js';
import type { Io } from '../../terminal/index.js';
import type { Command, Group } from './command.js';
import { type CommandWord, follow } from './command-words.js';
import { Context, type Dependencies, type GlobalArguments } from './context.js';
import { type Shell, shells } from './yargs.js';

/** Prints the script for a shell. */
export const completionWord = 'completion';

/** The script calls kvctl with it, and with the line that is being typed. */
export const completionOption = '--get-yargs-completions';

/** `completion zsh`: yargs knows the first word alone. */
export function withoutShell(argv: readonly string[]): {
  readonly argv: readonly string[];
  readonly shell: Shell | undefined;
} {
  const [first, name, ...more] = argv;
  const shell = first === completionWord ? shells.find((each) => each === name) : undefined;
  return { argv: shell === undefined ? argv : [completionWord, ...more], shell };
}

/** The script of yargs. It says which shell it is for: yargs would go by the environment, which has that of the log-in. */
export function scriptFor(script: string): string {
  const call = `kvctl ${completionOption}`;
  const shell = script.startsWith('#compdef') ? 'zsh' : script.includes('commandline') ? 'fish' : 'bash';
  const called = script.replaceAll(call, `SHELL=${shell} ${call}`);
  if (shell !== 'fish') return called;
  // As in the other shells: the line with its first word, and the word being typed even when it is empty. And files, where they go.
  const line = called.replace('(commandline -o)[2..-1]', '(commandline -opc) (commandline -ct)').trimEnd();
  return `${line}\ncomplete -F -c kvctl -n '__fish_seen_subcommand_from import export'\n`;
}

const names = {
  nodes: ({ map }: ClusterMapAnswer): readonly string[] => map.nodes.map(({ id }) => id),
  shards: ({ map }: ClusterMapAnswer): readonly string[] => [map.system, ...map.shards].map(({ id }) => String(id)),
  buckets: ({ map }: ClusterMapAnswer): readonly string[] =>
    map.buckets.filter(({ isRemoved }) => !isRemoved).map(({ name }) => name),
} as const;

type NamesOf = keyof typeof names;

/** Nothing to offer: then the shell offers its files. */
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

/** They take a name that nobody has yet. */
const naming = ['bucket create', 'node add'];

/** As yargs hands them over. */
export type CompletedArguments = GlobalArguments & { readonly _: readonly (string | number)[] };

export type TypedLine = {
  /** Behind `kvctl`; the last one is being typed. */
  readonly words: readonly string[];
  /** The same without options and their values. */
  readonly places: readonly string[];
  /** The option that is written so, if it takes a value of any kind. */
  readonly optionWithText: (word: string) => string | undefined;
};

/** Commands that a word may become where yargs does not say; undefined: it does. */
function commandsFrom(word: string, known: readonly CommandWord[]): readonly string[] | undefined {
  const own = known.map(({ names }) => names[0] as string);
  // To yargs `get` is typed, though it may become `getdel`.
  if (own.includes(word)) return own;
  return own.some((name) => name.startsWith(word)) ? undefined : known.flatMap(({ names }) => names);
}

/** What could stand where the line ends: words, or names that the cluster knows; undefined: yargs knows. */
export function offerAt(
  { words, places, optionWithText }: TypedLine,
  commands: readonly (Command | Group)[],
): readonly string[] | NamesOf | undefined {
  // Bash makes three words of --bucket=cities.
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

/** Whoever presses a key waits no longer. */
const timeout = '1s';

/** Nothing where there is no cluster, or it says nothing in time: nobody asked for a message. */
export async function writeNames({ kind, args }: WantedNames, io: Io, dependencies: Dependencies): Promise<void> {
  const context = new Context(io, { ...args, timeout }, dependencies);
  try {
    const client = await context.connect();
    const found = names[kind](await client.map(context.timeoutMs));
    io.out.write(found.map((name) => `${name}\n`).join(''));
  } catch {
    // The shell goes on with what it knows itself.
  } finally {
    await context.close();
  }
}
