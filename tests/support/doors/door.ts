/**
 * The interface of a "door", the adapter through which the conformance tests call one API of the product, and the code
 * that all adapters share.
 */
import { isRingraftError } from '../../../src/index.js';
import {
  type CallOutcome,
  hourMs,
  type ModelCall,
  type ModelFields,
  type ModelOp,
  type OptionName,
  type OptionType,
  optionsOf,
  optionTypes,
} from './vocabulary.js';

export type OptionNames = Partial<Record<OptionName, string>>;

export type Door = {
  readonly name: string;
  readonly ops: readonly ModelOp[];
  /**
   * The API's spelling of each of its options. A name in parentheses is a positional argument, which cannot be
   * misspelt.
   */
  readonly names: (op: ModelOp) => OptionNames;
  /** Options that the API has, but not with this operation. It must refuse them there. */
  readonly unsupportedOptions?: Partial<Record<ModelOp, readonly OptionName[]>>;
  /** Options of other operations that the API accepts, because the result is the same without them. */
  readonly ignoredOptions?: (op: ModelOp) => readonly OptionName[];
  /** Names that the adapter itself sends with an operation, such as `key`. */
  readonly adapterNames?: (op: ModelOp) => readonly string[];
  /** Fields of the model's outcome that the API does not report. */
  readonly omittedFields?: (op: ModelOp) => readonly string[];
  /** Whether the API can express this call. */
  readonly canExpress?: (call: ModelCall) => boolean;
  /** Whether the value would arrive as a mistyped one. In a header, for instance, 7 is good text. */
  readonly canMistype: (op: ModelOp, option: OptionName, value: unknown) => boolean;
  /**
   * The names that the product accepts with an operation, for an API whose refusal of an unknown name does not list
   * them.
   */
  readonly acceptedNames?: (op: ModelOp) => Promise<readonly string[]>;
  /** The wire format has numbers in place of names, so a refusal cannot name an unknown field. */
  readonly hasNumericFields?: boolean;
  readonly send: (call: ModelCall) => Promise<CallOutcome>;
};

/** A timeout so long that no verdict depends on the machine's speed. */
export const hangTimeoutMs = 600_000;

const supportedOptionsByDoor = new WeakMap<Door, Partial<Record<ModelOp, readonly OptionName[]>>>();

/** Cached, because the generator asks for every call that it draws. */
export function supportedOptionsOf(door: Door, op: ModelOp): readonly OptionName[] {
  const optionsByOp = supportedOptionsByDoor.get(door) ?? {};
  supportedOptionsByDoor.set(door, optionsByOp);
  const isSupported = (option: OptionName): boolean =>
    door.names(op)[option] !== undefined && !door.unsupportedOptions?.[op]?.includes(option);
  optionsByOp[op] ??= optionsOf(op).filter(isSupported);
  return optionsByOp[op];
}

export const unknownOption = 'zzzzzzzz';
export const isPositional = (name: string): boolean => name.startsWith('(');
export const misspell = (name: string): string => `${name}${name.at(-1)}`;
export const sameNames = (...options: readonly OptionName[]): OptionNames =>
  Object.fromEntries(options.map((option) => [option, option]));

export const whereNames: OptionNames = {
  equals: '(value)',
  eq: 'eq',
  above: 'gt',
  atLeast: 'gte',
  below: 'lt',
  atMost: 'lte',
  startsWith: 'prefix',
};
export const comparisonNames: OptionNames = {
  is: 'is',
  hasRevision: 'revision',
  hasValue: 'value',
  hasNumber: 'number',
};

export type OptionEncoder = (value: unknown, type: OptionType, option: OptionName) => unknown;

/** The options of a call under the API's names, with the call's injected mistake. */
export function spellOptions(
  call: ModelCall,
  names: OptionNames,
  encode: OptionEncoder = (value) => value,
): Record<string, unknown> {
  const { mistake } = call;
  const fields: Record<string, unknown> = mistake?.type === 'unknown' ? { [unknownOption]: 'x' } : {};
  for (const [option, value] of Object.entries(call.options) as [OptionName, unknown][]) {
    const name = names[option] ?? option;
    if (mistake?.option === option && mistake.type === 'mistyped') fields[name] = mistake.value;
    else if (mistake?.option === option && mistake.type === 'misspelt') {
      fields[misspell(name)] = encode(value, optionTypes[option], option);
    } else fields[name] = encode(value, optionTypes[option], option);
  }
  return fields;
}

/** Builds `{ age: { gte: 18 } }`. The fields of `extraFields` are added next to the conditions. */
export function whereOf({ parts: [where] = [] }: ModelCall): ModelFields {
  if (where === undefined) return {};
  const conditions = spellOptions(where, whereNames);
  return { [where.key]: '(value)' in conditions ? conditions['(value)'] : conditions };
}

export const bytesOf = (text: unknown): Buffer => Buffer.from(String(text), 'latin1');
export const isPlainText = (text: string): boolean => /^[ -~]*$/.test(text);

/** TTLs are whole hours, and a run is shorter than one. */
const roundUpToHours = (ms: number): number => Math.ceil(ms / hourMs - 0.01) * hourMs;

function normalizeField(name: string, value: unknown): readonly [string, unknown] {
  if (name.endsWith('B64'))
    return [name.slice(0, -'B64'.length), normalizeResult(Buffer.from(String(value), 'base64'))];
  if (name === 'expiresAtMs') return ['ttlMs', roundUpToHours(Number(value) - Date.now())];
  if (name === 'ttlMs') return [name, value === -1 ? undefined : roundUpToHours(Number(value)) + 0];
  if (name === 'value' && typeof value === 'number') return ['number', value];
  if (name === 'keys' || name === 'siblings') return [name, (normalizeResult(value) as string[]).sort()];
  return [name, normalizeResult(value)];
}

/** A result in the model's terms: bytes as Latin-1 text, expiry as a TTL. */
export function normalizeResult(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) return value.map(normalizeResult);
  if (typeof value !== 'object' || value === null) return value;
  if ('base64' in value) return normalizeResult(Buffer.from(String(value.base64), 'base64'));
  const fields = Object.entries(value).filter(([, fieldValue]) => fieldValue !== undefined && fieldValue !== null);
  return Object.fromEntries(fields.map(([name, fieldValue]) => normalizeField(name, fieldValue)));
}

/** The TypeScript clients give undefined for a missing key. */
export const outcomeOf = (result: unknown): CallOutcome =>
  result === undefined ? { found: false } : (normalizeResult(result) as CallOutcome);

export function failureOf(error: unknown): CallOutcome {
  if (!isRingraftError(error)) return { error: { code: 'not a RingraftError', message: String(error) } };
  const { code, happened, message, fields } = error;
  return { error: { ...fields, code, happened, message } };
}

export const sortByName = (buckets: unknown): unknown =>
  (buckets as { readonly name: string }[]).sort((one, other) => (one.name < other.name ? -1 : 1));

export const namesListedIn = ({ error }: CallOutcome): readonly string[] | undefined =>
  /(?:expected one of:|valid (?:fields|headers):|index condition must be one of) (.*?)(?:, not ".*)?$/
    .exec(String(error?.message))?.[1]
    ?.split(', ')
    .filter(Boolean);
