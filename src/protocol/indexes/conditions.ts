/**
 * Secondary index query conditions: their object form, their text form, and the range of index keys (`Places`) that
 * they select.
 */
import { described, isRecord, ownOptions, RingraftError, warnOnce } from '../../base/index.js';
import { allPlaces, checkedLength, type Places, placesLike, placesOf, placesOfPrefix, type Scalar } from './entries.js';
import type { Source } from './source.js';

/** A match must meet all of the conditions. Without any, everything in the index matches. */
export type Conditions = {
  readonly eq?: Scalar;
  readonly gt?: Scalar;
  readonly gte?: Scalar;
  readonly lt?: Scalar;
  readonly lte?: Scalar;
  /** Matches strings that begin with this one. */
  readonly prefix?: string;
};

/** An index name and its conditions. A plain value means equality. */
export type Where = { readonly [index: string]: Scalar | Conditions };

export type IndexSelection = { readonly index: string; readonly conditions: Conditions };

const conditionNames = ['eq', 'gt', 'gte', 'lt', 'lte', 'prefix'] as const;
type ConditionName = (typeof conditionNames)[number];

const bad = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const placesMeeting: { readonly [Name in ConditionName]: (operand: Scalar) => Places } = {
  eq: placesOf,
  gt: (operand) => ({ gte: placesOf(operand).lt, lt: placesLike(operand).lt }),
  gte: (operand) => ({ gte: placesOf(operand).gte, lt: placesLike(operand).lt }),
  lt: (operand) => ({ gte: placesLike(operand).gte, lt: placesOf(operand).gte }),
  lte: (operand) => ({ gte: placesLike(operand).gte, lt: placesOf(operand).lt }),
  prefix: (operand) => placesOfPrefix(String(operand)),
};

function checkOperand(name: ConditionName, operand: unknown): asserts operand is Scalar {
  if (typeof operand === 'string') {
    if (name !== 'eq') checkedLength(operand);
    return;
  }
  if (name === 'prefix') throw bad('prefix must be a string');
  if (operand === null || typeof operand === 'boolean') return;
  if (typeof operand === 'number' && Number.isFinite(operand)) return;
  throw bad(`${name} must be a string, a number, true, false or null, not ${described(operand)}`);
}

/** Returns the index range that meets all the conditions, or undefined if it is empty. */
export function placesFor(conditions: Conditions): Places | undefined {
  let { gte, lt } = allPlaces;
  for (const name of conditionNames) {
    const operand = conditions[name];
    if (operand === undefined) continue;
    checkOperand(name, operand);
    const places = placesMeeting[name](operand);
    if (Buffer.compare(places.gte, gte) > 0) gte = places.gte;
    if (Buffer.compare(places.lt, lt) < 0) lt = places.lt;
  }
  return Buffer.compare(gte, lt) < 0 ? { gte, lt } : undefined;
}

/**
 * Like `placesFor`, but for an index over a key part the operands are treated as strings, since key parts always are.
 */
export function placesIn(source: Source, conditions: Conditions): Places | undefined {
  if (source.type === 'value') return placesFor(conditions);
  return placesFor(Object.fromEntries(Object.entries(conditions).map(([name, operand]) => [name, String(operand)])));
}

/** Validates a `where` object such as `{age: {gte: 18}}`. Throws BAD_REQUEST. */
export function parseWhere(where: unknown): IndexSelection {
  const [entry, ...others] = isRecord(where) ? Object.entries(ownOptions(where)) : [];
  if (entry === undefined || others.length > 0) {
    throw bad(
      'where must name exactly one index and its condition, such as {"email":"anna@example.org"} or {"age":{"gte":18}}',
    );
  }
  const [index, given] = entry;
  const asked = storedForm(given);
  const isScalar = asked === null || ['string', 'number', 'boolean'].includes(typeof asked);
  const conditions = isScalar ? { eq: asked as Scalar } : conditionsIn(index, asked);
  placesFor(conditions);
  return { index, conditions };
}

/** A `Date`, or an id object with `toJSON`, stands for the string or number that a JSON value holds in its place. */
function storedForm(operand: unknown): unknown {
  const { toJSON } = (operand ?? {}) as { readonly toJSON?: unknown };
  const stored: unknown = typeof toJSON === 'function' ? toJSON.call(operand) : undefined;
  return typeof stored === 'string' || typeof stored === 'number' ? stored : operand;
}

/**
 * Validates the conditions and drops undefined ones. Only a literal `{}` and a range without bounds match everything: an
 * undefined value or an opaque object has no conditions either, and must not match every key.
 */
function conditionsIn(index: string, asked: unknown): Conditions {
  const given = isRecord(asked) ? Object.entries(ownOptions(asked)) : [];
  const unknown = given.find(([name]) => !conditionNames.includes(name as ConditionName));
  if (unknown !== undefined || Array.isArray(asked)) {
    throw bad(
      `the operator of an index condition must be one of ${conditionNames.join(', ')}, not ${unknown === undefined ? 'a list' : JSON.stringify(unknown[0])}`,
    );
  }
  const defined = given
    .filter(([, operand]) => operand !== undefined)
    .map(([name, operand]) => [name, storedForm(operand)]);
  if (defined.length > 0 || (given.length === 0 && isLiteral(asked))) return Object.fromEntries(defined);
  const what = given.length > 0 ? `${given.map(([name]) => name).join(' and ')} undefined` : described(asked);
  if (given.length > 0 && given.every(([name]) => name !== 'eq')) {
    warnOnce(`a find with ${what} matches everything in the index ${index}`);
    return {};
  }
  throw bad(
    `invalid condition for index ${index}: ${what}; give a string, a number, true, false or null, or {} to match everything`,
  );
}

/** Whether the value was created by `{}`, in any realm, or by `Object.create(null)`. */
function isLiteral(value: unknown): boolean {
  return isRecord(value) && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
}

/** Parses a JSON number, boolean, null or quoted string. Anything else is taken as a literal string. */
export function scalarIn(text: string): Scalar {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value !== 'object' || value === null) return value as Scalar;
  } catch {}
  return text;
}

/** Parses the operand of `=`: `an*` is a prefix, and `18..30` an inclusive range. In quotes, neither is special. */
function equalTo(operand: string): Conditions {
  if (operand.startsWith('"')) return { eq: scalarIn(operand) };
  const range = operand.indexOf('..');
  if (range >= 0) {
    const [low, high] = [operand.slice(0, range), operand.slice(range + 2)];
    return { ...(low === '' ? {} : { gte: scalarIn(low) }), ...(high === '' ? {} : { lte: scalarIn(high) }) };
  }
  return operand.endsWith('*') ? { prefix: operand.slice(0, -1) } : { eq: scalarIn(operand) };
}

const signs: ReadonlyMap<string, (operand: string) => Conditions> = new Map([
  ['>=', (operand) => ({ gte: scalarIn(operand) })],
  ['<=', (operand) => ({ lte: scalarIn(operand) })],
  ['=', equalTo],
  ['==', equalTo],
  ['>', (operand) => ({ gt: scalarIn(operand) })],
  ['<', (operand) => ({ lt: scalarIn(operand) })],
]);

/**
 * Matches the longest operator, including unsupported ones: `age<>18` must not be read as "less than the string `>18`".
 */
const conditionPattern = /^(.*?)(===?|=>|=<(?=[\d\s-])|<>|!==?|[<>]=?|=)(.*)$/s;

/** Matches what may be a mistyped operator or a forgotten operand, but also a comparison with text such as `>65`, or with empty text. */
const doubtfulPattern = /^([^\s<>=!]+)(=(?=>|<[\d\s-]|==|=$)|[<>]=?$)(.*)$/s;

/**
 * Parses a condition such as `points>=100`. An index name alone matches everything in the index. A doubtful condition
 * is read literally if there is a way to `warn`, and refused otherwise.
 */
export function parseCondition(text: string, warn?: (message: string) => void): IndexSelection {
  const [, name = '', operator = '', literal = ''] = doubtfulPattern.exec(text) ?? [];
  const literally = signs.get(operator);
  if (literally !== undefined && warn !== undefined) {
    warn(`${text} is read as the operator ${operator} and the text ${JSON.stringify(literal)}`);
    return { index: name, conditions: literally(literal) };
  }
  const [, before, sign = '', after = ''] = conditionPattern.exec(text) ?? [];
  if (before === undefined) return { index: text, conditions: {} };
  const index = before.trimEnd();
  // If there are spaces before the operator, those after it are not part of the value either.
  const operand = index === before ? after : after.trimStart();
  const conditionsOf = signs.get(sign);
  if (conditionsOf === undefined || index === '' || (operand === '' && sign !== '=')) {
    const forms =
      'email=anna@example.org, age>=18, age=18..30 or name=an*; put a string that begins with an operator in double quotes';
    throw bad(`invalid condition ${JSON.stringify(text)}: use a form such as ${forms}`);
  }
  return { index, conditions: conditionsOf(operand) };
}
