/**
 * Decides whether a line for which yargs has produced the help or the version really asks for it. Otherwise kvctl must
 * not exit with 0: a script would take the help for a value, or a write for done.
 */
import { shellQuote } from '../../../base/text/index.js';
import { type CliCommand, operandsOf } from './command.js';
import { matchCommand } from './command-tree.js';
import { operandAdvice, UsageError } from './failure.js';
import { refuseUnknownCommand } from './unknown-command.js';

type HelpRequestLine = {
  readonly maskedArgv: readonly string[];
  readonly commands: readonly CliCommand[];
  readonly takesData: boolean;
};

const helpFlagPattern = /^(-h|--(h|help|version)(=\w+)?)$/;

/** Whether the command has room for one more argument than these. */
const acceptsMoreOperands = (command: CliCommand, operands: readonly string[]): boolean =>
  operandsOf(command).some(({ kind }, index) => kind === 'operands' || index >= operands.length);

/**
 * Throws a UsageError if the line does not ask for help. Returns an error message if it may as well be meant as data, in
 * which case the help is still printed. `operands` is the line without its options.
 */
export function checkHelpRequest(
  { maskedArgv, commands, takesData }: HelpRequestLine,
  operands: readonly string[],
): string | undefined {
  const flag = maskedArgv.find((word) => helpFlagPattern.test(word));
  const { path, remainingArgs } = matchCommand(operands, commands);
  if (flag === '-h' && remainingArgs.includes(maskedArgv[maskedArgv.indexOf(flag) + 1] as string)) {
    throw new UsageError('-h shows the help and takes no value. To name a server, use --server nats://HOST:PORT');
  }
  refuseUnknownCommand(operands, commands);
  // yargs reads `-hello` as five options, of which the first is `-h`.
  const combinedFlags = flag === undefined ? maskedArgv.find((word) => /^-[^-=]*h/.test(word)) : undefined;
  if (combinedFlags !== undefined)
    throw new UsageError(`unknown option ${shellQuote(combinedFlags)}. ${operandAdvice}`);
  const command = path.at(-1);
  if (command === undefined || !takesData) return undefined;
  if (flag === undefined) return `nothing was done, because help was read as a request for help. ${operandAdvice}`;
  const mayBeData =
    flag.startsWith('--version') || (remainingArgs.length > 0 && acceptsMoreOperands(command, remainingArgs));
  return mayBeData ? `nothing was done, because ${flag} was read as an option. ${operandAdvice}` : undefined;
}
