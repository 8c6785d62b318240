/**
 * Finds numbers or booleans that an index holds as JSON strings, as after the import of a table without `--types`. A
 * condition such as `age>=18` would miss them, so `find` refuses it. A new index gets a warning, also if it finds no
 * values.
 */
import { closestName, isRingraftError, RingraftError } from '../../../../base/index.js';
import { pluralize, shellQuote } from '../../../../base/text/index.js';
import type { FindOptions, ScanItem } from '../../../../client/core/index.js';
import {
  type IndexConditions,
  type IndexSelection,
  indexedValues,
  parseIndexSource,
} from '../../../../protocol/indexes/index.js';
import { tryFetchBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';

const maxSampleKeys = 50;
/** A sample ends with the value that takes it past this size. */
const maxSampleBytes = 1_000_000;

type SampledEntry = Pick<ScanItem, 'key' | 'value'>;

const looksLikeNumber = (text: string): boolean => /^-?(0|[1-9]\d{0,14})([.,]\d+)?$/.test(text);
const looksLikeBoolean = (text: string): boolean => /^(true|false)$/i.test(text);

/** Any spelling of a number or a date: `007`, ` 18`, `$1,200.50`, `1e-7`, `2024-01-31`. */
const isFigure = (text: string): boolean => /\p{Nd}/u.test(text) && !/\p{L}/u.test(text.replace(/\de[+-]?\d+$/i, ''));

/** The strings that begin with a digit, and the first strings of any kind, which may begin with a sign or a currency. */
const figureRanges: readonly IndexConditions[] = [{ gte: '0', lt: ':' }, { gt: '' }];

const remedy = (typeName: string): string =>
  `Store them as JSON ${typeName}; for a CSV or TSV file, import it again with --types auto`;

/** The non-empty strings that an index on `path` holds for the items. */
function stringsIn(items: readonly SampledEntry[], path: string): readonly string[] {
  const source = parseIndexSource(path);
  if (source.type === 'key') return [];
  const values = items.flatMap(({ key, value }) => indexedValues(source, key, value));
  return values.filter((value): value is string => typeof value === 'string' && value !== '');
}

async function collectSample(items: AsyncIterable<SampledEntry>): Promise<readonly SampledEntry[]> {
  const sample: SampledEntry[] = [];
  let bytes = 0;
  for await (const item of items) {
    sample.push(item);
    bytes += item.value.length;
    if (bytes > maxSampleBytes) break;
  }
  return sample;
}

/** Reads the values one by one, because a scan with values would first fetch a page from every shard. */
async function* readFirstEntries(context: Context, bucket: string): AsyncGenerator<SampledEntry> {
  const { timeoutMs } = context;
  const client = await context.connectKeyClient();
  for await (const { key } of client.scan(bucket, { keysOnly: true, limit: maxSampleKeys, timeoutMs })) {
    const entry = await client.get(bucket, key, { timeoutMs });
    if (entry !== undefined) yield { key, value: entry.value };
  }
}

function ignoreRingraftError(error: unknown): undefined {
  if (!isRingraftError(error)) throw error;
  return undefined;
}

/** The paths of a JSON object's own fields. */
function fieldPathsOf({ value }: SampledEntry): readonly string[] {
  try {
    const text = value.toString();
    return /^\s*\{/.test(text) ? Object.keys(JSON.parse(text)).map((name) => `$.${name}`) : [];
  } catch {
    return [];
  }
}

function emptyIndexWarning(sample: readonly SampledEntry[], path: string): string {
  const similarPath = closestName(path, [...new Set(sample.flatMap(fieldPathsOf))]);
  const hint = similarPath === undefined || similarPath === path ? '' : `. Did you mean ${similarPath}?`;
  return `${path} finds no text, number or boolean in a sample of ${pluralize(sample.length, 'key')}, so the index may stay empty${hint}`;
}

/** For a new index: examines the first keys of the bucket. */
export async function warnOfUnsuitablePath(context: Context, bucket: string, path: string): Promise<void> {
  const sample = (await collectSample(readFirstEntries(context, bucket)).catch(ignoreRingraftError)) ?? [];
  const source = parseIndexSource(path);
  if (sample.length > 0 && sample.every(({ key, value }) => indexedValues(source, key, value).length === 0))
    context.warn(emptyIndexWarning(sample, path));
  const strings = stringsIn(sample, path);
  const typeName = strings.every(looksLikeNumber)
    ? 'numbers'
    : strings.every(looksLikeBoolean)
      ? 'booleans'
      : undefined;
  if (strings.length === 0 || typeName === undefined) return;
  const problem = `${path} holds ${typeName} as text, such as ${JSON.stringify(strings[0])}`;
  context.warn(`${problem}, so conditions on ${typeName} will not match them. ${remedy(typeName)}`);
}

/** Throws if a query would miss strings of its index that spell a number or a boolean, or would sort numbers as text. */
export async function refuseMistypedQuery(
  context: Context,
  { index, conditions }: IndexSelection,
  options: FindOptions,
): Promise<void> {
  const operands = Object.values(conditions);
  const isListing = operands.length === 0;
  const operand = operands.find((candidate) => candidate !== null && typeof candidate !== 'string');
  if (!isListing && operand === undefined) return;
  const isBoolean = typeof operand === 'boolean';
  const spellings = operand ? ['true', 'TRUE', 'True'] : ['false', 'FALSE', 'False'];
  const probes = isBoolean ? spellings.map((eq) => ({ eq })) : figureRanges;
  const client = await context.connectKeyClient();
  const { bucket: name } = context.args;
  const fetchSample = (probe: IndexConditions) =>
    collectSample(client.find(name, { [index]: probe }, { ...options, limit: maxSampleKeys }));
  const items = (await Promise.all(probes.map(fetchSample))).flat();
  if (items.length === 0) return;
  const bucket = await tryFetchBucket(context, items[0]?.key);
  const path = bucket?.indexes?.find((candidate) => candidate.name === index)?.on;
  const strings = path === undefined ? [] : stringsIn(items, path);
  const example = strings.find(isBoolean ? looksLikeBoolean : isFigure);
  // A listing of codes or dates, some of which happen to be numbers, is in the order that the user expects.
  if (example === undefined || (isListing && !strings.every(looksLikeNumber))) return;
  const typeName = isBoolean ? 'booleans' : 'numbers';
  const effect = isListing ? 'they would be sorted as text ("10" before "9")' : 'this query would miss them';
  const textQuery = shellQuote(`${index}=${isListing ? '*' : JSON.stringify(isBoolean ? example : String(operand))}`);
  throw new RingraftError(
    'BAD_REQUEST',
    `index ${index} holds ${typeName} as text, such as ${JSON.stringify(example.slice(0, 40))}, so ${effect}. ${remedy(typeName)}. To query the text, use a condition such as ${textQuery}`,
  );
}
