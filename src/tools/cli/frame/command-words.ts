/** The tree of command names, and matching of a command line against it. */
import type { Command, Group } from './command.js';

export type CommandWord = {
  /** The primary name, followed by the aliases. */
  readonly names: readonly string[];
  /** The names of the command's positional arguments. */
  readonly takes: readonly string[];
  /** The positional arguments as the help shows them, such as `<key> [value]`. */
  readonly usage: string;
  readonly below: readonly CommandWord[];
};

function wordOfCommand(command: Command): CommandWord {
  const [first = '', ...others] = [command.command].flat();
  const [name = '', ...taken] = first.split(' ');
  return {
    names: [name, ...others.map((other) => other.split(' ', 1)[0] as string)],
    takes: taken.map((argument) => argument.replace(/[[\]<>.]/g, '')),
    usage: taken.join(' '),
    below: (command.below ?? []).map(wordOfCommand),
  };
}

export const commandWord = (loaded: Command | Group): CommandWord =>
  'commands' in loaded
    ? { names: [loaded.name], takes: [], usage: '', below: loaded.commands.map(wordOfCommand) }
    : wordOfCommand(loaded);

export type Followed = {
  readonly path: readonly CommandWord[];
  /** The words after the last matched command. */
  readonly rest: readonly string[];
  /** The commands that may follow the last matched one. */
  readonly next: readonly CommandWord[];
};

/** Matches `words`, the command line without its options, against the command tree. */
export function follow(words: readonly string[], commands: readonly (Command | Group)[]): Followed {
  const path: CommandWord[] = [];
  let next: readonly CommandWord[] = commands.map(commandWord);
  for (const [at, word] of words.entries()) {
    const found = next.find(({ names }) => names.includes(word));
    if (found === undefined) return { path, rest: words.slice(at), next };
    path.push(found);
    next = found.below;
  }
  return { path, rest: [], next };
}
