/** The words that call commands, as a tree, and how far a typed line goes in it. */
import type { Command, Group } from './command.js';

export type CommandWord = {
  /** The first is its own, the others mean the same. */
  readonly names: readonly string[];
  /** What stands behind it, by name. */
  readonly takes: readonly string[];
  readonly below: readonly CommandWord[];
};

function wordOfCommand(command: Command): CommandWord {
  const [first = '', ...others] = [command.command].flat();
  const [name = '', ...taken] = first.split(' ');
  return {
    names: [name, ...others.map((other) => other.split(' ', 1)[0] as string)],
    takes: taken.map((argument) => argument.replace(/[[\]<>.]/g, '')),
    below: (command.below ?? []).map(wordOfCommand),
  };
}

export const commandWord = (loaded: Command | Group): CommandWord =>
  'commands' in loaded
    ? { names: [loaded.name], takes: [], below: loaded.commands.map(wordOfCommand) }
    : wordOfCommand(loaded);

export type Followed = {
  readonly path: readonly CommandWord[];
  /** What is typed behind the last of them. */
  readonly rest: readonly string[];
  /** What could stand there. */
  readonly next: readonly CommandWord[];
};

/** `words`: what was typed beside options. */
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
