/** Searches a bucket by substring or by index. A request does a bounded amount of work, and says where to continue. */
import { keyAfter } from '../../base/index.js';
import type { ScanItem } from '../../client/core/index.js';
import { indexedValues, parseCondition, parseSource } from '../../protocol/indexes/index.js';
import { liveBucket } from '../../protocol/wire/index.js';
import { keyOf, maxPageBytes, pageKeys } from './keys.js';
import type { FoundPage, KeyRow } from './messages/keys.js';
import type { Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyName, keyRow, previewOf } from './shown-keys.js';

const maxSearchedKeys = 20_000;
/** The number of values that are read at once. It bounds the overshoot of `maxPageBytes`. */
const valuesAtOnce = 10;

/** Returns a case-insensitive test for the text. */
export function containing(text: string): (bytes: Buffer) => boolean {
  const wanted = text.toLowerCase();
  return (bytes) => bytes.toString().toLowerCase().includes(wanted);
}

/** A key, and the number of keys that were examined up to and including it. */
type Position = { readonly key: Buffer; readonly count: number };

const pageUntil = (rows: readonly KeyRow[], last: Position | undefined, isEnd: boolean): FoundPage => ({
  rows,
  next: isEnd || last === undefined ? null : last.key.toString('base64url'),
  searched: { keys: last?.count ?? 0, until: last === undefined ? '' : keyName(last.key) },
});

export async function searchKeys(parts: ConsoleParts, query: Queries['search']): Promise<FoundPage> {
  const { client, timeoutMs } = parts;
  const { bucket, after } = query;
  const isMatch = containing(query.text);
  const keysOnly = query.in !== 'values';
  const range = { ...(after !== undefined && { gte: keyAfter(keyOf(after)) }), limit: maxSearchedKeys + 1 };
  const rows: KeyRow[] = [];
  const matches: Position[] = [];
  let last: Position | undefined;
  let bytes = 0;
  let isEnd = true;
  for await (const item of client.scan(bucket, { ...range, keysOnly, withExpiry: !keysOnly, timeoutMs })) {
    if (last?.count === maxSearchedKeys || matches.length + rows.length === pageKeys || bytes > maxPageBytes) {
      isEnd = false;
      break;
    }
    const { key, value, siblings = [value] } = item;
    last = { key, count: (last?.count ?? 0) + 1 };
    for (const each of siblings) bytes += each.length;
    if (keysOnly && isMatch(key)) matches.push(last);
    if (!keysOnly && siblings.some(isMatch)) rows.push(keyRow(item));
  }
  for (let at = 0; at < matches.length; at += valuesAtOnce) {
    if (bytes > maxPageBytes) return pageUntil(rows, matches[at - 1], false);
    const read = matches.slice(at, at + valuesAtOnce).map(async ({ key }) => {
      const found = await client.get(bucket, key, { timeoutMs });
      return found === undefined ? [] : [keyRow({ ...found, key })];
    });
    for (const row of (await Promise.all(read)).flat()) {
      rows.push(row);
      bytes += row.bytes;
    }
  }
  return pageUntil(rows, last, isEnd);
}

/** The values are shown as JSON, because the index tells the number 18 from the string "18". */
function indexedRow(item: ScanItem, { name, on }: { readonly name: string; readonly on: string }): KeyRow {
  const values = indexedValues(parseSource(on), item.key, item.value).map((value) => JSON.stringify(value));
  return { ...keyRow(item), indexed: `${name}: ${previewOf(Buffer.from(values.join(', ')))}` };
}

/** Returns the keys in index order. A condition without an operator is an equality, and an empty one matches all. */
export async function findByIndex(
  { client, timeoutMs }: ConsoleParts,
  { bucket, index, where = '', after }: Queries['find'],
): Promise<FoundPage> {
  const condition = /^\s*[=<>!]/.test(where) ? ` ${where.trimStart()}` : `=${where}`;
  const conditions = where === '' ? {} : parseCondition(index + condition).conditions;
  const { map } = await client.map(timeoutMs);
  const definition = liveBucket(map.buckets, bucket)?.indexes?.find(({ name }) => name === index);
  const rows: KeyRow[] = [];
  let next: string | null = null;
  const onMore = (token: string): void => {
    next = token;
  };
  const options = { limit: pageKeys, timeoutMs, onMore, ...(after !== undefined && { after }) };
  for await (const item of client.find(bucket, { [index]: conditions }, options))
    rows.push(definition === undefined ? keyRow(item) : indexedRow(item, definition));
  return { rows, next };
}
