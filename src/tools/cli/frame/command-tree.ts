/** The tree of command names, and matching of a command line against it. */
import type { CliCommand, CommandGroup } from './command.js';

export type CommandNode = {
  /** The primary name, followed by the aliases. */
  readonly names: readonly string[];
  /** The names of the command's positional arguments. */
  readonly positionals: readonly string[];
  /** The positional arguments as the help shows them, such as `<key> [value]`. */
  readonly usage: string;
  readonly subcommands: readonly CommandNode[];
};

function nodeOfCommand(command: CliCommand): CommandNode {
  const [primaryForm = '', ...aliasForms] = [command.command].flat();
  const [name = '', ...positionalSpecs] = primaryForm.split(' ');
  return {
    names: [name, ...aliasForms.map((aliasForm) => aliasForm.split(' ', 1)[0] as string)],
    positionals: positionalSpecs.map((argument) => argument.replace(/[[\]<>.]/g, '')),
    usage: positionalSpecs.join(' '),
    subcommands: (command.subcommands ?? []).map(nodeOfCommand),
  };
}

export const commandNodeOf = (command: CliCommand | CommandGroup): CommandNode =>
  'commands' in command
    ? { names: [command.name], positionals: [], usage: '', subcommands: command.commands.map(nodeOfCommand) }
    : nodeOfCommand(command);

export type CommandMatch = {
  readonly path: readonly CommandNode[];
  /** The words after the last matched command. */
  readonly remainingArgs: readonly string[];
  /** The commands that may follow the last matched one. */
  readonly candidates: readonly CommandNode[];
};

/** Matches `operands`, the command line without its options, against the command tree. */
export function matchCommand(
  operands: readonly string[],
  commands: readonly (CliCommand | CommandGroup)[],
): CommandMatch {
  const path: CommandNode[] = [];
  let candidates: readonly CommandNode[] = commands.map(commandNodeOf);
  for (const [index, operand] of operands.entries()) {
    const matchedNode = candidates.find(({ names }) => names.includes(operand));
    if (matchedNode === undefined) return { path, remainingArgs: operands.slice(index), candidates };
    path.push(matchedNode);
    candidates = matchedNode.subcommands;
  }
  return { path, remainingArgs: [], candidates };
}
