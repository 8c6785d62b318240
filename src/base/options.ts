/**
 * Descriptions of option objects. One description gives both the run-time check and the TypeScript type (`OptionsOf`), so that neither can have
 * an option that the other lacks. A misspelt or mistyped option is refused: ignoring it could turn a conditional write into an unconditional one.
 */
import { RingraftError } from './errors.js';
import { unknownNameMessage } from './name-suggestions.js';
import { warnOnce } from './warnings.js';

/** A write has at most one condition. The context is the causal context of a leaderless write. */
export type MeaningOfUndefined = 'no condition' | 'no context' | 'all keys' | 'no bound';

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
  /** Set if the option restricts its call: what `undefined` would mean, if it were not refused. */
  readonly meaningOfUndefined?: MeaningOfUndefined;
  /** Never set. It carries the type of the value for `OptionsOf`. */
  readonly type?: Value;
};

/** The kind of each option, by name. The comment on an option here is what an editor shows to the caller. */
export type OptionDescription = Readonly<Record<string, OptionKind>>;

/** Placeholders in a description for the key type and the value type of a bucket, which its codecs check. */
export type BucketKey = { readonly placeholder: 'key' };
export type BucketValue = { readonly placeholder: 'value' };

export type TypeOfKind<Kind, Key, Value> =
  Kind extends OptionKind<infer Type>
    ? [Type] extends [BucketKey]
      ? Key
      : [Type] extends [BucketValue]
        ? Value
        : Type
    : never;

/**
 * The type of the options that a description accepts. `Names` is never given. If the type were mapped directly over
 * `keyof Description`, the compiler's errors would spell out the description instead of the name of the alias.
 */
export type OptionsOf<Description, Key = never, Value = never, Names extends keyof Description = keyof Description> = {
  readonly [Name in Names]?: TypeOfKind<Description[Name], Key, Value> | undefined;
};

/** Like `OptionsOf`, but without an explicit `undefined`, for types that are also read, not only passed. */
export type ExactOptionsOf<
  Description,
  Key = never,
  Value = never,
  Names extends keyof Description = keyof Description,
> = {
  readonly [Name in Names]?: TypeOfKind<Description[Name], Key, Value>;
};

export type KnownOptions = {
  /** The noun for messages, as in "unknown option" or "unknown field". */
  readonly noun: string;
  readonly kinds: ReadonlyMap<string, OptionKind>;
};

export const knownOptions = (description: OptionDescription, noun = 'option'): KnownOptions => ({
  noun,
  kinds: new Map(Object.entries(description)),
});

export const optionKind = <Value>(expectedType: string, accepts: (value: unknown) => boolean): OptionKind<Value> => ({
  is: expectedType,
  accepts,
});

export const callbackOption = <Signature>(): OptionKind<Signature> =>
  optionKind('a function', (value) => typeof value === 'function');

export const objectOption = <Shape>(): OptionKind<Shape> =>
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
  object: objectOption<object>(),
  action: callbackOption<() => unknown>(),
  bucketKey: optionKind<BucketKey>('a key', anything.accepts),
  bucketValue: optionKind<BucketValue>('a value', anything.accepts),
  anything,
  unused,
} as const;

export const refusedOption = (refusal: string): OptionKind => ({ is: 'absent', accepts: () => false, refusal });

export const describeAllAs = (names: Iterable<string>, kind: OptionKind): OptionDescription =>
  Object.fromEntries([...names].map((name) => [name, kind]));

/** Options of other calls, which a program may pass in a shared object. `call` ignores them with a warning. */
export const optionsIgnoredBy = (methodName: string, names: Iterable<string>): OptionDescription =>
  describeAllAs(names, {
    ...unused,
    warning: `is ignored by ${methodName}`,
    // Ignoring a signal that is already aborted would run a call that its caller has cancelled.
    accepts: (value) => !(value instanceof AbortSignal && value.aborted),
    refusal: 'is already aborted',
  });

export const oneOf = <const Word extends string>(allowedValues: readonly Word[]): OptionKind<Word> => ({
  is: `one of ${allowedValues.join(', ')}`,
  accepts: (value) => allowedValues.includes(value as Word),
  words: allowedValues,
});

/**
 * Makes an option accept null at run time, with the same meaning as undefined. The option's type does not include null.
 */
export const orNull = <Value>(kind: OptionKind<Value>): OptionKind<Value> => ({
  ...kind,
  accepts: (value) => value === null || kind.accepts(value),
});

/** For an option without which a call does more. It must have a value if it is named. */
export const restricting = <Value>(
  kind: OptionKind<Value>,
  meaningOfUndefined: MeaningOfUndefined,
): OptionKind<Value> => ({
  ...kind,
  meaningOfUndefined,
});

const adviceByMeaning: Readonly<Record<MeaningOfUndefined, string>> = {
  'no condition': 'Use revision 0 for a key that must not exist, or leave it out to write without a condition',
  'no context': 'Use an empty context for a key that was not found, or leave it out to replace all values',
  'all keys': 'Leave it out to select everything',
  'no bound': 'Leave it out for a range without bounds',
};

/**
 * For an option that is named but undefined or null: returns an error if the call would do more for that reason. It does
 * not if it has another condition, or its range has the other bound.
 */
export function validateMissingRestriction(
  name: string,
  options: Readonly<Record<string, unknown>>,
  { kinds, noun }: KnownOptions,
): RingraftError | undefined {
  const meaningOfUndefined = kinds.get(name)?.meaningOfUndefined;
  if (meaningOfUndefined === undefined) return undefined;
  const missing = options[name];
  if (meaningOfUndefined === 'no condition' || meaningOfUndefined === 'no bound') {
    for (const otherName in options) {
      const [value, kind] = [options[otherName], kinds.get(otherName)];
      const isSet = kind?.is === optionKinds.flag.is ? value === true : value !== missing;
      if (isSet && kind?.meaningOfUndefined === meaningOfUndefined) return undefined;
    }
  }
  const message = `the ${noun} ${name} is ${missing}. ${adviceByMeaning[meaningOfUndefined]}`;
  return new RingraftError('BAD_REQUEST', message, { fields: { [noun]: name } });
}

/**
 * Returns an error for the first mistake in `options`, or undefined if there is none. An undefined value counts as
 * absent, unless that widens the call. This runs for every operation that has options, so it allocates nothing when they
 * are valid.
 */
export function validateOptions(options: unknown, spec: KnownOptions): RingraftError | undefined {
  if (!isRecord(options)) {
    return new RingraftError('BAD_REQUEST', `${spec.noun}s must be an object, not ${describeValue(options)}`);
  }
  const { kinds } = spec;
  for (const name in options) {
    const value = options[name];
    const kind = kinds.get(name);
    if (value === undefined) {
      const error = kind?.meaningOfUndefined && validateMissingRestriction(name, options, spec);
      if (error !== undefined) return error;
      continue;
    }
    if (kind?.accepts(value)) {
      if (kind.warning !== undefined) warnOnce(`the ${spec.noun} ${name} ${kind.warning}`);
      continue;
    }
    // Some libraries add enumerable properties to `Object.prototype`.
    if (kind === undefined && name in Object.prototype) continue;
    return new RingraftError('BAD_REQUEST', invalidOptionMessage(name, value, spec), { fields: { [spec.noun]: name } });
  }
  return undefined;
}

/**
 * Returns the options as own properties, so that spreading loses none: a caller's object may inherit options or have
 * getters.
 */
export const withOwnProperties = <Options>(options: Options): Options =>
  options != null && !isPlainObject(options) && isRecord(options) ? (flattenOptions(options) as Options) : options;

/** Like `withOwnProperties`, but throws BAD_REQUEST for the first mistake. */
export function checkedOptions<Options extends object>(options: Options, spec: KnownOptions): Options {
  const flatOptions = withOwnProperties(options);
  const validationError = validateOptions(flatOptions, spec);
  if (validationError !== undefined) throw validationError;
  return flatOptions;
}

/** Ignoring these changes how long a call may take, but not its result. */
export const deadlineOptionNames = ['timeout', 'timeoutMs', 'signal'];

/**
 * For a method that takes no options: throws BAD_REQUEST if one of its surplus arguments is an object with an option that is
 * not `ignoredNames`. Other surplus arguments are accepted, such as those that `Array.map` passes to its callback.
 */
export function refuseExtraOptions(
  method: string,
  extraArguments: readonly unknown[],
  ignoredNames = deadlineOptionNames,
): void {
  for (const argument of extraArguments.filter(isRecord)) {
    const spec = knownOptions(optionsIgnoredBy(method.replace(/,$/, ''), ignoredNames));
    const name = validateOptions(flattenOptions(argument), spec)?.fields.option;
    if (name === undefined) continue;
    throw new RingraftError('BAD_REQUEST', `${method} does not accept the option ${name}`, {
      fields: { option: name },
    });
  }
}

/** Throws BAD_REQUEST, naming the argument, unless its value is of this kind. */
export function checkArgument(name: string, value: unknown, kind: OptionKind): void {
  if (!kind.accepts(value))
    throw new RingraftError('BAD_REQUEST', `${name} must be ${kind.is}, not ${describeValue(value)}`);
}

const isPlainObject = (value: object): boolean => Object.getPrototypeOf(value) === Object.prototype;

/** The name of a value's built-in class: `Object` also for instances of a program's own classes. */
export const builtInClassNameOf = (value: object): string =>
  Object.prototype.toString.call(value).slice('[object '.length, -1);

/**
 * Whether the value is an object whose properties are its content. A `Map`, a `Date` or a promise is not, and would
 * otherwise look like an empty object.
 */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  if (typeof value !== 'object' || value === null) return false;
  return isPlainObject(value) || ['Object', 'Module'].includes(builtInClassNameOf(value));
}

function flattenOptions(options: Readonly<Record<string, unknown>>): object {
  const names = new Set<string>();
  for (const name in options) names.add(name);
  // Class getters are not enumerable, so walk the prototype chain, up to but excluding `Object.prototype`.
  for (
    let prototype: object = options;
    Object.getPrototypeOf(prototype) !== null;
    prototype = Object.getPrototypeOf(prototype)
  ) {
    for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      if (get !== undefined) names.add(name);
    }
  }
  return Object.fromEntries([...names].map((name) => [name, options[name]]));
}

const supportedNames = ({ kinds }: KnownOptions): string[] =>
  [...kinds].filter(([, { refusal, isUnused }]) => refusal === undefined && isUnused !== true).map(([name]) => name);

function invalidOptionMessage(name: string, value: unknown, spec: KnownOptions): string {
  const kind = spec.kinds.get(name);
  if (kind === undefined) return unknownNameMessage(spec.noun, name, supportedNames(spec));
  if (kind.refusal !== undefined) return `${name} ${kind.refusal}`;
  if (kind.words !== undefined && typeof value === 'string') return unknownNameMessage(name, value, kind.words);
  return `${name} must be ${kind.is}, not ${kind.isSecret === true ? typeof value : describeValue(value)}`;
}

const maxQuotedTextLength = 40;

/** Describes a value of the wrong type for an error message. */
export function describeValue(value: unknown): string {
  if (typeof value === 'string') return `the text ${JSON.stringify(value.slice(0, maxQuotedTextLength))}`;
  if (Array.isArray(value)) return 'a list';
  if (ArrayBuffer.isView(value)) return 'bytes';
  if (typeof value === 'object' && value !== null)
    return isRecord(value) ? 'an object' : `a ${builtInClassNameOf(value)}`;
  if (typeof value === 'bigint') return `the bigint ${value}`;
  return typeof value === 'function' ? 'a function' : String(value);
}
