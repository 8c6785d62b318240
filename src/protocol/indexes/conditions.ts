/**
 * Secondary index query conditions: their object form, their text form, and the range of index keys (`IndexKeyRange`) that
 * they select.
 */
import {
  describeValue,
  isRecord,
  isUnsafeNumber,
  parseExactJson,
  RingraftError,
  withOwnProperties,
} from '../../base/index.js';
import {
  encodeRangeOperand,
  fullIndexRange,
  type IndexKeyRange,
  rangeOfSameType,
  rangeOfTextPrefix,
  rangeOfValue,
  type Scalar,
} from './entries.js';
import type { IndexSource } from './source.js';

/** A match must meet all of the conditions. Without any, everything in the index matches. */
export type IndexConditions = {
  readonly eq?: Scalar;
  readonly gt?: Scalar;
  readonly gte?: Scalar;
  readonly lt?: Scalar;
  readonly lte?: Scalar;
  /** Matches strings that begin with this one. */
  readonly prefix?: string;
};

/** An index name and its conditions. A plain value means equality. */
export type Where = { readonly [index: string]: Scalar | IndexConditions };

export type IndexSelection = { readonly index: string; readonly conditions: IndexConditions };

const conditionNames = ['eq', 'gt', 'gte', 'lt', 'lte', 'prefix'] as const;
type ConditionName = (typeof conditionNames)[number];

const isBound = (name: string): boolean => name !== 'eq' && name !== 'prefix';

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

/** Whether the operand shares its entry with other integers. */
export const isApproximate = (operand: unknown): operand is number | bigint =>
  (typeof operand === 'number' || typeof operand === 'bigint') && isUnsafeNumber(Number(operand));

const rangeByOperator: { readonly [Name in ConditionName]: (operand: Scalar) => IndexKeyRange } = {
  eq: rangeOfValue,
  gt: (operand) => ({
    gte: rangeOfValue(operand)[isApproximate(operand) ? 'gte' : 'lt'],
    lt: rangeOfSameType(operand).lt,
  }),
  gte: (operand) => ({ gte: rangeOfValue(operand).gte, lt: rangeOfSameType(operand).lt }),
  lt: (operand) => ({
    gte: rangeOfSameType(operand).gte,
    lt: rangeOfValue(operand)[isApproximate(operand) ? 'lt' : 'gte'],
  }),
  lte: (operand) => ({ gte: rangeOfSameType(operand).gte, lt: rangeOfValue(operand).lt }),
  prefix: (operand) => rangeOfTextPrefix(String(operand)),
};

function checkOperand(name: ConditionName, operand: unknown): asserts operand is Scalar {
  if (typeof operand === 'string') {
    if (name !== 'eq') encodeRangeOperand(operand);
    return;
  }
  if (name === 'prefix') throw badRequest('prefix must be a string');
  if (operand === null || typeof operand === 'boolean' || typeof operand === 'bigint') return;
  if (typeof operand === 'number' && Number.isFinite(operand)) return;
  throw badRequest(`${name} must be a string, a number, true, false or null, not ${describeValue(operand)}`);
}

/**
 * Returns the index range that meets all the conditions, or undefined if it is empty. It includes the whole entry of an
 * approximate operand.
 */
export function rangeForConditions(conditions: IndexConditions): IndexKeyRange | undefined {
  let { gte, lt } = fullIndexRange;
  for (const name of conditionNames) {
    const operand = conditions[name];
    if (operand === undefined) continue;
    checkOperand(name, operand);
    const range = rangeByOperator[name](operand);
    if (Buffer.compare(range.gte, gte) > 0) gte = range.gte;
    if (Buffer.compare(range.lt, lt) < 0) lt = range.lt;
  }
  return Buffer.compare(gte, lt) < 0 ? { gte, lt } : undefined;
}

/**
 * Like `rangeForConditions`, but for an index over a key part the operands are treated as strings, since key parts always are.
 */
export function rangeForSource(source: IndexSource, conditions: IndexConditions): IndexKeyRange | undefined {
  if (source.type === 'value') return rangeForConditions(conditions);
  return rangeForConditions(
    Object.fromEntries(Object.entries(conditions).map(([name, operand]) => [name, String(operand)])),
  );
}

/** Validates a `where` object such as `{age: {gte: 18}}`. Throws BAD_REQUEST. */
export function parseWhere(where: unknown): IndexSelection {
  const [entry, ...extraEntries] = isRecord(where) ? Object.entries(withOwnProperties(where)) : [];
  if (entry === undefined || extraEntries.length > 0) {
    throw badRequest(
      'where must name exactly one index and its condition, such as {"email":"anna@example.org"} or {"age":{"gte":18}}',
    );
  }
  const [index, rawCondition] = entry;
  const condition = jsonFormOf(rawCondition);
  const isScalar = condition === null || ['string', 'number', 'bigint', 'boolean'].includes(typeof condition);
  const conditions = isScalar ? { eq: condition as Scalar } : parseConditions(index, condition);
  rangeForConditions(conditions);
  return { index, conditions };
}

/** A `Date`, or an id object with `toJSON`, stands for the string or number that a JSON value holds in its place. */
function jsonFormOf(operand: unknown): unknown {
  const { toJSON } = (operand ?? {}) as { readonly toJSON?: unknown };
  const jsonValue: unknown = typeof toJSON === 'function' ? toJSON.call(operand) : undefined;
  return typeof jsonValue === 'string' || typeof jsonValue === 'number' ? jsonValue : operand;
}

/**
 * Validates the conditions. One bound of a range may be undefined. Only a literal `{}` matches everything: an undefined
 * value or an opaque object has no conditions either, and must not match every key.
 */
function parseConditions(index: string, condition: unknown): IndexConditions {
  const operatorEntries = isRecord(condition) ? Object.entries(withOwnProperties(condition)) : [];
  const unknownOperator = operatorEntries.find(([name]) => !conditionNames.includes(name as ConditionName));
  if (unknownOperator !== undefined || Array.isArray(condition)) {
    throw badRequest(
      `the operator of an index condition must be one of ${conditionNames.join(', ')}, not ${unknownOperator === undefined ? 'a list' : JSON.stringify(unknownOperator[0])}`,
    );
  }
  const definedEntries = operatorEntries.filter(([, operand]) => operand !== undefined);
  const hasBound = definedEntries.some(([name]) => isBound(name));
  const missingNames = operatorEntries
    .filter(([name, operand]) => operand === undefined && !(hasBound && isBound(name)))
    .map(([name]) => name);
  if (operatorEntries.length > 0 ? missingNames.length === 0 : isObjectLiteral(condition))
    return Object.fromEntries(definedEntries.map(([name, operand]) => [name, jsonFormOf(operand)]));
  const description = missingNames.length > 0 ? `${missingNames.join(' and ')} undefined` : describeValue(condition);
  throw badRequest(
    `invalid condition for index ${index}: ${description}; give a string, a number, true, false or null, or {} to match everything`,
  );
}

/** Whether the value was created by `{}`, in any realm, or by `Object.create(null)`. */
function isObjectLiteral(value: unknown): boolean {
  return isRecord(value) && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
}

/** Parses a JSON number, boolean, null or quoted string. Anything else is taken as a literal string. */
function parseScalar(text: string): Scalar {
  try {
    const value: unknown = parseExactJson(text);
    if (typeof value !== 'object' || value === null) return value as Scalar;
  } catch {}
  return text;
}

/** Parses the operand of `=`: `an*` is a prefix, and `18..30` an inclusive range. In quotes, neither is special. */
function parseEquality(operand: string): IndexConditions {
  if (operand.startsWith('"')) return { eq: parseScalar(operand) };
  const separatorIndex = operand.indexOf('..');
  if (separatorIndex >= 0) {
    const [low, high] = [operand.slice(0, separatorIndex), operand.slice(separatorIndex + 2)];
    if (low === '' && high === '')
      throw badRequest('the range .. has no bound. Give only the name of the index to match everything');
    return { ...(low === '' ? {} : { gte: parseScalar(low) }), ...(high === '' ? {} : { lte: parseScalar(high) }) };
  }
  return operand.endsWith('*') ? { prefix: operand.slice(0, -1) } : { eq: parseScalar(operand) };
}

const parserByOperator: ReadonlyMap<string, (operand: string) => IndexConditions> = new Map([
  ['>=', (operand) => ({ gte: parseScalar(operand) })],
  ['<=', (operand) => ({ lte: parseScalar(operand) })],
  ['=', parseEquality],
  ['==', parseEquality],
  ['>', (operand) => ({ gt: parseScalar(operand) })],
  ['<', (operand) => ({ lt: parseScalar(operand) })],
]);

/**
 * Matches the longest operator, including unsupported ones: `age<>18` must not be read as "less than the string `>18`".
 */
const conditionPattern = /^(.*?)(===?|=>|=<(?=[\d\s-])|<>|!==?|[<>]=?|=)(.*)$/s;

/** Parses a condition such as `points>=100`. An index name alone matches everything in the index. */
export function parseCondition(text: string): IndexSelection {
  const [, indexText, operatorText = '', operandText = ''] = conditionPattern.exec(text) ?? [];
  if (indexText === undefined) return { index: text, conditions: {} };
  const index = indexText.trimEnd();
  // If there are spaces before the operator, those after it are not part of the value either.
  const operand = index === indexText ? operandText : operandText.trimStart();
  const parseOperand = parserByOperator.get(operatorText);
  if (parseOperand === undefined || index === '' || (operand === '' && operatorText !== '=')) {
    const exampleForms =
      'email=anna@example.org, age>=18, age=18..30 or name=an*; put a string that begins with an operator in double quotes';
    throw badRequest(`invalid condition ${JSON.stringify(text)}: use a form such as ${exampleForms}`);
  }
  return { index, conditions: parseOperand(operand) };
}
