/**
 * Parses one line of a text transaction: a comparison or an operation. Throws BAD_REQUEST for an invalid or ambiguous
 * line.
 */

import { RingraftError, unknownNameMessage } from '../../../../base/index.js';
import { parseDuration } from '../../../../base/text/index.js';
import {
  type ComparisonSign,
  comparisonOperators,
  type TransactionComparison,
  type TransactionWork,
  transactionOpNames,
} from '../../../../protocol/calls/index.js';
import { writeFlagOptions, writeFlagsOf } from '../../../../protocol/operations/index.js';
import { isWellFormedUnicode } from './transaction-json.js';

export type TokenDecoder = {
  readonly key: (text: string) => Buffer;
  readonly value: (text: string) => Buffer;
};

/**
 * The operator is the whole run of operator characters, so that no part of it is mistaken for the value.
 * Only a tag, `~/` or `!word` after `=` begins the value.
 */
const comparisonPattern =
  /^(\w+)\s*\(\s*("(?:[^"\\]|\\.)*"|'[^']*'|.+?)\s*\)\s*(!?=(?=<[A-Za-z].*>|~\/|![A-Za-z])|[=!<>][=!<>~]*)\s*(.*)$/s;
const tokenPattern = /(?:"(?:[^"\\]|\\.)*"|'[^']*')\S*|\S+/g;
const integerPattern = /^[+-]?\d{1,16}$/;

const badRequest = (reason: string): RingraftError => new RingraftError('BAD_REQUEST', reason);

export const isComparison = (line: string): boolean => comparisonPattern.test(line);

function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function unquote(text: string): string {
  if (/^'[^']*'$/.test(text)) return text.slice(1, -1);
  if (!/^["']/.test(text)) return text;
  const parsed = tryParseJson(text);
  if (typeof parsed === 'string' && isWellFormedUnicode(parsed)) return parsed;
  throw badRequest('invalid quoted text. It must end with its closing quote, and use only JSON escapes');
}

/** A value between single quotes may have an apostrophe inside a word. */
const parseValue = (text: string): string => (/^'(?:[^']|\b'\b)*'$/.test(text) ? text.slice(1, -1) : unquote(text));

function parseInteger(text: string): number {
  const number = integerPattern.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(number)) return number;
  throw badRequest(`${text} must be an integer between -2^53 and 2^53`);
}

function parseRevision(text: string): number {
  const revision = parseInteger(text);
  if (revision < 0) throw badRequest(`a revision must be 0 or greater, not ${text}`);
  return revision;
}

function parseKey(text: string, decoder: TokenDecoder): Buffer {
  const key = decoder.key(unquote(text));
  if (key.length === 0) throw badRequest('the key must not be empty');
  return key;
}

const operators: ReadonlyMap<string, ComparisonSign> = new Map([
  ...comparisonOperators.map((operatorText) => [operatorText, operatorText] as const),
  ['==', '='],
  ['<>', '!='],
]);

/** etcdctl's names for comparison targets. Those in `existenceTargets` are supported only to test whether a key exists. */
const etcdTargetAliases: ReadonlyMap<string, string> = new Map(
  Object.entries({ mod: 'revision', m: 'revision', val: 'value' }),
);
const existenceTargets: readonly string[] = ['create', 'c', 'version', 'ver'];

/** Matches a second comparison that follows an unquoted value, as in `1&&value(b)=2`. */
const joinedComparisonPattern = /^[^"'].*?[&|,;\s](?:revision|value|number|mod|val|create|version)\(.+\)\s*[=!<>]/;

/** Parses the compared value, which is the rest of the line. */
function parseOperand(text: string): string {
  const tokens = text.match(tokenPattern) ?? [];
  if (tokens.length === 0) throw badRequest('a value is missing after the operator. Write "" for an empty value');
  if (typeof tryParseJson(text) === 'object') return text;
  if (joinedComparisonPattern.test(text) || tokens.length > 1) {
    throw badRequest(
      'unexpected text after the compared value. Quote a value that contains spaces, and put each comparison on its own line',
    );
  }
  return parseValue(text);
}

const trailingBucketPattern = /^(.*\S)\s+--bucket(?:=|\s+)([\w-]+)$/s;

export function parseComparison(line: string, decoder: TokenDecoder): TransactionComparison {
  const [, name = '', key = '', operatorText = '', afterOperator = ''] = comparisonPattern.exec(line) ?? [];
  const [, operandText = afterOperator, bucket] = trailingBucketPattern.exec(afterOperator) ?? [];
  const target = etcdTargetAliases.get(name) ?? name;
  if (!['revision', 'value', 'number', ...existenceTargets].includes(target)) {
    throw badRequest(
      'a comparison must begin with revision(KEY), value(KEY) or number(KEY). Put an empty line between the comparisons and the operations',
    );
  }
  // In `value(a) and value(b) = 1`, everything between the outer parentheses would be parsed as the key.
  if (/^(?!["'])[^(]*\).*\(/.test(key))
    throw badRequest('a comparison must have exactly one key. Quote a key that contains parentheses');
  const operator = operators.get(operatorText);
  if (operator === undefined)
    throw badRequest(
      `invalid operator ${operatorText}. Use one of ${comparisonOperators.join(' ')}, and quote a value that begins with such a character`,
    );
  const common = { key: parseKey(key, decoder), is: operator, ...(bucket !== undefined && { bucket }) };
  const text = parseOperand(operandText);
  if (target === 'revision') return { ...common, revision: parseRevision(text) };
  if (target === 'value') return { ...common, value: decoder.value(text) };
  if (target === 'number') return { ...common, number: parseInteger(text) };
  if (text === '0') return { ...common, revision: 0 };
  throw badRequest(
    `${target}(...) can only be compared with 0 (the key does not exist). Use revision(KEY) for other comparisons`,
  );
}

const conditionFlags = ['--absent', '--revision'];
const flagsWithValue = ['--ttl', '--revision', '--bucket'];
const flagOf = ({ flag }: (typeof writeFlagOptions)[number]): string => `--${flag.name}`;
const valuelessFlags = ['--absent', '--forever', ...writeFlagOptions.map(flagOf)];
const flagsByOperation: Readonly<Record<TransactionWork['op'], readonly string[]>> = {
  get: [],
  delete: conditionFlags,
  put: ['--ttl', ...writeFlagsOf('put').map(flagOf), ...conditionFlags],
  incr: ['--ttl', ...writeFlagsOf('incr').map(flagOf), ...conditionFlags],
  append: ['--ttl', ...writeFlagsOf('append').map(flagOf), ...conditionFlags],
  touch: ['--ttl', '--forever', ...conditionFlags],
};

/** Removes the flags from `tokens` and returns them. In the place of a key or value, only an unquoted word is a flag. */
function extractFlags(tokens: string[]): ReadonlyMap<string, string> {
  const flags = new Map<string, string>();
  const isFlag = (text: string, index: number): boolean => {
    const operandCount = /^["']?(put|append)/.test(tokens[0] ?? '') ? 2 : 1;
    return (index > 0 && index <= operandCount ? /^--[a-z]/i : /^["']?--[a-z]/i).test(text);
  };
  for (let index = tokens.findIndex(isFlag); index >= 0; index = tokens.findIndex(isFlag)) {
    const [name = '', inlineValue] = unquote(tokens.splice(index, 1)[0] as string).split(/=(.*)/s);
    const takesValue = flagsWithValue.includes(name);
    const value = takesValue ? (inlineValue ?? tokens.splice(index, 1)[0]) : inlineValue;
    if (flags.has(name)) throw badRequest(`${name} is given twice`);
    if (takesValue && value === undefined) throw badRequest(`${name} requires a value`);
    if (value !== undefined && valuelessFlags.includes(name)) throw badRequest(`${name} does not accept a value`);
    flags.set(name, unquote(value ?? ''));
  }
  return flags;
}

function parseFlagOptions(flags: ReadonlyMap<string, string>, name: string, op: TransactionWork['op']): object {
  const unknownFlag = [...flags.keys()].find((flag) => flag !== '--bucket' && !flagsByOperation[op].includes(flag));
  if (unknownFlag !== undefined) {
    const problem =
      op === 'get'
        ? `get does not accept ${unknownFlag}`
        : unknownNameMessage(`flag of ${name}`, unknownFlag, flagsByOperation[op]);
    throw badRequest(`${problem} (quote a key or value that begins with two dashes)`);
  }
  for (const pair of [conditionFlags, ['--ttl', '--forever']]) {
    if (pair.every((flag) => flags.has(flag))) throw badRequest(`${pair.join(' cannot be combined with ')}`);
  }
  const [ttl, revision, bucket] = [flags.get('--ttl'), flags.get('--revision'), flags.get('--bucket')];
  return {
    ...(bucket !== undefined && { bucket }),
    ...(ttl !== undefined && { ttlMs: parseDuration(ttl) }),
    ...Object.fromEntries(writeFlagOptions.filter((row) => flags.has(flagOf(row))).map((row) => [row.name, true])),
    ...(revision !== undefined && { ifRevision: parseRevision(revision) }),
    ...(flags.has('--absent') && { ifAbsent: true }),
  };
}

/** Matches a comparison of a bare key, such as `stock > 0`. */
const bareComparisonPattern = /^([^\s=!<>()]{1,200})\s*([=!<>]=|[=<>])\s*(\S.{0,200})$/;

export function parseOperation(line: string, decoder: TokenDecoder): TransactionWork {
  const tokens = [...(line.match(tokenPattern) ?? [])];
  const flags = extractFlags(tokens);
  const [nameToken = '', key, value, ...extraTokens] = tokens;
  const name = unquote(nameToken);
  const op = transactionOpNames.get(name);
  if (op === undefined) {
    if (/^(if|then)$/i.test(name))
      throw badRequest(`leave out \`${name}\`: comparisons come first, then an empty line`);
    if (isComparison(line))
      throw badRequest('comparisons must come before the operations, with no empty line between two comparisons');
    const [, comparedKey, operator, operand = ''] = bareComparisonPattern.exec(line) ?? [];
    if (comparedKey !== undefined) {
      const comparison = `${integerPattern.test(operand) ? 'number' : 'value'}(${comparedKey}) ${operator} ${operand}`;
      throw badRequest(`a comparison must say what it compares, as in \`${comparison}\``);
    }
    throw badRequest(`unknown operation ${name}. Use one of ${[...transactionOpNames.keys()].join(', ')}`);
  }
  const options = parseFlagOptions(flags, name, op);
  if (op === 'put' || op === 'append') {
    if (key === undefined || value === undefined || extraTokens.length > 0)
      throw badRequest(`${name} requires exactly one key and one value. Quote text that contains spaces`);
    return { op, key: parseKey(key, decoder), value: decoder.value(parseValue(value)), ...options };
  }
  if (op === 'incr') {
    if (key === undefined || extraTokens.length > 0)
      throw badRequest('incr requires one key, optionally followed by an amount');
    return { op, key: parseKey(key, decoder), by: value === undefined ? 1 : parseInteger(unquote(value)), ...options };
  }
  if (key === undefined || value !== undefined) throw badRequest(`${name} requires exactly one key`);
  return { op, key: parseKey(key, decoder), ...options };
}
