/**
 * Refuses a query that would miss numbers or booleans because its index holds them as JSON strings, as after the import
 * of a table without `--types`.
 */
import { RingraftError } from '../../base/index.js';
import type { KeyClient } from '../../client/core/index.js';
import type { FindOptions, ScanItem } from '../../protocol/calls/index.js';
import {
  type IndexConditions,
  type IndexSelection,
  indexedValues,
  parseIndexSource,
  type Scalar,
} from '../../protocol/indexes/index.js';

export const maxSampleKeys = 50;
/** A sample ends with the value that takes it past this size. */
const maxSampleBytes = 1_000_000;

export type SampledEntry = Pick<ScanItem, 'key' | 'value'>;

export const looksLikeNumber = (text: string): boolean => /^-?(0|[1-9]\d{0,14})([.,]\d+)?$/.test(text);
export const looksLikeBoolean = (text: string): boolean => /^(true|false)$/i.test(text);

/** Any spelling of one number: `007`, ` 18`, `$1,200.50`, `1e-7`. */
const isFigure = (text: string): boolean => /^\W*\d[\d.,]*(e[+-]?\d+)?[^\w.,]*$/i.test(text);
/** Also `18 years` and `2024-01-31`. */
const beginsWithFigure = (text: string): boolean => /^\W*\d/.test(text);

/** The strings that begin with a digit, and the first strings of any kind, which may begin with a sign or a currency. */
const figureRanges: readonly IndexConditions[] = [{ gte: '0', lt: ':' }, { gt: '' }];

export const remedy = (typeName: string): string =>
  `Store them as JSON ${typeName}; for a CSV or TSV file, import it again with --types auto`;

function valuesIn(items: readonly SampledEntry[], path: string): readonly Scalar[] {
  const source = parseIndexSource(path);
  return source.type === 'key' ? [] : items.flatMap(({ key, value }) => indexedValues(source, key, value));
}

/** The non-empty strings that an index on `path` holds for the items. */
export const stringsIn = (items: readonly SampledEntry[], path: string): readonly string[] =>
  valuesIn(items, path).filter((value): value is string => typeof value === 'string' && value !== '');

export async function collectSample(items: AsyncIterable<SampledEntry>): Promise<readonly SampledEntry[]> {
  const sample: SampledEntry[] = [];
  let bytes = 0;
  for await (const item of items) {
    sample.push(item);
    bytes += item.value.length;
    if (bytes > maxSampleBytes) break;
  }
  return sample;
}

type QueriedIndex = {
  readonly client: Pick<KeyClient, 'find'>;
  readonly bucket: string;
  readonly options: FindOptions;
  /** Returns the path of the index. `key` is a key that the login may read. */
  readonly fetchPath: (key: Buffer) => Promise<string | undefined>;
  /** Writes an equality with the operand as the user would type it. */
  readonly formatCondition: (operand: string) => string;
};

/** Throws if a query would miss strings of its index that spell a number or a boolean, or would sort numbers as text. */
export async function refuseMistypedQuery(
  { index, conditions }: IndexSelection,
  { client, bucket, options, fetchPath, formatCondition }: QueriedIndex,
): Promise<void> {
  const operands = Object.values(conditions);
  const isListing = operands.length === 0;
  const operand = operands.find((candidate) => candidate !== null && typeof candidate !== 'string');
  if (!isListing && operand === undefined) return;
  const isBoolean = typeof operand === 'boolean';
  const spellings = operand ? ['true', 'TRUE', 'True'] : ['false', 'FALSE', 'False'];
  const probes = isBoolean ? spellings.map((eq) => ({ eq })) : figureRanges;
  const fetchSample = (probe: IndexConditions) =>
    collectSample(client.find(bucket, { [index]: probe }, { ...options, limit: maxSampleKeys }));
  const items = (await Promise.all(probes.map(fetchSample))).flat();
  const path = items[0] && (await fetchPath(items[0].key));
  if (path === undefined) return;
  const strings = stringsIn(items, path);
  // A listing of codes or dates, some of which happen to be numbers, is in the order that the user expects.
  if (isListing && !strings.every(looksLikeNumber)) return;
  const exactExample = strings.find(isBoolean ? looksLikeBoolean : isFigure);
  const example = exactExample ?? (isBoolean ? undefined : strings.find(beginsWithFigure));
  if (example === undefined) return;
  if (exactExample === undefined) {
    // Beside real numbers, a text such as `18-25` is meant as text.
    const numbers = valuesIn(await fetchSample({ gte: -Number.MAX_VALUE }), path);
    if (numbers.some((value) => typeof value === 'number' || typeof value === 'bigint')) return;
  }
  const typeName = isBoolean ? 'booleans' : 'numbers';
  const effect = isListing ? 'they would be sorted as text ("10" before "9")' : 'this query would miss them';
  const textQuery = formatCondition(isListing ? '*' : JSON.stringify(isBoolean ? example : String(operand)));
  throw new RingraftError(
    'BAD_REQUEST',
    `index ${index} holds ${typeName} as text, such as ${JSON.stringify(example.slice(0, 40))}, so ${effect}. ${remedy(typeName)}. To query the text, use a condition such as ${textQuery}`,
  );
}
