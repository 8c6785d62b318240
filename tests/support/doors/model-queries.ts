/** The model of scans, counts and indexes. */
import { type Bucket, compare, current, isLeaderless, liveKeys, Refusal, refuseIf, skipIf } from './state.js';
import type { Call, Options, Outcome, Scalar } from './vocabulary.js';

/** A query whose range is empty may be answered without a read. With `available` a slow machine may serve a weaker level. */
const served = (consistency: string, count: number, { available }: Options): object =>
  count === 0 || available === true ? {} : { consistency };

function levelOf(bucket: Bucket, { consistency }: Options): string {
  if (isLeaderless(bucket)) {
    refuseIf(consistency === 'linearizable');
    return 'one';
  }
  return (consistency ?? bucket.settings.defaultLevel) === 'one' ? 'one' : 'linearizable';
}

function itemOf(bucket: Bucket, key: string, { keysOnly, withExpiry }: Options): object {
  const cell = bucket.cells.get(key);
  const { value, revision } = current(bucket, key) ?? { value: cell?.items[0]?.value };
  const ttl = withExpiry === true ? { ttlMs: (cell ?? bucket.entries.get(key))?.ttlMs } : {};
  return { key, value: keysOnly === true ? '' : value, ...(cell === undefined ? { revision } : {}), ...ttl };
}

const matches = (filter: string, key: string): boolean =>
  new RegExp(`^${filter.replace(/[.{}]/g, '\\$&').replaceAll('*', '[^.]*').replace('>', '.*')}$`).test(key);

function isEmptyRange({ prefix = '', filter = '>', gte = '', lt = '\xff', afterKey, reverse }: Options): boolean {
  const prefixes = [prefix, filter.replace(/[*>].*/, '')];
  const [lows, highs] = [
    [gte, ...prefixes],
    [lt, ...prefixes.map((one) => `${one}\xff`)],
  ];
  if (afterKey !== undefined && reverse === true) highs.push(afterKey);
  else if (afterKey !== undefined) lows.push(`${afterKey}\0`);
  return lows.some((low) => highs.some((high) => low >= high));
}

export function scan(bucket: Bucket, { op, options }: Call): Outcome {
  const { prefix = '', filter = '>', gte = '', lt = '\xff', afterKey, reverse = false, limit } = options;
  const { snapshot = false, consistency, available } = options;
  refuseIf(snapshot && (isLeaderless(bucket) || consistency === 'one' || available === true));
  // A client asks no node for a range that no key can be in, so no node refuses the level.
  skipIf(isLeaderless(bucket) && consistency === 'linearizable' && isEmptyRange(options));
  const level = snapshot ? 'linearizable' : levelOf(bucket, options);
  const isAfter = (key: string): boolean => afterKey === undefined || (reverse ? key < afterKey : key > afterKey);
  skipIf(isLeaderless(bucket) && bucket.settings.merge !== 'newest');
  const all = isLeaderless(bucket) ? [...bucket.cells.keys()].sort() : liveKeys(bucket);
  const matching = all.filter(
    (key) => key.startsWith(prefix) && matches(filter, key) && key >= gte && key < lt && isAfter(key),
  );
  const keys = (reverse ? matching.reverse() : matching).slice(0, limit);
  const facts = served(level, keys.length, options);
  if (op === 'count') return { count: keys.length, ...facts };
  const items = keys.map((key) => (op === 'keys' ? { key } : itemOf(bucket, key, options)));
  return { items, ...facts, more: keys.length < matching.length };
}

/** The values that an index over `$.field` holds for a key. */
function indexed(bucket: Bucket, on: string, key: string): readonly Scalar[] {
  try {
    const field = JSON.parse(current(bucket, key)?.value ?? '')[on.slice('$.'.length)];
    return field === undefined ? [] : [field].flat();
  } catch {
    return [];
  }
}

export function hasDuplicates(bucket: Bucket, on: string): boolean {
  const values = liveKeys(bucket).flatMap((key) => indexed(bucket, on, key).filter((value) => value !== null));
  return new Set(values).size < values.length;
}

export function checkUnique(bucket: Bucket): void {
  for (const { on, unique } of bucket.indexes.values()) refuseIf(unique && hasDuplicates(bucket, on), 'NOT_UNIQUE');
}

const rankOfType = (value: Scalar): number => ['object', 'boolean', 'number', 'string'].indexOf(typeof value);
const order = (one: Scalar, other: Scalar): number => rankOfType(one) - rankOfType(other) || compare(one, other);

function meets(value: Scalar, { equals, eq, above, atLeast, below, atMost, startsWith }: Options): boolean {
  const is = (operand: Scalar | undefined, signs: readonly number[]): boolean =>
    operand === undefined || (typeof operand === typeof value && signs.includes(compare(value, operand)));
  const begins = startsWith === undefined || (typeof value === 'string' && value.startsWith(String(startsWith)));
  const isInRange = is(above, [1]) && is(atLeast, [0, 1]) && is(below, [-1]) && is(atMost, [-1, 0]);
  return is(equals, [0]) && is(eq, [0]) && isInRange && begins;
}

export function find(bucket: Bucket, { op, key: ranked, options, parts: [where] = [] }: Call): Outcome {
  refuseIf(isLeaderless(bucket));
  const index = bucket.indexes.get(where?.key ?? '');
  if (where === undefined || index === undefined) throw new Refusal('NOT_FOUND');
  const { prefix = '', reverse = false, everyPlace = false, afterToken, limit } = options;
  const all = liveKeys(bucket)
    .filter((key) => key.startsWith(prefix))
    .flatMap((key) => indexed(bucket, index.on, key).map((value) => ({ key, value })))
    .filter(({ value }) => meets(value, where.options))
    .sort((one, other) => (reverse ? -1 : 1) * (order(one.value, other.value) || compare(one.key, other.key)))
    .filter(({ key }, at, places) => everyPlace || places.findIndex((place) => place.key === key) === at);
  const facts = served(levelOf(bucket, options), all.length, options);
  if (op === 'findCount') return { count: all.length, ...facts };
  const rank = all.findIndex(({ key }) => key === ranked);
  if (op === 'findRank') return rank < 0 ? { found: false } : { rank };
  const tokenOf = (place: unknown): string => `after ${where.key} ${JSON.stringify(place)}`;
  const rest = all.slice(all.findIndex((place) => tokenOf(place) === afterToken) + 1);
  const page = rest.slice(0, limit);
  const next = page.length < rest.length ? tokenOf(page.at(-1)) : undefined;
  return { items: page.map(({ key }) => itemOf(bucket, key, options)), ...facts, next };
}
