/**
 * The declarations of operands and options, and the typed values that a command gets for them. A declaration is the only
 * place that describes an argument: the help, the environment variable and the checks of the line are derived from it.
 */
import { tryParseSwitch } from '../../../base/text/index.js';
import type { Io } from '../../terminal/index.js';

/** Throws for an invalid text. `label` is the argument as a message names it, such as `--limit`. */
export type ArgumentParser<Value> = (text: string, label: string) => Value;

type ArgumentRules = {
  /** The name on the command line, if it is not the declaration's key in kebab case. */
  readonly name?: string;
  readonly alias?: string | undefined;
  readonly default?: string;
  /** What the help shows as the default, if the command itself chooses one. */
  readonly defaultDescription?: string;
  readonly isRequired?: boolean;
  /** `--NAME` without a value is allowed, and gives the option the empty text. */
  readonly isValueOptional?: boolean;
  /** `--no-NAME` is allowed although the option takes a value, and gives it the text `false`. */
  readonly isNegatable?: boolean;
  /** The `KVCTL_...` variable is ignored, because it may be meant for another command. */
  readonly ignoresEnvironment?: boolean;
  /** Repeated values, or those that the function accepts, are joined with commas. Otherwise the last one wins. */
  readonly repeats?: true | ((text: string) => boolean);
  /**
   * The argument selects what the command acts on. An empty value is refused, because it may come from an unset shell
   * variable. A second value is refused too, as the user may expect both to apply.
   */
  readonly selects?: boolean;
  /** The empty text is a value of this selector like any other, such as the name of a column. */
  readonly mayBeEmpty?: boolean;
  /** The advice for an empty selector, if leaving the selector out does not select everything. */
  readonly emptyAdvice?: string;
  /** A second value is refused with this advice. */
  readonly repetitionAdvice?: string;
  /** The argument gives the value to store, or a program with its arguments. Either is easily mistaken for an option. */
  readonly gives?: 'value' | 'program';
};

type ParsingRules<Value> = ArgumentRules & { readonly parse?: ArgumentParser<Value> };

type AlwaysPresent = { readonly default: string } | { readonly isRequired: true };

export type Argument<Value = unknown> = ArgumentRules & {
  readonly kind: 'operand' | 'operands' | 'option' | 'choice' | 'flag';
  readonly describe: string;
  readonly choices?: readonly string[];
  /** Converts the value from the line or the environment, which is undefined if the argument is absent. */
  readonly read: (parsed: unknown, label: string) => Value;
};

/** Arguments by the key under which the command reads them. Operands stand in the order of the command line. */
export type Declarations = { readonly [key: string]: Argument };

/**
 * The values of declared arguments. A parser runs when the command reads its value. So the command decides which of two
 * faults it reports, and an environment variable for an option that it does not need cannot make it fail.
 */
export type Arguments<Declared extends Declarations> = {
  readonly [Key in keyof Declared]: ReturnType<NonNullable<Declared[Key]>['read']>;
} & {
  /** Whether a value-taking option is on the command line, as opposed to a default or an environment variable. */
  readonly isOnCommandLine: (key: keyof Declared) => boolean;
};

const textArgument = (
  kind: Argument['kind'],
  describe: string,
  { parse = (text) => text, ...rules }: ParsingRules<unknown> & Pick<Argument, 'choices'>,
): Argument => ({
  ...rules,
  kind,
  describe,
  read: (parsed, label) => (parsed === undefined ? undefined : parse(String(parsed), label)),
});

/** `<NAME>` */
export const operand = <Value = string>(describe: string, rules: ParsingRules<Value> = {}) =>
  textArgument('operand', describe, { ...rules, isRequired: true }) as Argument<NoInfer<Value>>;

/** `[NAME]` */
export const optionalOperand = <Value = string>(describe: string, rules: ParsingRules<Value> = {}) =>
  textArgument('operand', describe, rules) as Argument<NoInfer<Value> | undefined>;

/** `[NAME..]`, or `<NAME..>` if at least one is required. */
export const operands = (describe: string, rules: ArgumentRules = {}): Argument<readonly string[]> => ({
  ...rules,
  kind: 'operands',
  describe,
  read: (parsed = []) => parsed as readonly string[],
});

/** `--NAME VALUE` */
export function option<Value = string>(
  describe: string,
  rules: ParsingRules<Value> & AlwaysPresent,
): Argument<NoInfer<Value>>;
export function option<Value = string>(
  describe: string,
  rules?: ParsingRules<Value>,
): Argument<NoInfer<Value> | undefined>;
export function option(describe: string, rules: ParsingRules<unknown> = {}): Argument {
  return textArgument('option', describe, rules);
}

/** `--NAME A,B`. The list is empty only if the option is absent. */
export const listOption = (describe: string, rules: ArgumentRules = {}): Argument<readonly string[]> => ({
  ...option(describe, rules),
  read: (parsed) => (parsed === undefined ? [] : String(parsed).split(',')),
});

/** `--NAME WORD`, with one of a fixed set of words. */
export function choice<Word extends string>(
  describe: string,
  choices: readonly Word[],
  rules: ArgumentRules & { readonly default: NoInfer<Word> },
): Argument<Word>;
export function choice<Word extends string>(
  describe: string,
  choices: readonly Word[],
  rules?: ArgumentRules,
): Argument<Word | undefined>;
export function choice(describe: string, choices: readonly string[], rules: ArgumentRules = {}): Argument {
  return textArgument('choice', describe, { ...rules, choices });
}

/** `--NAME` is true, `--no-NAME` is false, and without either the value is undefined. */
export const optionalFlag = (describe: string, rules: ArgumentRules = {}): Argument<boolean | undefined> => ({
  ...rules,
  kind: 'flag',
  describe,
  read: (parsed) => (typeof parsed === 'boolean' ? parsed : undefined),
});

/** `--NAME`, which is false unless it is given. */
export const flag = (describe: string, rules: ArgumentRules = {}): Argument<boolean> => ({
  ...optionalFlag(describe, rules),
  read: (parsed) => parsed === true,
});

export const inCamelCase = (name: string): string =>
  name.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());

export const inKebabCase = (name: string): string => name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

export const envVariableOf = (name: string): string => `KVCTL_${name.replaceAll('-', '_').toUpperCase()}`;

export const isOperand = ({ kind }: Argument): boolean => kind === 'operand' || kind === 'operands';

export const needsValue = ({ kind, isValueOptional }: Argument): boolean => kind !== 'flag' && !isValueOptional;

/** Whether the argument takes a value and has no fixed choices. */
export const isFreeText = ({ kind }: Argument): boolean => kind !== 'flag' && kind !== 'choice';

export type NamedArgument = Argument & { readonly key: string; readonly name: string };

export const namedArguments = (declarations: Declarations = {}): readonly NamedArgument[] =>
  Object.entries(declarations).map(([key, argument]) => ({
    ...argument,
    key,
    name: argument.name ?? (isOperand(argument) ? key : inKebabCase(key)),
  }));

/**
 * Only the variables of the running command's options are read. yargs' own `env` treats every variable with the prefix as
 * an option, and so would reject those meant for other commands. The invalid value of a switch stays a string.
 */
export function defaultOf(argument: NamedArgument, env: Io['env']): string | boolean | undefined {
  const text = env[envVariableOf(argument.name)];
  if (!text || argument.ignoresEnvironment || isOperand(argument)) return argument.default;
  return argument.kind === 'flag' ? (tryParseSwitch(text) ?? text) : text;
}

export const spellingsOf = ({ name, alias }: NamedArgument): readonly string[] =>
  alias === undefined ? [name] : [name, alias];

/** The values of a line by the names of their arguments, before any parser has run. Only the frame sees them. */
export type ArgumentValues = Readonly<Record<string, unknown>>;

/** `typedNames` are the names of the value-taking options on the command line. */
export function readArguments<Declared extends Declarations>(
  declarations: Declared,
  parsed: ArgumentValues,
  typedNames: readonly string[],
): Arguments<Declared> {
  const declared = namedArguments(declarations);
  const typedKeys = declared.filter(({ name }) => typedNames.includes(name)).map(({ key }) => key);
  const values = { isOnCommandLine: (key: string) => typedKeys.includes(key) };
  for (const argument of declared) {
    const { key, name, read } = argument;
    const label = isOperand(argument) ? `the ${name}` : `--${name}`;
    Object.defineProperty(values, key, { enumerable: true, get: () => read(parsed[name], label) });
  }
  return values as Arguments<Declared>;
}
