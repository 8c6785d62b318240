/**
 * Decides which command a line names, and has yargs parse the line with the options of that command. Options may stand
 * before and between the names, and only a command knows which of its options take a value. So in `-b bucket rm orders`
 * two words may name the command. Such a line is parsed for each, and a reading counts if its operands begin with the names.
 */
import { tryParseSwitch } from '../../../base/text/index.js';
import { isOperand, type NamedArgument } from './arguments.js';
import { argumentsOf, type CliCommand, namesOf } from './command.js';
import { commandMeantBy, isPrefixSwitch } from './foreign-syntax.js';
import { isBareOption, isOption, type OptionWord, optionWordsOf } from './option-words.js';
import { type GivenOptions, parseWords } from './yargs.js';

export type CommandCatalogue = {
  /** Whether the word is the name or an alias of a top-level command. */
  isCommand(word: string): boolean;
  /** Loads the command with this name, or all commands if there is none. */
  loadCommands(name: string | undefined): Promise<readonly CliCommand[]>;
};

/** A command that the line may name. */
type Candidate = {
  /** The command, and its subcommand if it has one. It is empty if the line names no command, or could name two. */
  readonly path: readonly CliCommand[];
  /** The name or alias of each, as typed. */
  readonly names: readonly string[];
  /** The index of the first name among the words. */
  readonly commandIndex: number;
  /** Whether the line could name two commands. */
  readonly isAmbiguous?: boolean;
};

export type CommandLine = Candidate & {
  readonly argv: readonly string[];
  /** The arguments that the command takes, including the global options. */
  readonly declared: readonly NamedArgument[];
  readonly options: readonly OptionWord[];
  readonly given: GivenOptions;
  /** The operands between the names and `--`. */
  readonly operands: readonly string[];
  /** The operands after `--`. */
  readonly literalOperands: readonly string[];
};

type Reading = {
  readonly line: CommandLine;
  /** Whether the command can run, and declares every option before its last name. */
  readonly isPlausible: boolean;
};

const wordsBeforeSeparator = (argv: readonly string[]): readonly string[] =>
  argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv;

/** Rewrites an option that yargs would misread. */
function wordForYargs({ word, spelling, argument, attachedValue }: OptionWord): string {
  // yargs reads `-help` as four options, of which the last takes the next word as its value.
  if (argument === undefined && isBareOption(word)) return '--unknown';
  if (argument?.kind !== 'flag' || attachedValue === undefined) return word;
  // yargs takes every value of a switch but `true` for false, so `--dry-run=yes` would really delete.
  return `${spelling}=${tryParseSwitch(attachedValue) ?? attachedValue}`;
}

/** Returns nothing unless the operands begin with the candidate's names. */
function readAs(argv: readonly string[], candidate: Candidate): readonly Reading[] {
  const { path, names } = candidate;
  const words = wordsBeforeSeparator(argv);
  const declared = argumentsOf(path.at(-1));
  const typedOptions = optionWordsOf(declared, words);
  const rewritten = new Map(typedOptions.map((option) => [option.word, wordForYargs(option)]));
  // yargs takes a word such as `-` or `-5s` as a value only if the option requires one.
  const isBeforeDash = (argument: NamedArgument): boolean =>
    typedOptions.some(
      (option) => option.argument === argument && isBareOption(option.word) && option.nextWord?.[0] === '-',
    );
  const { given, otherWords } = parseWords(
    declared.map((argument) => (isBeforeDash(argument) ? { ...argument, isValueOptional: false } : argument)),
    words.map((word) => rewritten.get(word) ?? word),
  );
  const isNameAt = (word: string | undefined, depth: number): boolean =>
    (depth === 0 ? word?.toLowerCase() : word) === names[depth];
  const beginsWithNames = (list: readonly string[]): boolean => names.every((_, depth) => isNameAt(list[depth], depth));
  // An unknown option is refused later. For the sake of that message, it has a value unless the next word is a name.
  const isUnknownValue = (word: string, index: number): boolean =>
    isBareOption(otherWords[index - 1] ?? '') && !names.some((_, depth) => isNameAt(word, depth));
  const namesAndOperands = otherWords.filter((word, index) => !isOption(word) && !isUnknownValue(word, index));
  if (!beginsWithNames(namesAndOperands)) return [];
  const operands = namesAndOperands.slice(names.length);
  const literalOperands = argv.slice(words.length + 1);
  const hasOperand = operands.length + literalOperands.length > 0;
  const options = typedOptions.filter((option) => !(hasOperand && isPrefixSwitch(option, path)));
  const line = { ...candidate, argv, declared, options, given, operands, literalOperands };
  return [{ line, isPlausible: path.at(-1)?.run !== undefined && beginsWithNames(otherWords) }];
}

/** A word that follows no option is an operand of every command, so the name at `depth` cannot come after `depth + 1` of them. */
function possibleNames(words: readonly string[], depth: number): readonly string[] {
  const isOperandAt = (index: number): boolean =>
    !isOption(words[index] as string) && !isBareOption(words[index - 1] ?? '');
  const lastIndex = [...words.keys()].filter(isOperandAt)[depth] ?? words.length;
  return words.slice(0, lastIndex + 1);
}

function readingsOf(
  argv: readonly string[],
  command: CliCommand,
  name: string,
  commandIndex: number,
): readonly Reading[] {
  const subcommandReadings = [...new Set(possibleNames(wordsBeforeSeparator(argv), 1))].flatMap((word) => {
    const subcommand = command.subcommands?.find((each) => namesOf(each).includes(word));
    return subcommand ? readAs(argv, { path: [command, subcommand], names: [name, word], commandIndex }) : [];
  });
  return subcommandReadings.length > 0
    ? subcommandReadings
    : readAs(argv, { path: [command], names: [name], commandIndex });
}

/** It refuses nothing: see `usage-errors.ts`. Only the commands that the line may name are loaded. */
export async function readCommandLine(argv: readonly string[], catalogue: CommandCatalogue): Promise<CommandLine> {
  const words = wordsBeforeSeparator(argv);
  const indexByName = new Map(possibleNames(words, 0).map((word, index) => [word.toLowerCase(), index]));
  let readings: readonly Reading[] = [];
  for (const [name, index] of indexByName) {
    if (!catalogue.isCommand(name)) continue;
    const [command] = await catalogue.loadCommands(commandMeantBy(name, words.slice(index + 1)));
    readings = readings.concat(readingsOf(argv, command as CliCommand, name, index));
  }
  const plausible = readings.filter(({ isPlausible }) => isPlausible);
  const isAmbiguous = plausible.length > 1;
  // A line without a plausible reading is refused, and the first reading only chooses the message.
  const reading = isAmbiguous ? undefined : (plausible[0] ?? readings[0]);
  return (reading ?? (readAs(argv, { path: [], names: [], commandIndex: 0, isAmbiguous })[0] as Reading)).line;
}

/** The line before `--`, without its options and with the primary names of its command. */
export const wordsOf = ({ path, operands }: CommandLine): readonly string[] => [
  ...path.map(({ name }) => name),
  ...operands,
];

/** Whether the command's operands are keys, values or other data. */
export const takesData = ({ path, declared }: CommandLine): boolean =>
  path[0]?.takesData === true && declared.some(isOperand);
