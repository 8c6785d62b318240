/**
 * Evaluates a query on a key's value. An index rounds integers beyond 2^53 and orders strings by their beginning, so among
 * such entries only the values decide which keys match, and in which order.
 */
import { type IndexConditions, isApproximate } from './conditions.js';
import {
  encodeIndexEntry,
  type IndexKeyRange,
  indexedValues,
  isRoundedEntry,
  type Scalar,
  textEntry,
  tieOf,
} from './entries.js';
import { type IndexSource, partOfKey } from './source.js';

export type ExactValue = {
  readonly entry: Buffer;
  /** What orders the value within its tie. */
  readonly exact: Buffer | bigint | number;
};

export type ExactQuery = {
  readonly source: IndexSource;
  readonly conditions: IndexConditions;
  readonly indexRange: IndexKeyRange;
};

/** Whether the range of the query has entries that only some of their keys match. */
export const hasApproximateOperand = ({ source, conditions }: Omit<ExactQuery, 'indexRange'>): boolean =>
  source.type === 'value' && Object.values(conditions).some(isApproximate);

/** A large number stands for the digits that JavaScript prints for it, which are those that JSON holds. */
function exactNumberOf(value: number | bigint): number | bigint {
  if (typeof value === 'bigint' || !isApproximate(value) || !Number.isFinite(value)) return value;
  const [mantissa = '', exponent] = value.toExponential().split('e');
  const [whole, fraction = ''] = mantissa.split('.');
  return BigInt(whole + fraction) * 10n ** BigInt(Number(exponent) - fraction.length);
}

const exactTextOf = (text: Buffer): ExactValue => ({ entry: textEntry(text), exact: text });

function exactValueOf(scalar: Scalar): ExactValue {
  if (typeof scalar === 'string') return exactTextOf(Buffer.from(scalar));
  const isNumber = typeof scalar === 'number' || typeof scalar === 'bigint';
  return { entry: encodeIndexEntry(scalar), exact: isNumber ? exactNumberOf(scalar) : 0 };
}

/** The values that the index finds in a key, in no particular order. */
export function exactValuesOf(source: IndexSource, key: Buffer, value: Buffer): readonly ExactValue[] {
  if (source.type === 'value') return indexedValues(source, key, value).map(exactValueOf);
  const keyPart = partOfKey(key, source.part);
  return keyPart === undefined ? [] : [exactTextOf(keyPart)];
}

/** The entries of a key's large integers, by their digits. A unique index compares the digits. */
export const largeIntegersOf = (source: IndexSource, key: Buffer, value: Buffer): ReadonlyMap<string, Buffer> =>
  new Map(
    exactValuesOf(source, key, value).flatMap(({ entry, exact }) =>
      isRoundedEntry(entry) ? [[String(exact), entry]] : [],
    ),
  );

export function compareExactValues(a: ExactValue, b: ExactValue): number {
  const order = Buffer.compare(tieOf(a.entry) ?? a.entry, tieOf(b.entry) ?? b.entry);
  if (order !== 0) return order;
  if (Buffer.isBuffer(a.exact)) return a.exact.compare(b.exact as Buffer);
  const other = b.exact as bigint | number;
  return Number(a.exact > other) - Number(a.exact < other);
}

/** The results of comparing a value with the operand that satisfy each operator. */
const matchingOrders = { eq: [0], gt: [1], gte: [0, 1], lt: [-1], lte: [-1, 0] } as const;

export function isExactMatch({ source, conditions, indexRange }: ExactQuery, value: ExactValue): boolean {
  if (value.entry.compare(indexRange.gte) < 0 || value.entry.compare(indexRange.lt) >= 0) return false;
  if (source.type === 'key') return true;
  return Object.entries<readonly number[]>(matchingOrders).every(([operator, orders]) => {
    const operand = conditions[operator as keyof typeof matchingOrders];
    return !isApproximate(operand) || orders.includes(compareExactValues(value, exactValueOf(operand)));
  });
}
