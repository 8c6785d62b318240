/**
 * Descriptions of option objects. One description gives both the run-time check and the TypeScript type (`OptionsOf`), so that neither can have
 * an option that the other lacks. A misspelt or mistyped option is refused: ignoring it could turn a conditional write into an unconditional one.
 */
import { RingraftError } from './errors.js';
import { resembles, unknownName } from './known-names.js';
import { warnOnce } from './warnings.js';

export type OptionKind<Value = unknown> = {
  /** The expected type in words, for error messages. */
  readonly is: string;
  readonly accepts: (value: unknown) => boolean;
  /** The accepted values, if the option is an enumeration. */
  readonly words?: readonly string[];
  /** The value may contain a password, so no message includes it. */
  readonly isSecret?: boolean;
  /** Why the option is refused, if `accepts` is false. */
  readonly refusal?: string;
  /** The option is accepted but ignored, and never suggested. Ignoring it weakens no guarantee. */
  readonly isUnused?: boolean;
  /** Why an unused option is ignored, if the caller should be warned. */
  readonly warning?: string;
  /** Never set. It carries the type of the value for `OptionsOf`. */
  readonly type?: Value;
};

/** The kind of each option, by name. The comment on an option here is what an editor shows to the caller. */
export type OptionDescription = Readonly<Record<string, OptionKind>>;

/** Placeholders in a description for the key type and the value type of a bucket, which its codecs check. */
export type BucketKey = { readonly placeholder: 'key' };
export type BucketValue = { readonly placeholder: 'value' };

type TypeOfKind<Kind, Key, Value> =
  Kind extends OptionKind<infer Type>
    ? [Type] extends [BucketKey]
      ? Key
      : [Type] extends [BucketValue]
        ? Value
        : Type
    : never;

/** The type of the options that a description accepts. */
export type OptionsOf<Description, Key = never, Value = never> = {
  readonly [Name in keyof Description]?: TypeOfKind<Description[Name], Key, Value> | undefined;
};

/** Like `OptionsOf`, but without an explicit `undefined`, for types that are also read, not only passed. */
export type ExactOptionsOf<Description, Key = never, Value = never> = {
  readonly [Name in keyof Description]?: TypeOfKind<Description[Name], Key, Value>;
};

export type KnownOptions = {
  /** The noun for messages, as in "unknown option" or "unknown field". */
  readonly noun: string;
  readonly kinds: ReadonlyMap<string, OptionKind>;
  /** If set, an unknown name that resembles no option causes a warning about this call, instead of an error. */
  readonly lenientCall?: string;
};

export const knownOptions = (description: OptionDescription, noun = 'option'): KnownOptions => ({
  noun,
  kinds: new Map(Object.entries(description)),
});

/**
 * For a call that writes no key, and that release 0.2 let programs give any wider object, such as their own configuration.
 * TypeScript accepts such an object too.
 */
export const lenientOptions = (call: string, description: OptionDescription): KnownOptions => ({
  ...knownOptions(description),
  lenientCall: call,
});

export const optionKind = <Value>(is: string, accepts: (value: unknown) => boolean): OptionKind<Value> => ({
  is,
  accepts,
});

export const callback = <Signature>(): OptionKind<Signature> =>
  optionKind('a function', (value) => typeof value === 'function');

export const anObject = <Shape>(): OptionKind<Shape> =>
  optionKind('an object', (value) => typeof value === 'object' && value !== null);

const number = optionKind<number>('a number', (value) => typeof value === 'number' && !Number.isNaN(value));
const text = optionKind<string>('text', (value) => typeof value === 'string');
const secret: OptionKind<string> = { ...text, isSecret: true };
const anything = optionKind<unknown>('anything', () => true);
const unused: OptionKind = { ...anything, isUnused: true };

export const optionKinds = {
  flag: optionKind<boolean>('true or false', (value) => typeof value === 'boolean'),
  number,
  positiveCount: optionKind<number>('a number of at least 1', (value) => typeof value === 'number' && value >= 1),
  text,
  secret,
  milliseconds: optionKind<number>('a number of milliseconds', number.accepts),
  bytes: optionKind<Uint8Array>('bytes, such as Buffer.from("text")', ArrayBuffer.isView),
  textOrBytes: optionKind<string | Uint8Array>(
    'text or bytes',
    (value) => text.accepts(value) || ArrayBuffer.isView(value),
  ),
  path: optionKind<string>('a path', (value) => text.accepts(value) || value instanceof URL),
  signal: optionKind<AbortSignal>('an AbortSignal', (value) => value instanceof AbortSignal),
  object: anObject<object>(),
  action: callback<() => unknown>(),
  bucketKey: optionKind<BucketKey>('a key', anything.accepts),
  bucketValue: optionKind<BucketValue>('a value', anything.accepts),
  anything,
  unused,
} as const;

export const refused = (refusal: string): OptionKind => ({ is: 'absent', accepts: () => false, refusal });

export const kindsOfAll = (names: Iterable<string>, kind: OptionKind): OptionDescription =>
  Object.fromEntries([...names].map((name) => [name, kind]));

/** Options of other calls, which a program may pass in a shared object. `call` ignores them with a warning. */
export const ignoredBy = (call: string, names: Iterable<string>): OptionDescription =>
  kindsOfAll(names, {
    ...unused,
    warning: `is ignored by ${call}`,
    // Ignoring a signal that is already aborted would run a call that its caller has cancelled.
    accepts: (value) => !(value instanceof AbortSignal && value.aborted),
    refusal: 'is already aborted',
  });

export const oneOf = <const Word extends string>(words: readonly Word[]): OptionKind<Word> => ({
  is: `one of ${words.join(', ')}`,
  accepts: (value) => words.includes(value as Word),
  words,
});

/**
 * Makes an option accept null at run time, with the same meaning as undefined. The option's type does not include null.
 */
export const orNull = <Value>(kind: OptionKind<Value>): OptionKind<Value> => ({
  ...kind,
  accepts: (value) => value === null || kind.accepts(value),
});

/**
 * Returns an error for the first mistake in `options`, or undefined if there is none. An undefined value counts as
 * absent. This runs for every operation that has options, so it allocates nothing when they are valid.
 */
export function wrongOption(options: unknown, known: KnownOptions): RingraftError | undefined {
  if (!isRecord(options)) {
    return new RingraftError('BAD_REQUEST', `${known.noun}s must be an object, not ${described(options)}`);
  }
  const { kinds } = known;
  for (const name in options) {
    const value = options[name];
    if (value === undefined) continue;
    const kind = kinds.get(name);
    if (kind?.accepts(value)) {
      if (kind.warning !== undefined) warnOnce(`the ${known.noun} ${name} ${kind.warning}`);
      continue;
    }
    // Some libraries add enumerable properties to `Object.prototype`.
    if (kind === undefined && name in Object.prototype) continue;
    if (kind === undefined && known.lenientCall !== undefined && !resembles(name, usedNames(known))) {
      warnOnce(`${known.lenientCall} ignores the ${mistakeIn(name, value, known)}`);
      continue;
    }
    return new RingraftError('BAD_REQUEST', mistakeIn(name, value, known), { fields: { [known.noun]: name } });
  }
  return undefined;
}

/**
 * Returns the options as own properties, so that spreading loses none: a caller's object may inherit options or have
 * getters.
 */
export const ownOptions = <Options>(options: Options): Options =>
  options != null && !isPlain(options) && isRecord(options) ? (flattened(options) as Options) : options;

/** Like `ownOptions`, but throws BAD_REQUEST for the first mistake. */
export function checkedOptions<Options extends object>(options: Options, known: KnownOptions): Options {
  const own = ownOptions(options);
  const wrong = wrongOption(own, known);
  if (wrong !== undefined) throw wrong;
  return own;
}

/** Ignoring these changes how long a call may take, but not its result. */
export const deadlineOptions = ['timeout', 'timeoutMs', 'signal'];

/**
 * For a method that takes no options: throws BAD_REQUEST if one of its surplus arguments is an object with an option that is
 * not `ignored`. Other surplus arguments are accepted, such as those that `Array.map` passes to its callback.
 */
export function refuseOptions(method: string, surplus: readonly unknown[], ignored = deadlineOptions): void {
  for (const argument of surplus.filter(isRecord)) {
    const known = knownOptions(ignoredBy(method.replace(/,$/, ''), ignored));
    const name = wrongOption(flattened(argument), known)?.fields.option;
    if (name === undefined) continue;
    throw new RingraftError('BAD_REQUEST', `${method} does not accept the option ${name}`, {
      fields: { option: name },
    });
  }
}

/** Throws BAD_REQUEST, naming the argument, unless its value is of this kind. */
export function checkArgument(name: string, value: unknown, kind: OptionKind): void {
  if (!kind.accepts(value))
    throw new RingraftError('BAD_REQUEST', `${name} must be ${kind.is}, not ${described(value)}`);
}

const isPlain = (value: object): boolean => Object.getPrototypeOf(value) === Object.prototype;

/** The name of a value's built-in class: `Object` also for instances of a program's own classes. */
const tagOf = (value: object): string => Object.prototype.toString.call(value).slice('[object '.length, -1);

/**
 * Whether the value is an object whose properties are its content. A `Map`, a `Date` or a promise is not, and would
 * otherwise look like an empty object.
 */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  return isPlain(value) || ['Object', 'Module'].includes(tagOf(value));
}

function flattened(options: Readonly<Record<string, unknown>>): object {
  const names = new Set<string>();
  for (const name in options) names.add(name);
  // Class getters are not enumerable, so walk the prototype chain, up to but excluding `Object.prototype`.
  for (let from: object = options; Object.getPrototypeOf(from) !== null; from = Object.getPrototypeOf(from)) {
    for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(from))) {
      if (get !== undefined) names.add(name);
    }
  }
  return Object.fromEntries([...names].map((name) => [name, options[name]]));
}

const usedNames = ({ kinds }: KnownOptions): string[] =>
  [...kinds].filter(([, { refusal, isUnused }]) => refusal === undefined && isUnused !== true).map(([name]) => name);

function mistakeIn(name: string, value: unknown, known: KnownOptions): string {
  const kind = known.kinds.get(name);
  if (kind === undefined) return unknownName(known.noun, name, usedNames(known));
  if (kind.refusal !== undefined) return `${name} ${kind.refusal}`;
  if (kind.words !== undefined && typeof value === 'string') return unknownName(name, value, kind.words);
  return `${name} must be ${kind.is}, not ${kind.isSecret === true ? typeof value : described(value)}`;
}

const longestShownText = 40;

/** Describes a value of the wrong type for an error message. */
export function described(value: unknown): string {
  if (typeof value === 'string') return `the text ${JSON.stringify(value.slice(0, longestShownText))}`;
  if (Array.isArray(value)) return 'a list';
  if (ArrayBuffer.isView(value)) return 'bytes';
  if (typeof value === 'object' && value !== null) return isRecord(value) ? 'an object' : `a ${tagOf(value)}`;
  return typeof value === 'function' ? 'a function' : String(value);
}
