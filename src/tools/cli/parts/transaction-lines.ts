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
} from '../../../client/core/index.js';
import { isUnicode } from './transaction-json.js';

export type TextReader = {
  readonly key: (text: string) => Buffer;
  readonly value: (text: string) => Buffer;
  /** Reports how a doubtful line was read. */
  readonly warn: (message: string) => void;
};

/**
 * The operator is the whole run of operator characters, so that no part of it is mistaken for the value.
 * Only a tag, `~/` or `!word` after `=` begins the value.
 */
const comparison =
  /^(\w+)\s*\(\s*("(?:[^"\\]|\\.)*"|'[^']*'|.+?)\s*\)\s*(!?=(?=<[A-Za-z].*>|~\/|![A-Za-z])|[=!<>][=!<>~]*)\s*(.*)$/s;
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
  throw wrong('invalid quoted text. It must end with its closing quote, and use only JSON escapes');
}

/** A value may begin with an apostrophe, as `'90s` does, or have one inside a word between single quotes. */
function valueIn(text: string, { warn }: TextReader): string {
  if (/^'(?:[^']|\b'\b)*'$/.test(text)) return text.slice(1, -1);
  if (!/^'[^']*$/.test(text)) return unquoted(text);
  warn(`${text} has no closing quote, so the quote is part of the value`);
  return text;
}

function numberIn(text: string): number {
  const number = wholeNumber.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(number)) return number;
  throw wrong(`${text} must be an integer between -2^53 and 2^53`);
}

function revisionIn(text: string): number {
  const revision = numberIn(text);
  if (revision < 0) throw wrong(`a revision must be 0 or greater, not ${text}`);
  return revision;
}

function keyIn(text: string, read: TextReader): Buffer {
  const key = read.key(unquoted(text));
  if (key.length === 0) throw wrong('the key must not be empty');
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

/** Matches a second comparison that follows an unquoted value, as in `1&&value(b)=2`. */
const joinedComparison = /^[^"'].*?[&|,;\s](?:revision|value|number|mod|val|create|version)\(.+\)\s*[=!<>]/;

/** Matches words after a quoted value, a comment, a flag, and an operation on the line of its comparison. */
const beyondValue = /^"|^'.*'\s|\s(?:#|\/\/|&&|\|\|)\s|\s--[a-z]|\sthen\s+(?:get|put|del|incr|append|touch)\s/;

/** Parses the compared value, which is the rest of the line. */
function operandIn(text: string, read: TextReader): string {
  const words = text.match(word) ?? [];
  if (words.length === 0) throw wrong('a value is missing after the operator. Write "" for an empty value');
  if (typeof parsedJson(text) === 'object') return text;
  if (joinedComparison.test(text) || (words.length > 1 && beyondValue.test(text))) {
    throw wrong(
      'unexpected text after the compared value. Quote a value that contains spaces, and put each comparison on its own line',
    );
  }
  if (words.length > 1)
    read.warn(`all of ${JSON.stringify(text)} is read as the value to compare. Quote it if that is intended`);
  return valueIn(text, read);
}

const bucketAtEnd = /^(.*\S)\s+--bucket(?:=|\s+)([\w-]+)$/s;

export function comparisonIn(line: string, read: TextReader): TransactionComparison {
  const [, name = '', key = '', sign = '', rest = ''] = comparison.exec(line) ?? [];
  const [, given = rest, bucket] = bucketAtEnd.exec(rest) ?? [];
  const part = ofEtcd.get(name) ?? name;
  if (!['revision', 'value', 'number', ...absence].includes(part)) {
    throw wrong(
      'a comparison must begin with revision(KEY), value(KEY) or number(KEY). Put an empty line between the comparisons and the operations',
    );
  }
  // In `value(a) and value(b) = 1`, everything between the outer parentheses would be parsed as the key.
  if (/^(?!["'])[^(]*\).*\(/.test(key))
    throw wrong('a comparison must have exactly one key. Quote a key that contains parentheses');
  const is = signs.get(sign);
  if (is === undefined)
    throw wrong(
      `invalid operator ${sign}. Use one of ${comparisonSigns.join(' ')}, and quote a value that begins with such a character`,
    );
  const compared = { key: keyIn(key, read), is, ...(bucket !== undefined && { bucket }) };
  const text = operandIn(given, read);
  if (part === 'revision') return { ...compared, revision: revisionIn(text) };
  if (part === 'value') return { ...compared, value: read.value(text) };
  if (part === 'number') return { ...compared, number: numberIn(text) };
  if (text === '0') return { ...compared, revision: 0 };
  throw wrong(
    `${part}(...) can only be compared with 0 (the key does not exist). Use revision(KEY) for other comparisons`,
  );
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

/** The last two are flags of etcdctl, which are refused by name. */
const flagNames = [...flagsWithValue, ...switches, '--prefix', '--lease'];

/**
 * Removes the flags from `words` and returns them. In the place of a key or value, only an unquoted word with the name
 * of a flag is one: `--verbose` may be a value.
 */
function takeFlags(words: string[]): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  const isFlag = (text: string, at: number): boolean => {
    const operands = /^["']?(put|append)/.test(words[0] ?? '') ? 2 : 1;
    return at > 0 && at <= operands ? flagNames.includes(text.replace(/=.*/s, '')) : /^["']?--[a-z]/i.test(text);
  };
  for (let at = words.findIndex(isFlag); at >= 0; at = words.findIndex(isFlag)) {
    const [name = '', joined] = unquoted(words.splice(at, 1)[0] as string).split(/=(.*)/s);
    const takesValue = flagsWithValue.includes(name);
    const value = takesValue ? (joined ?? words.splice(at, 1)[0]) : joined;
    if (flags.has(name)) throw wrong(`${name} is given twice`);
    if (takesValue && value === undefined) throw wrong(`${name} requires a value`);
    if (value !== undefined && switches.includes(name)) throw wrong(`${name} does not accept a value`);
    flags.set(name, unquoted(value ?? ''));
  }
  return flags;
}

function optionsIn(flags: ReadonlyMap<string, string>, name: string, op: TransactionWork['op']): object {
  const unknown = [...flags.keys()].find((flag) => flag !== '--bucket' && !flagsOf[op].includes(flag));
  if (unknown !== undefined) {
    throw wrong(op === 'get' ? `get does not accept ${unknown}` : unknownName(`flag of ${name}`, unknown, flagsOf[op]));
  }
  for (const pair of [conditionFlags, ['--ttl', '--forever']]) {
    if (pair.every((flag) => flags.has(flag))) throw wrong(`${pair.join(' cannot be combined with ')}`);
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
    if (isComparison(line))
      throw wrong('comparisons must come before the operations, with no empty line between two comparisons');
    throw wrong(`unknown operation ${name}. Use one of ${[...transactionWords.keys()].join(', ')}`);
  }
  for (const text of words.filter((each) => /^--[a-z]/i.test(each)))
    read.warn(`${text} is read as a key or value, not as a flag`);
  const options = optionsIn(flags, name, op);
  if (op === 'put' || op === 'append') {
    if (key === undefined || value === undefined || rest.length > 0)
      throw wrong(`${name} requires exactly one key and one value. Quote text that contains spaces`);
    return { op, key: keyIn(key, read), value: read.value(valueIn(value, read)), ...options };
  }
  if (op === 'incr') {
    if (key === undefined || rest.length > 0) throw wrong('incr requires one key, optionally followed by an amount');
    return { op, key: keyIn(key, read), by: value === undefined ? 1 : numberIn(unquoted(value)), ...options };
  }
  if (key === undefined || value !== undefined) throw wrong(`${name} requires exactly one key`);
  return { op, key: keyIn(key, read), ...options };
}
