/** The model of scans, counts and indexes. */
import {
  compare,
  currentVersionOf,
  isLeaderless,
  liveKeys,
  type ModelBucket,
  ModelRefusal,
  refuseIf,
  skipIf,
} from './state.js';
import type { CallOutcome, ModelCall, ModelOptions, ModelScalar } from './vocabulary.js';

/** A query whose range is empty may be answered without a read. With `available` a slow machine may serve a weaker level. */
const levelFieldsOf = (consistency: string, count: number, { available }: ModelOptions): object =>
  count === 0 || available === true ? {} : { consistency };

function levelOf(bucket: ModelBucket, { consistency }: ModelOptions): string {
  if (isLeaderless(bucket)) {
    refuseIf(consistency === 'linearizable');
    return 'one';
  }
  return (consistency ?? bucket.settings.defaultLevel) === 'one' ? 'one' : 'linearizable';
}

function itemOf(bucket: ModelBucket, key: string, { keysOnly, withExpiry }: ModelOptions): object {
  const cell = bucket.cells.get(key);
  const { value, revision } = currentVersionOf(bucket, key) ?? { value: cell?.items[0]?.value };
  const ttl = withExpiry === true ? { ttlMs: (cell ?? bucket.entries.get(key))?.ttlMs } : {};
  return { key, value: keysOnly === true ? '' : value, ...(cell === undefined ? { revision } : {}), ...ttl };
}

const matches = (filter: string, key: string): boolean =>
  new RegExp(`^${filter.replace(/[.{}]/g, '\\$&').replaceAll('*', '[^.]*').replace('>', '.*')}$`).test(key);

function isEmptyRange({ prefix = '', filter = '>', gte = '', lt = '\xff', afterKey, reverse }: ModelOptions): boolean {
  const prefixes = [prefix, filter.replace(/[*>].*/, '')];
  const [lowerBounds, upperBounds] = [
    [gte, ...prefixes],
    [lt, ...prefixes.map((keyPrefix) => `${keyPrefix}\xff`)],
  ];
  if (afterKey !== undefined && reverse === true) upperBounds.push(afterKey);
  else if (afterKey !== undefined) lowerBounds.push(`${afterKey}\0`);
  return lowerBounds.some((low) => upperBounds.some((high) => low >= high));
}

export function scan(bucket: ModelBucket, { op, options }: ModelCall): CallOutcome {
  const { prefix = '', filter = '>', gte = '', lt = '\xff', afterKey, reverse = false, limit } = options;
  const { snapshot = false, consistency, available } = options;
  refuseIf(snapshot && (consistency === 'one' || available === true));
  // A client asks no node for a range that no key can be in, so no node refuses the level or the snapshot.
  skipIf(isLeaderless(bucket) && (snapshot || consistency === 'linearizable') && isEmptyRange(options));
  refuseIf(snapshot && isLeaderless(bucket));
  const level = snapshot ? 'linearizable' : levelOf(bucket, options);
  const isAfter = (key: string): boolean => afterKey === undefined || (reverse ? key < afterKey : key > afterKey);
  skipIf(isLeaderless(bucket) && bucket.settings.merge !== 'newest');
  const allKeys = isLeaderless(bucket) ? [...bucket.cells.keys()].sort() : liveKeys(bucket);
  const matchingKeys = allKeys.filter(
    (key) => key.startsWith(prefix) && matches(filter, key) && key >= gte && key < lt && isAfter(key),
  );
  const keys = (reverse ? matchingKeys.reverse() : matchingKeys).slice(0, limit);
  const levelFields = levelFieldsOf(level, keys.length, options);
  if (op === 'count') return { count: keys.length, ...levelFields };
  const items = keys.map((key) => (op === 'keys' ? { key } : itemOf(bucket, key, options)));
  return { items, ...levelFields, more: keys.length < matchingKeys.length };
}

/** The values that an index over `$.field` holds for a key. */
function indexedValuesOf(bucket: ModelBucket, on: string, key: string): readonly ModelScalar[] {
  try {
    const field = JSON.parse(currentVersionOf(bucket, key)?.value ?? '')[on.slice('$.'.length)];
    return field === undefined ? [] : [field].flat();
  } catch {
    return [];
  }
}

export function hasDuplicates(bucket: ModelBucket, on: string): boolean {
  const values = liveKeys(bucket).flatMap((key) => indexedValuesOf(bucket, on, key).filter((value) => value !== null));
  return new Set(values).size < values.length;
}

export function checkUnique(bucket: ModelBucket): void {
  for (const { on, unique } of bucket.indexes.values()) refuseIf(unique && hasDuplicates(bucket, on), 'NOT_UNIQUE');
}

const rankOfType = (value: ModelScalar): number => ['object', 'boolean', 'number', 'string'].indexOf(typeof value);
const compareScalars = (one: ModelScalar, other: ModelScalar): number =>
  rankOfType(one) - rankOfType(other) || compare(one, other);

function meetsConditions(
  value: ModelScalar,
  { equals, eq, above, atLeast, below, atMost, startsWith }: ModelOptions,
): boolean {
  const comparesAs = (operand: ModelScalar | undefined, signs: readonly number[]): boolean =>
    operand === undefined || (typeof operand === typeof value && signs.includes(compare(value, operand)));
  const hasPrefix = startsWith === undefined || (typeof value === 'string' && value.startsWith(String(startsWith)));
  const isInRange =
    comparesAs(above, [1]) && comparesAs(atLeast, [0, 1]) && comparesAs(below, [-1]) && comparesAs(atMost, [-1, 0]);
  return comparesAs(equals, [0]) && comparesAs(eq, [0]) && isInRange && hasPrefix;
}

export function find(
  bucket: ModelBucket,
  { op, key: rankedKey, options, parts: [where] = [] }: ModelCall,
): CallOutcome {
  refuseIf(isLeaderless(bucket));
  const index = bucket.indexes.get(where?.key ?? '');
  if (where === undefined || index === undefined) throw new ModelRefusal('NOT_FOUND');
  const { prefix = '', reverse = false, everyPlace = false, afterToken, limit } = options;
  const matchingEntries = liveKeys(bucket)
    .filter((key) => key.startsWith(prefix))
    .flatMap((key) => indexedValuesOf(bucket, index.on, key).map((value) => ({ key, value })))
    .filter(({ value }) => meetsConditions(value, where.options))
    .sort((one, other) => (reverse ? -1 : 1) * (compareScalars(one.value, other.value) || compare(one.key, other.key)))
    .filter(({ key }, at, entries) => everyPlace || entries.findIndex((entry) => entry.key === key) === at);
  const levelFields = levelFieldsOf(levelOf(bucket, options), matchingEntries.length, options);
  if (op === 'findCount') return { count: matchingEntries.length, ...levelFields };
  const rank = matchingEntries.findIndex(({ key }) => key === rankedKey);
  if (op === 'findRank') return rank < 0 ? { found: false } : { rank };
  const tokenOf = (entry: unknown): string => `after ${where.key} ${JSON.stringify(entry)}`;
  const remainingEntries = matchingEntries.slice(
    matchingEntries.findIndex((entry) => tokenOf(entry) === afterToken) + 1,
  );
  const page = remainingEntries.slice(0, limit);
  const next = page.length < remainingEntries.length ? tokenOf(page.at(-1)) : undefined;
  return { items: page.map(({ key }) => itemOf(bucket, key, options)), ...levelFields, next };
}
