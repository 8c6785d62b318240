/** Refuses a line that is valid, but that the user may have meant differently. */
import { type ArgumentValues, isOperand, type NamedArgument } from './arguments.js';
import { type CommandLine, takesData } from './command-line.js';
import { operandAdvice, UsageError } from './failure.js';
import { foreignOptionDoubts } from './foreign-syntax.js';
import { commonOptions } from './global-options.js';

/** Only the last value would count. */
function refuseRepetition({ given }: CommandLine, { name, selects, repetitionAdvice }: NamedArgument): void {
  if (new Set(given[name]).size < 2) return;
  if (repetitionAdvice !== undefined) throw new UsageError(`--${name} can be given only once. ${repetitionAdvice}`);
  if (selects) throw new UsageError(`nothing was done: --${name} is given more than once. Give it once`);
}

/**
 * Refuses a selector that is empty on the command line, as in `--prefix "$UNSET"`. That includes the global options, which
 * select the cluster and the bucket: an empty `--state-dir` would be the working directory.
 */
function refuseEmptySelector(argument: NamedArgument, values: ArgumentValues): void {
  const { name, selects = commonOptions.includes(argument), mayBeEmpty, isRequired, emptyAdvice } = argument;
  if (!selects || mayBeEmpty || values[name] !== '') return;
  const advice = emptyAdvice ?? (isRequired ? 'Give a value' : 'Give a value, or leave it out');
  throw new UsageError(`${isOperand(argument) ? `the ${name}` : `--${name}`} must not be empty. ${advice}`);
}

/** yargs reads the one word `-t 5s` as an option with its value. The command would then take its own from standard input. */
function refuseSentenceAsOption({ declared, options }: CommandLine, values: ArgumentValues): void {
  const valueSources = declared.filter(({ gives }) => gives === 'value');
  const isValueMissing = valueSources.length > 0 && valueSources.every(({ name }) => values[name] === undefined);
  const sentence = options.find(({ word }) => /^-[A-Za-z]\s/.test(word))?.word;
  if (isValueMissing && sentence !== undefined)
    throw new UsageError(`${JSON.stringify(sentence)} begins like an option. ${operandAdvice}`);
}

/** yargs reads `true` or `false` after a switch as its value, although it may be meant as a key or a value. */
const swallowedOperandDoubts = ({ options }: CommandLine): readonly string[] =>
  options
    .filter(
      ({ argument, isNegated, attachedValue }) =>
        argument?.kind === 'flag' && !isNegated && attachedValue === undefined,
    )
    .filter(({ nextWord }) => nextWord === 'true' || nextWord === 'false')
    .map(
      ({ word, nextWord }) =>
        `"${nextWord}" is read as the value of ${word}. Write ${word}=${nextWord}, or put an argument after --`,
    );

export function refuseDoubtfulLine(line: CommandLine, values: ArgumentValues): void {
  const { argv, commandIndex, declared } = line;
  for (const argument of declared) {
    refuseEmptySelector(argument, values);
    refuseRepetition(line, argument);
  }
  refuseSentenceAsOption(line, values);
  const [program] = declared.filter(({ gives }) => gives === 'program').flatMap(({ name }) => values[name] as string[]);
  const [doubt] = [
    ...foreignOptionDoubts(argv, commandIndex, program),
    ...(takesData(line) ? swallowedOperandDoubts(line) : []),
  ];
  if (doubt !== undefined) throw new UsageError(`nothing was done: ${doubt}`);
}
