/**
 * Decides which command a line names. Options may stand before and between the names, and only a command knows which of
 * its options take a value. So the line is read once for each command that it may name, by the declarations of that
 * command, and a reading counts if its first operands are the command's names. yargs gets those names first, and has no
 * choice left.
 */
import { inKebabCase, isOption, type NamedArgument, spellingsOf } from './arguments.js';
import { argumentsOf, type CliCommand, namesOf } from './command.js';

export type CommandCatalogue = {
  /** Whether the word is the name or an alias of a top-level command. */
  isCommand(word: string): boolean;
  /** Loads the command with this name, or all commands if there is none. */
  loadCommands(name: string | undefined): Promise<readonly CliCommand[]>;
};

type Reading = {
  /** The command, and its subcommand if it has one. */
  readonly path: readonly CliCommand[];
  /** The index of each name on the line. */
  readonly nameIndexes: readonly number[];
};

export type LocatedCommand = Reading & {
  /** The index of the first operand, even if it names no command. It is the length of the line if there is none. */
  readonly commandIndex: number;
};

/** Returns the argument that an option spells. Of combined short options, only the last can have a value. */
function declarationOf(declared: readonly NamedArgument[], word: string): NamedArgument | undefined {
  const name = /^--(?:no-)?([^=]*)/.exec(word)?.[1] ?? (/^-[A-Za-z]*/.exec(word)?.[0].at(-1) as string);
  return declared.find((argument) =>
    spellingsOf(argument).some((spelling) => spelling === name || spelling === inKebabCase(name)),
  );
}

const isBoolean = (word: string | undefined): boolean => word === 'true' || word === 'false';

/** Whether the word is an option that has no value attached, and is not negated. */
const isBareOption = (word: string): boolean => /^(--(?!no-)[A-Za-z][^=]*|-[A-Za-z]+)$/.test(word);

/**
 * Returns the indexes of the words that are neither options nor their values. An unknown option is refused later. For the
 * sake of that message, it is taken to have a value unless the next word is a name.
 */
export function operandIndexesOf(
  argv: readonly string[],
  declared: readonly NamedArgument[],
  isName: (word: string) => boolean = () => false,
): readonly number[] {
  const separatorIndex = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const indexes: number[] = [];
  for (let index = 0; index < argv.length; index++) {
    const [word, nextWord = '--'] = [argv[index] as string, argv[index + 1]];
    if (index > separatorIndex || (index < separatorIndex && !isOption(word))) indexes.push(index);
    else if (isBareOption(word) && !isOption(nextWord)) {
      const kind = declarationOf(declared, word)?.kind;
      if (kind === 'flag' ? isBoolean(nextWord) : kind !== undefined || !isName(nextWord)) index++;
    }
  }
  return indexes;
}

/** Reads the line as that of the last command of `path`. Returns nothing unless its first operands name that command. */
function readAs(argv: readonly string[], path: readonly CliCommand[]): readonly Reading[] {
  const isNameAt = (depth: number, word: string): boolean =>
    namesOf(path[depth] as CliCommand).includes(depth === 0 ? word.toLowerCase() : word);
  const isName = (word: string): boolean => path.some((_, depth) => isNameAt(depth, word));
  const nameIndexes = operandIndexesOf(argv, argumentsOf(path.at(-1)), isName).slice(0, path.length);
  const isMatch =
    nameIndexes.length === path.length && nameIndexes.every((index, depth) => isNameAt(depth, argv[index] as string));
  return isMatch ? [{ path, nameIndexes }] : [];
}

function readingsOf(argv: readonly string[], command: CliCommand): readonly Reading[] {
  const readings = (command.subcommands ?? []).flatMap((subcommand) => readAs(argv, [command, subcommand]));
  return readings.length > 0 ? readings : readAs(argv, [command]);
}

/** Whether the command can run, and declares every option before its last name. */
const isPlausible = (argv: readonly string[], { path, nameIndexes }: Reading): boolean =>
  path.at(-1)?.run !== undefined &&
  argv
    .slice(0, nameIndexes.at(-1))
    .every((word) => !isOption(word) || declarationOf(argumentsOf(path.at(-1)), word) !== undefined);

/** The path is empty if the line names no command, or could name two. Only the commands that it may name are loaded. */
export async function locateCommand(argv: readonly string[], catalogue: CommandCatalogue): Promise<LocatedCommand> {
  const isName = (word: string): boolean => catalogue.isCommand(word.toLowerCase());
  const words = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv;
  // A word that follows no option is an operand of every command, so the name cannot come after it.
  const lastIndex = words.findIndex((word, index) => !isOption(word) && !isBareOption(words[index - 1] ?? ''));
  const names = words.slice(0, lastIndex < 0 ? undefined : lastIndex + 1).filter(isName);
  const commands = await Promise.all(names.map((name) => catalogue.loadCommands(name.toLowerCase())));
  const readings = [...new Map(commands.flat().map((command) => [command.name, command])).values()].flatMap((command) =>
    readingsOf(words, command),
  );
  const plausible = readings.filter((reading) => isPlausible(words, reading));
  // A line without a plausible reading is refused, and the first reading only chooses the message.
  const reading = plausible.length > 1 ? undefined : (plausible[0] ?? readings[0]);
  const commandIndex = (reading?.nameIndexes ?? operandIndexesOf(words, argumentsOf(undefined), isName))[0];
  return { path: [], nameIndexes: [], ...reading, commandIndex: commandIndex ?? argv.length };
}

/** Moves the names of the command to the front of the line. */
export function withNamesFirst(argv: readonly string[], { nameIndexes }: Reading): readonly string[] {
  const isName = (index: number): boolean => nameIndexes.includes(index);
  const otherWords = argv.flatMap((word, index) => {
    if (isName(index)) return [];
    // An option before a name is a switch. It must not take the operand after the name as its value.
    const nextWord = argv.find((_, nextIndex) => nextIndex > index && !isName(nextIndex));
    return isName(index + 1) && isBareOption(word) && isBoolean(nextWord) ? `${word}=true` : word;
  });
  return [...nameIndexes.map((index) => argv[index] as string), ...otherWords];
}
