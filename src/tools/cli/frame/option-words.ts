/**
 * The options of a line as the user typed them. yargs reports only their values, but a message must quote the spelling, and
 * some spellings that yargs accepts are mistakes.
 */
import { inCamelCase, type NamedArgument, needsValue, spellingsOf } from './arguments.js';

export type OptionWord = {
  readonly word: string;
  /** The word without its value, such as `--dry-run` or `-yp`. */
  readonly spelling: string;
  /** Undefined if the command has no such option. */
  readonly argument: NamedArgument | undefined;
  readonly isNegated: boolean;
  /** The value within the word, as in `--limit=5` and `-n5`. */
  readonly attachedValue: string | undefined;
  /** The word after this one, unless that is an option. */
  readonly nextWord: string | undefined;
};

/** Any other word is data, even if it begins with a dash, as `-5`, `- milk` and `-----BEGIN` do. */
export const isOption = (word: string): boolean => /^--?[A-Za-z]/.test(word);

/** Whether the word is an option that may take the next word as its value. */
export const isBareOption = (word: string): boolean => /^(--(?!no-)[A-Za-z][^=]*|-[A-Za-z]+)$/.test(word);

const findArgument = (declared: readonly NamedArgument[], name: string | undefined): NamedArgument | undefined =>
  declared.find((argument) =>
    spellingsOf(argument).some((spelling) => [spelling, inCamelCase(spelling)].includes(name ?? '')),
  );

type Spelling = Pick<OptionWord, 'spelling' | 'argument' | 'isNegated' | 'attachedValue'>;

function longSpelling(declared: readonly NamedArgument[], word: string): Spelling {
  const [, spelling = word, negation, name, attachedValue] = /^(-+(no-)?([^=]*))(?:=(.*))?$/s.exec(word) ?? [];
  return { spelling, argument: findArgument(declared, name), isNegated: negation !== undefined, attachedValue };
}

/** Short options can be combined, and only the last one can have a value. `-h` stands alone, so `-hy` is no request for help. */
function shortSpelling(declared: readonly NamedArgument[], word: string): Spelling {
  const [, letters = '', valueAfterEquals, adjoiningValue] =
    /^-([A-Za-z]+)(?:=(.*)|(\d+(?:\.\d*)?|[^\w.].*))?$/s.exec(word) ?? [];
  const switches = [...letters].map((letter) => findArgument(declared, letter));
  const argument = switches.pop();
  const isValid =
    switches.every((each) => each?.kind === 'flag') &&
    (letters === 'h' || !letters.includes('h')) &&
    (adjoiningValue === undefined || argument?.kind !== 'flag');
  if (!isValid || argument === undefined)
    return {
      spelling: word.split('=', 1)[0] as string,
      argument: undefined,
      isNegated: false,
      attachedValue: undefined,
    };
  return { spelling: `-${letters}`, argument, isNegated: false, attachedValue: valueAfterEquals ?? adjoiningValue };
}

/** `words` is the line before `--`. */
export const optionWordsOf = (declared: readonly NamedArgument[], words: readonly string[]): readonly OptionWord[] =>
  words.flatMap((word, index) => {
    const typed = word.startsWith('--') ? longSpelling(declared, word) : shortSpelling(declared, word);
    // yargs would read `---yes` as an option, so it cannot be data like other words with three dashes.
    if (!isOption(word) && !(word.startsWith('---') && typed.argument !== undefined)) return [];
    const isMisspelt = !isOption(word) || (typed.isNegated && typed.attachedValue !== undefined);
    const following = words[index + 1];
    const nextWord = following === undefined || isOption(following) ? undefined : following;
    return { ...typed, ...(isMisspelt && { argument: undefined }), word, nextWord };
  });

/** Whether the option needs a value and has none. */
export const lacksValue = ({ argument, isNegated, attachedValue, nextWord }: OptionWord): boolean =>
  argument !== undefined && needsValue(argument) && !isNegated && (attachedValue ?? nextWord) === undefined;
