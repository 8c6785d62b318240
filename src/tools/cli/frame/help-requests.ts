/**
 * Decides whether a line asks for the help or the version. If it may as well be meant as data, kvctl must not exit with 0:
 * a script would take the help for a value, or a write for done.
 */
import { type CliCommand, operandsOf } from './command.js';
import { type CommandLine, takesData, wordsOf } from './command-line.js';
import { operandAdvice, UsageError } from './failure.js';
import { completionCommand } from './yargs.js';

export type HelpRequest = {
  readonly wants: 'help' | 'all commands' | 'version';
  /** The names of the command that the help is for, and any words after them. */
  readonly words: readonly string[];
  /** The error to report after the text has been printed. */
  readonly ambiguity?: string | undefined;
};

/** Whether the command has room for one more argument than these. */
const acceptsMoreOperands = (command: CliCommand | undefined, operands: readonly string[]): boolean =>
  operandsOf(command).some(({ kind }, index) => kind === 'operands' || index >= operands.length);

function requestByOption(line: CommandLine): HelpRequest | undefined {
  const { path, options, given } = line;
  const wants = (['help', 'version'] as const).find((name) => given[name]?.at(-1) === true);
  const option = options.find(({ argument }) => wants !== undefined && argument?.name === wants);
  if (wants === undefined || option === undefined) return undefined;
  const operands = [...line.operands, ...line.literalOperands];
  if (option.word === '-h' && operands.some((operand) => operand === option.nextWord))
    throw new UsageError('-h shows the help and takes no value. To name a server, use --server nats://HOST:PORT');
  const mayBeData =
    takesData(line) && (wants === 'version' || (operands.length > 0 && acceptsMoreOperands(path.at(-1), operands)));
  const ambiguity = mayBeData
    ? `nothing was done, because ${option.word} was read as an option. ${operandAdvice}`
    : undefined;
  return { wants, words: wordsOf(line), ambiguity };
}

/** `kvctl version`, `kvctl help` and `kvctl help COMMAND`. */
function requestByFirstWord({ argv, path, operands, options }: CommandLine): HelpRequest | undefined {
  if (path.length > 0 || options.some(({ argument }) => argument === undefined)) return undefined;
  const [first, ...words] = operands.map((word, index) => (index < 2 ? word.toLowerCase() : word));
  if (first === 'version' && words.length === 0 && argv.at(-1) === operands[0]) return { wants: 'version', words };
  if (first !== 'help') return undefined;
  // Only the list of all commands describes `completion`.
  return ['all', completionCommand].includes(words.join(' '))
    ? { wants: 'all commands', words: [] }
    : { wants: 'help', words: words[0] === 'help' ? [] : words };
}

/** `kvctl COMMAND help`. For a command that takes data, only a write with `help` directly after its name may ask for help. */
function requestByLastWord(line: CommandLine): HelpRequest | undefined {
  const { argv, path, names, operands, literalOperands } = line;
  if (operands.at(-1) !== 'help' || literalOperands.length > 0) return undefined;
  const request = { wants: 'help', words: wordsOf(line).slice(0, -1) } as const;
  if (!takesData(line)) return request;
  const followsName = argv.some((word, index) => word === 'help' && argv[index - 1]?.toLowerCase() === names.at(-1));
  if (path[0]?.onlyReads || operands.length > 1 || !followsName) return undefined;
  return { ...request, ambiguity: `nothing was done, because help was read as a request for help. ${operandAdvice}` };
}

export const helpRequestOf = (line: CommandLine): HelpRequest | undefined =>
  requestByFirstWord(line) ?? requestByOption(line) ?? requestByLastWord(line);
