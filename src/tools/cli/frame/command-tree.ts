import { type CliCommand, namesOf } from './command.js';

export type CommandMatch = {
  readonly path: readonly CliCommand[];
  /** The words after the last matched command. */
  readonly remainingArgs: readonly string[];
  /** The commands that may follow the last matched one. */
  readonly candidates: readonly CliCommand[];
};

/** Matches `operands`, the command line without its options, against the command tree. */
export function matchCommand(operands: readonly string[], commands: readonly CliCommand[]): CommandMatch {
  const path: CliCommand[] = [];
  let candidates = commands;
  for (const [index, operand] of operands.entries()) {
    const command = candidates.find((candidate) => namesOf(candidate).includes(operand));
    if (command === undefined) return { path, remainingArgs: operands.slice(index), candidates };
    path.push(command);
    candidates = command.subcommands ?? [];
  }
  return { path, remainingArgs: [], candidates };
}
