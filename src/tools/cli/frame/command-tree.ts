import { argumentsOf, type CliCommand, namesOf } from './command.js';
import { isSwitch } from './switches.js';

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

const optionPattern = /^--?[A-Za-z]/;

/** Whether yargs reads `nextWord` as the value of `option`. It assumes a value for every option that `command` lacks. */
function takesAsValue(option: string, nextWord: string, command: CliCommand | undefined): boolean {
  if (!/^(--(?!no-)[^=]+|-[A-Za-z]+)$/.test(option) || optionPattern.test(nextWord)) return false;
  return !isSwitch(argumentsOf(command), option) || nextWord === 'true' || nextWord === 'false';
}

/** Finds the commands that yargs will enter, and the index after the last. Options may stand before and between them. */
export function findCommandPath(
  argv: readonly string[],
  commands: readonly CliCommand[],
): { readonly path: readonly CliCommand[]; readonly end: number } {
  const path: CliCommand[] = [];
  let end = 0;
  for (let index = 0; index < argv.length; index++) {
    const [word, parent] = [argv[index] as string, path.at(-1)];
    if (optionPattern.test(word)) {
      if (takesAsValue(word, argv[index + 1] ?? '', parent)) index++;
      continue;
    }
    const [command] = matchCommand([word], parent === undefined ? commands : (parent.subcommands ?? [])).path;
    if (command === undefined) break;
    path.push(command);
    end = index + 1;
  }
  return { path, end };
}
