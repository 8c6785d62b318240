/**
 * Decides whether a line for which yargs has produced the help or the version really asks for it. Otherwise kvctl must
 * not exit with 0: a script would take the help for a value, or a write for done.
 */
import { shellWord } from '../../../base/text/index.js';
import type { Command, Group } from './command.js';
import { type CommandWord, follow } from './command-words.js';
import { operandAdvice, UsageError } from './failure.js';
import { refuseUnknown } from './unknown-command.js';

type Line = {
  readonly visible: readonly string[];
  readonly commands: readonly (Command | Group)[];
  readonly takesData: boolean;
};

const helpFlag = /^(-h|--(h|help|version)(=\w+)?)$/;

/** Whether the command has room for one more argument than these. */
const hasRoomAfter = ({ takes, usage }: CommandWord, operands: readonly string[]): boolean =>
  operands.length < takes.length || usage.includes('..');

/**
 * Throws a UsageError if the line does not ask for help. Returns an error message if it may as well be meant as data, in
 * which case the help is still printed. `words` is the line without its options.
 */
export function doubtAboutHelp({ visible, commands, takesData }: Line, words: readonly string[]): string | undefined {
  const flag = visible.find((word) => helpFlag.test(word));
  const { path, rest } = follow(words, commands);
  if (flag === '-h' && rest.includes(visible[visible.indexOf(flag) + 1] as string)) {
    throw new UsageError('-h shows the help and takes no value. To name a server, use --server nats://HOST:PORT');
  }
  refuseUnknown(words, commands);
  // yargs reads `-hello` as five options, of which the first is `-h`.
  const combined = flag === undefined ? visible.find((word) => /^-[^-=]*h/.test(word)) : undefined;
  if (combined !== undefined) throw new UsageError(`unknown option ${shellWord(combined)}. ${operandAdvice}`);
  const command = path.at(-1);
  if (command === undefined || !takesData) return undefined;
  if (flag === undefined) return `nothing was done, because help was read as a request for help. ${operandAdvice}`;
  const mayBeData = flag.startsWith('--version') || (rest.length > 0 && hasRoomAfter(command, rest));
  return mayBeData ? `nothing was done, because ${flag} was read as an option. ${operandAdvice}` : undefined;
}
