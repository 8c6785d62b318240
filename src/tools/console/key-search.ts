/** Searches a bucket by substring or by index. A request does a bounded amount of work, and says where to continue. */
import { keyAfter } from '../../base/index.js';
import type { ScanItem } from '../../protocol/calls/index.js';
import { indexedValues, parseCondition, parseIndexSource } from '../../protocol/indexes/index.js';
import { findLiveBucket } from '../../protocol/wire/index.js';
import { refuseMistypedQuery } from '../index-types/index.js';
import type { ConsoleDeps } from './deps.js';
import { keyDisplayName, keyRow, previewOf } from './key-display.js';
import { decodeKeyId, keysPerPage, maxPageBytes } from './keys.js';
import type { KeyRow, SearchResultPage } from './messages/keys.js';
import type { ConsoleQueryFields } from './messages/requests.js';

const maxSearchedKeys = 20_000;
/** The number of values that are read at once. It bounds the overshoot of `maxPageBytes`. */
const valueBatchSize = 10;

/** Returns a case-insensitive test for the text. */
export function substringMatcher(text: string): (bytes: Buffer) => boolean {
  const needle = text.toLowerCase();
  return (bytes) => bytes.toString().toLowerCase().includes(needle);
}

/** A key, and the number of keys that were examined up to and including it. */
type SearchPosition = { readonly key: Buffer; readonly count: number };

const pageEndingAt = (
  rows: readonly KeyRow[],
  lastPosition: SearchPosition | undefined,
  isEnd: boolean,
): SearchResultPage => ({
  rows,
  next: isEnd || lastPosition === undefined ? null : lastPosition.key.toString('base64url'),
  searched: {
    keys: lastPosition?.count ?? 0,
    until: lastPosition === undefined ? '' : keyDisplayName(lastPosition.key),
  },
});

export async function searchKeys(deps: ConsoleDeps, query: ConsoleQueryFields['search']): Promise<SearchResultPage> {
  const { client, timeoutMs } = deps;
  const { bucket, after } = query;
  const isMatch = substringMatcher(query.text);
  const keysOnly = query.in !== 'values';
  const range = { ...(after !== undefined && { gte: keyAfter(decodeKeyId(after)) }), limit: maxSearchedKeys + 1 };
  const rows: KeyRow[] = [];
  const matches: SearchPosition[] = [];
  let lastPosition: SearchPosition | undefined;
  let bytes = 0;
  let isEnd = true;
  for await (const item of client.scan(bucket, { ...range, keysOnly, withExpiry: !keysOnly, timeoutMs })) {
    if (
      lastPosition?.count === maxSearchedKeys ||
      matches.length + rows.length === keysPerPage ||
      bytes > maxPageBytes
    ) {
      isEnd = false;
      break;
    }
    const { key, value, siblings = [value] } = item;
    lastPosition = { key, count: (lastPosition?.count ?? 0) + 1 };
    for (const sibling of siblings) bytes += sibling.length;
    if (keysOnly && isMatch(key)) matches.push(lastPosition);
    if (!keysOnly && siblings.some(isMatch)) rows.push(keyRow(item));
  }
  for (let offset = 0; offset < matches.length; offset += valueBatchSize) {
    if (bytes > maxPageBytes) return pageEndingAt(rows, matches[offset - 1], false);
    const pendingRows = matches.slice(offset, offset + valueBatchSize).map(async ({ key }) => {
      const entry = await client.get(bucket, key, { timeoutMs });
      return entry === undefined ? [] : [keyRow({ ...entry, key })];
    });
    for (const row of (await Promise.all(pendingRows)).flat()) {
      rows.push(row);
      bytes += row.bytes;
    }
  }
  return pageEndingAt(rows, lastPosition, isEnd);
}

/** The values are shown as JSON, because the index tells the number 18 from the string "18". */
function rowWithIndexValues(item: ScanItem, { name, on }: { readonly name: string; readonly on: string }): KeyRow {
  const values = indexedValues(parseIndexSource(on), item.key, item.value).map((value) =>
    typeof value === 'bigint' ? String(value) : JSON.stringify(value),
  );
  return { ...keyRow(item), indexed: `${name}: ${previewOf(Buffer.from(values.join(', ')))}` };
}

/** Returns the keys in index order. A condition without an operator is an equality, and an empty one matches all. */
export async function findByIndex(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, index, where = '', after }: ConsoleQueryFields['find'],
): Promise<SearchResultPage> {
  const condition = /^\s*[=<>!]/.test(where) ? ` ${where.trimStart()}` : `=${where}`;
  const conditions = where === '' ? {} : parseCondition(index + condition).conditions;
  const map = await client.latestMap(undefined, timeoutMs);
  const definition = findLiveBucket(map.buckets, bucket)?.indexes?.find(({ name }) => name === index);
  // The first page has checked the types. A list of the whole index misses nothing, and shows text in quotation marks.
  if (after === undefined && where !== '')
    await refuseMistypedQuery(
      { index, conditions },
      { client, bucket, options: { timeoutMs }, fetchPath: async () => definition?.on, formatCondition: String },
    );
  const rows: KeyRow[] = [];
  let nextToken: string | null = null;
  const onMore = (token: string): void => {
    nextToken = token;
  };
  const options = { limit: keysPerPage, timeoutMs, onMore, ...(after !== undefined && { after }) };
  for await (const item of client.find(bucket, { [index]: conditions }, options))
    rows.push(definition === undefined ? keyRow(item) : rowWithIndexValues(item, definition));
  return { rows, next: nextToken };
}
