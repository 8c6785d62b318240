/**
 * Parses one line of a text transaction: a comparison or an operation. Throws BAD_REQUEST for an invalid or ambiguous
 * line.
 */
import { RingraftError, unknownName } from '../../../base/index.js';
import { parseDuration } from '../../../base/text/index.js';
import {
  type ComparisonSign,
  comparisonSigns,
  type TransactionComparison,
  type TransactionWork,
  transactionWords,
} from '../../../client/direct/index.js';
import { isUnicode } from './transaction-json.js';

export type TextReader = {
  readonly key: (text: string) => Buffer;
  readonly value: (text: string) => Buffer;
};

/** The operator is the whole run of operator characters, so that no part of it is mistaken for the value. */
const comparison = /^(\w+)\s*\(\s*("(?:[^"\\]|\\.)*"|'[^']*'|.+?)\s*\)\s*([=!<>][=!<>~]*)\s*(.*)$/s;
const word = /(?:"(?:[^"\\]|\\.)*"|'[^']*')\S*|\S+/g;
const wholeNumber = /^[+-]?\d{1,16}$/;

const wrong = (why: string): RingraftError => new RingraftError('BAD_REQUEST', why);

export const isComparison = (line: string): boolean => comparison.test(line);

function parsedJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function unquoted(text: string): string {
  if (/^'[^']*'$/.test(text)) return text.slice(1, -1);
  if (!/^["']/.test(text)) return text;
  const parsed = parsedJson(text);
  if (typeof parsed === 'string' && isUnicode(parsed)) return parsed;
  throw wrong('a quoted text must end with its closing quote, and have the escapes of JSON');
}

function numberIn(text: string): number {
  const number = wholeNumber.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(number)) return number;
  throw wrong(`${text} is not a whole number within 2^53`);
}

function revisionIn(text: string): number {
  const revision = numberIn(text);
  if (revision < 0) throw wrong('a revision is a whole number from 0');
  return revision;
}

function keyIn(text: string, read: TextReader): Buffer {
  const key = read.key(unquoted(text));
  if (key.length === 0) throw wrong('a key has at least one byte');
  return key;
}

const signs: ReadonlyMap<string, ComparisonSign> = new Map([
  ...comparisonSigns.map((sign) => [sign, sign] as const),
  ['==', '='],
  ['<>', '!='],
]);

/** etcdctl's names for comparison targets. Those in `absence` are supported only to test whether a key exists. */
const ofEtcd: ReadonlyMap<string, string> = new Map(Object.entries({ mod: 'revision', m: 'revision', val: 'value' }));
const absence: readonly string[] = ['create', 'c', 'version', 'ver'];

/** Matches a second comparison that follows an unquoted value without a space, as in `1&&value(b)=2`. */
const joinedComparison = /^[^"'].*?[&|,;](?:revision|value|number|mod|val|create|version)\(.+\)[=!<>]/;

/** Parses the compared value: one word, quoted or not, or one JSON document. */
function operandIn(text: string): string {
  const words = text.match(word) ?? [];
  if (words.length === 0) throw wrong('nothing follows the sign; write "" for an empty value');
  const isOneWord = words.length === 1 && !joinedComparison.test(text);
  if (isOneWord || typeof parsedJson(text) === 'object') return unquoted(text);
  throw wrong('words follow the compared value; quote a value that has blanks, and give each comparison its own line');
}

const bucketAtEnd = /^(.*\S)\s+--bucket(?:=|\s+)([\w-]+)$/s;

export function comparisonIn(line: string, read: TextReader): TransactionComparison {
  const [, name = '', key = '', sign = '', rest = ''] = comparison.exec(line) ?? [];
  const [, given = rest, bucket] = bucketAtEnd.exec(rest) ?? [];
  const part = ofEtcd.get(name) ?? name;
  if (!['revision', 'value', 'number', ...absence].includes(part)) {
    throw wrong('a comparison begins with revision(KEY), value(KEY) or number(KEY), and an empty line ends them');
  }
  // In `value(a) and value(b) = 1`, everything between the outer parentheses would be parsed as the key.
  if (/^(?!["'])[^(]*\).*\(/.test(key)) throw wrong('a comparison has one key; quote a key that has parentheses');
  const is = signs.get(sign);
  if (is === undefined) throw wrong(`${sign} is none of ${comparisonSigns.join(' ')}; quote a value that begins so`);
  const compared = { key: keyIn(key, read), is, ...(bucket !== undefined && { bucket }) };
  const text = operandIn(given);
  if (part === 'revision') return { ...compared, revision: revisionIn(text) };
  if (part === 'value') return { ...compared, value: read.value(text) };
  if (part === 'number') return { ...compared, number: numberIn(text) };
  if (text === '0') return { ...compared, revision: 0 };
  throw wrong(`${part}(...) is compared with 0 alone, which says that there is no such key`);
}

const conditionFlags = ['--absent', '--revision'];
const flagsWithValue = ['--ttl', '--revision', '--bucket'];
const switches = ['--absent', '--forever', '--keep-ttl'];
const flagsOf: Readonly<Record<TransactionWork['op'], readonly string[]>> = {
  get: [],
  delete: conditionFlags,
  put: ['--ttl', '--keep-ttl', ...conditionFlags],
  incr: ['--ttl', '--keep-ttl', ...conditionFlags],
  append: ['--ttl', '--keep-ttl', ...conditionFlags],
  touch: ['--ttl', '--forever', ...conditionFlags],
};

/** Removes the flags from `words` and returns them. A quoted word is never a flag. */
function takeFlags(words: string[]): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  const nextFlag = (): number => words.findIndex((text) => /^--[a-z]/i.test(text));
  for (let at = nextFlag(); at >= 0; at = nextFlag()) {
    const [name = '', joined] = (words.splice(at, 1)[0] as string).split(/=(.*)/s);
    const takesValue = flagsWithValue.includes(name);
    const value = takesValue ? (joined ?? words.splice(at, 1)[0]) : joined;
    if (flags.has(name)) throw wrong(`${name} is given twice`);
    if (takesValue && value === undefined) throw wrong(`${name} takes a value`);
    if (value !== undefined && switches.includes(name)) throw wrong(`${name} takes no value`);
    flags.set(name, unquoted(value ?? ''));
  }
  return flags;
}

function optionsIn(flags: ReadonlyMap<string, string>, name: string, op: TransactionWork['op']): object {
  const unknown = [...flags.keys()].find((flag) => flag !== '--bucket' && !flagsOf[op].includes(flag));
  if (unknown !== undefined) {
    throw wrong(op === 'get' ? `get has no flag ${unknown}` : unknownName(`flag of ${name}`, unknown, flagsOf[op]));
  }
  for (const pair of [conditionFlags, ['--ttl', '--forever']]) {
    if (pair.every((flag) => flags.has(flag))) throw wrong(`${pair.join(' and ')} exclude each other`);
  }
  const [ttl, revision, bucket] = [flags.get('--ttl'), flags.get('--revision'), flags.get('--bucket')];
  return {
    ...(bucket !== undefined && { bucket }),
    ...(ttl !== undefined && { ttlMs: parseDuration(ttl) }),
    ...(flags.has('--keep-ttl') && { keepTtl: true }),
    ...(revision !== undefined && { ifRevision: revisionIn(revision) }),
    ...(flags.has('--absent') && { ifAbsent: true }),
  };
}

export function operationIn(line: string, read: TextReader): TransactionWork {
  const words = [...(line.match(word) ?? [])];
  const flags = takeFlags(words);
  const [first = '', key, value, ...rest] = words;
  const name = unquoted(first);
  const op = transactionWords.get(name);
  if (op === undefined) {
    if (/^(if|then)$/i.test(name)) throw wrong(`leave out \`${name}\`: comparisons come first, then an empty line`);
    if (isComparison(line)) throw wrong('comparisons come first, with no empty line between them');
    throw wrong(`a transaction has ${[...transactionWords.keys()].join(', ')}, not ${name}`);
  }
  const options = optionsIn(flags, name, op);
  if (op === 'put' || op === 'append') {
    if (key === undefined || value === undefined || rest.length > 0) throw wrong(`${name} takes a key and a value`);
    return { op, key: keyIn(key, read), value: read.value(unquoted(value)), ...options };
  }
  if (op === 'incr') {
    if (key === undefined || rest.length > 0) throw wrong('incr takes a key, and an amount at most');
    return { op, key: keyIn(key, read), by: value === undefined ? 1 : numberIn(unquoted(value)), ...options };
  }
  if (key === undefined || value !== undefined) throw wrong(`${name} takes a key alone`);
  return { op, key: keyIn(key, read), ...options };
}
