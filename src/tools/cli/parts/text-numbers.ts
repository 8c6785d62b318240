/**
 * Warns when an index holds numbers or booleans as JSON strings, as after the import of a table without `--types`. A
 * condition such as `age>=18` then misses them. The checks read a sample, and a check that fails is dropped.
 */
import { isRingraftError } from '../../../base/index.js';
import type { FindOptions, ScanItem } from '../../../client/core/index.js';
import { type Conditions, type IndexSelection, indexedValues, parseSource } from '../../../protocol/indexes/index.js';
import type { Context } from '../frame/context.js';
import { bucketFacts } from './bucket-facts.js';

const sampledKeys = 50;
/** A sample ends with the value that takes it past this size. */
const sampledBytes = 1_000_000;

type Pair = Pick<ScanItem, 'key' | 'value'>;

const isNumber = (text: string): boolean => /^-?(0|[1-9]\d{0,14})([.,]\d+)?$/.test(text);
const isBoolean = (text: string): boolean => /^(true|false)$/i.test(text);

/** The strings that begin with a minus sign or a digit. */
const numberLike: Conditions = { gte: '-', lt: ':' };

const remedy = (what: string): string =>
  `Store them as JSON ${what}; for a CSV or TSV file, import it again with --types auto`;

/** The non-empty strings that an index on `path` holds for the items. */
function stringsIn(items: readonly Pair[], path: string): readonly string[] {
  const source = parseSource(path);
  if (source.type === 'key') return [];
  const values = items.flatMap(({ key, value }) => indexedValues(source, key, value));
  return values.filter((value): value is string => typeof value === 'string' && value !== '');
}

async function collected(items: AsyncIterable<Pair>): Promise<readonly Pair[]> {
  const all: Pair[] = [];
  let bytes = 0;
  for await (const item of items) {
    all.push(item);
    bytes += item.value.length;
    if (bytes > sampledBytes) break;
  }
  return all;
}

/** Reads the values one by one, because a scan with values would first fetch a page from every shard. */
async function* firstPairs(context: Context, bucket: string): AsyncGenerator<Pair> {
  const { timeoutMs } = context;
  const client = await context.connectKeys();
  for await (const { key } of client.scan(bucket, { keysOnly: true, limit: sampledKeys, timeoutMs })) {
    const found = await client.get(bucket, key, { timeoutMs });
    if (found !== undefined) yield { key, value: found.value };
  }
}

function ignoreRefusal(error: unknown): undefined {
  if (!isRingraftError(error)) throw error;
  return undefined;
}

/** For a new index: examines the first keys of the bucket. */
export async function warnOfTextInBucket(context: Context, bucket: string, path: string): Promise<void> {
  const strings = stringsIn((await collected(firstPairs(context, bucket)).catch(ignoreRefusal)) ?? [], path);
  const what = strings.every(isNumber) ? 'numbers' : strings.every(isBoolean) ? 'booleans' : undefined;
  if (strings.length === 0 || what === undefined) return;
  const found = `${path} holds ${what} as text, such as ${JSON.stringify(strings[0])}`;
  context.warn(`${found}, so conditions on ${what} will not match them. ${remedy(what)}`);
}

async function warnOfText(
  context: Context,
  { index, conditions }: IndexSelection,
  options: FindOptions,
): Promise<void> {
  const operands = Object.values(conditions);
  const isListing = operands.length === 0;
  const truth = operands.find((operand) => typeof operand === 'boolean');
  if (!isListing && truth === undefined && !operands.some((operand) => typeof operand === 'number')) return;
  const spellings = truth ? ['true', 'TRUE', 'True'] : ['false', 'FALSE', 'False'];
  const probes = truth === undefined ? [numberLike] : spellings.map((eq) => ({ eq }));
  const client = await context.connectKeys();
  const { bucket: name } = context.args;
  const sample = (probe: Conditions) =>
    collected(client.find(name, { [index]: probe }, { ...options, limit: sampledKeys }));
  const items = (await Promise.all(probes.map(sample))).flat();
  if (items.length === 0) return;
  const { bucket } = await bucketFacts(context, name, items[0]?.key);
  const path = bucket?.indexes?.find((each) => each.name === index)?.on;
  const strings = path === undefined ? [] : stringsIn(items, path);
  const example = strings.find(truth === undefined ? isNumber : isBoolean);
  // A listing of codes, some of which happen to be numbers, is in the order that the user expects.
  if (example === undefined || (isListing && !strings.every(isNumber))) return;
  const what = truth === undefined ? 'numbers' : 'booleans';
  const effect = isListing ? 'they are sorted as text ("10" before "9")' : 'this query does not match them';
  context.warn(
    `index ${index} holds ${what} as text, such as ${JSON.stringify(example)}, so ${effect}. ${remedy(what)}`,
  );
}

/** For a query: examines the strings in its index. */
export const warnOfTextInIndex = (context: Context, query: IndexSelection, options: FindOptions): Promise<void> =>
  warnOfText(context, query, options).catch(ignoreRefusal);
