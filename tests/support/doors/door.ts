/**
 * The interface of a "door", the adapter through which the conformance tests call one API of the product, and the code
 * that all adapters share.
 */
import { isRingraftError } from '../../../src/index.js';
import {
  type Call,
  type Fields,
  hourMs,
  type Op,
  type Option,
  type OptionType,
  type Outcome,
  optionsOf,
  optionTypes,
} from './vocabulary.js';

export type Names = Partial<Record<Option, string>>;

export type Door = {
  readonly name: string;
  readonly ops: readonly Op[];
  /**
   * The API's spelling of each of its options. A name in parentheses is a positional argument, which cannot be
   * misspelt.
   */
  readonly names: (op: Op) => Names;
  /** Options that the API has, but not with this operation. It must refuse them there. */
  readonly lacks?: Partial<Record<Op, readonly Option[]>>;
  /** Options of other operations that the API accepts, because the result is the same without them. */
  readonly ignores?: (op: Op) => readonly Option[];
  /** Names that the adapter itself sends with an operation, such as `key`. */
  readonly ownNames?: (op: Op) => readonly string[];
  /** Fields of the model's outcome that the API does not report. */
  readonly omits?: (op: Op) => readonly string[];
  /** Whether the API can express this call. */
  readonly canSay?: (call: Call) => boolean;
  /** Whether the value would arrive as a mistyped one. In a header, for instance, 7 is good text. */
  readonly canMistype: (op: Op, option: Option, value: unknown) => boolean;
  /**
   * The names that the product accepts with an operation, for an API whose refusal of an unknown name does not list
   * them.
   */
  readonly accepted?: (op: Op) => Promise<readonly string[]>;
  /** The wire format has numbers in place of names, so a refusal cannot name an unknown field. */
  readonly isNameless?: boolean;
  readonly send: (call: Call) => Promise<Outcome>;
};

/** A timeout so long that no verdict depends on the machine's speed. */
export const hangTimeoutMs = 600_000;

const takenByDoor = new WeakMap<Door, Partial<Record<Op, readonly Option[]>>>();

/** Cached, because the generator asks for every call that it draws. */
export function optionsTaken(door: Door, op: Op): readonly Option[] {
  const taken = takenByDoor.get(door) ?? {};
  takenByDoor.set(door, taken);
  const isTaken = (option: Option): boolean =>
    door.names(op)[option] !== undefined && !door.lacks?.[op]?.includes(option);
  taken[op] ??= optionsOf(op).filter(isTaken);
  return taken[op];
}

export const unknownOption = 'zzzzzzzz';
export const isPositional = (name: string): boolean => name.startsWith('(');
export const misspelt = (name: string): string => `${name}${name.at(-1)}`;
export const sameNames = (...options: readonly Option[]): Names =>
  Object.fromEntries(options.map((option) => [option, option]));

export const whereNames: Names = {
  equals: '(value)',
  eq: 'eq',
  above: 'gt',
  atLeast: 'gte',
  below: 'lt',
  atMost: 'lte',
  startsWith: 'prefix',
};
export const comparisonNames: Names = { is: 'is', hasRevision: 'revision', hasValue: 'value', hasNumber: 'number' };

export type Encode = (value: unknown, type: OptionType, option: Option) => unknown;

/** The options of a call under the API's names, with the call's injected mistake. */
export function spelt(call: Call, names: Names, encode: Encode = (value) => value): Record<string, unknown> {
  const { mistake } = call;
  const fields: Record<string, unknown> = mistake?.type === 'unknown' ? { [unknownOption]: 'x' } : {};
  for (const [option, value] of Object.entries(call.options) as [Option, unknown][]) {
    const name = names[option] ?? option;
    if (mistake?.option === option && mistake.type === 'mistyped') fields[name] = mistake.value;
    else if (mistake?.option === option && mistake.type === 'misspelt') {
      fields[misspelt(name)] = encode(value, optionTypes[option], option);
    } else fields[name] = encode(value, optionTypes[option], option);
  }
  return fields;
}

/** Builds `{ age: { gte: 18 } }`. The fields of `more` are added next to the conditions. */
export function whereOf({ parts: [where] = [] }: Call, more: object = {}): Fields {
  if (where === undefined) return {};
  const conditions = spelt(where, whereNames);
  return { [where.key]: '(value)' in conditions ? conditions['(value)'] : { ...more, ...conditions } };
}

export const bytesOf = (text: unknown): Buffer => Buffer.from(String(text), 'latin1');
export const isPlainText = (text: string): boolean => /^[ -~]*$/.test(text);

/** TTLs are whole hours, and a run is shorter than one. */
const wholeHours = (ms: number): number => Math.ceil(ms / hourMs - 0.01) * hourMs;

function plainField(name: string, value: unknown): readonly [string, unknown] {
  if (name.endsWith('B64')) return [name.slice(0, -'B64'.length), plain(Buffer.from(String(value), 'base64'))];
  if (name === 'expiresAtMs') return ['ttlMs', wholeHours(Number(value) - Date.now())];
  if (name === 'ttlMs') return [name, value === -1 ? undefined : wholeHours(Number(value)) + 0];
  if (name === 'value' && typeof value === 'number') return ['number', value];
  if (name === 'keys' || name === 'siblings') return [name, (plain(value) as string[]).sort()];
  return [name, plain(value)];
}

/** A result in the model's terms: bytes as Latin-1 text, expiry as a TTL. */
export function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value !== 'object' || value === null) return value;
  if ('base64' in value) return plain(Buffer.from(String(value.base64), 'base64'));
  const fields = Object.entries(value).filter(([, each]) => each !== undefined && each !== null);
  return Object.fromEntries(fields.map(([name, each]) => plainField(name, each)));
}

/** The TypeScript clients give undefined for a missing key. */
export const outcomeOf = (result: unknown): Outcome =>
  result === undefined ? { found: false } : (plain(result) as Outcome);

export function failureOf(error: unknown): Outcome {
  if (!isRingraftError(error)) return { error: { code: 'not a RingraftError', message: String(error) } };
  const { code, happened, message, fields } = error;
  return { error: { ...fields, code, happened, message } };
}

export const byName = (buckets: unknown): unknown =>
  (buckets as { readonly name: string }[]).sort((one, other) => (one.name < other.name ? -1 : 1));

export async function listOf<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

export const knownIn = ({ error }: Outcome): readonly string[] | undefined =>
  /(?:expected one of:|valid (?:fields|headers):|index condition must be one of) (.*?)(?:, not ".*)?$/
    .exec(String(error?.message))?.[1]
    ?.split(', ')
    .filter(Boolean);
