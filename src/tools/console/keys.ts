/** The console's read requests: a page of keys, one value, its versions, and a value as a download. */
import type { ServerResponse } from 'node:http';
import { keyAfter, RingraftError } from '../../base/index.js';
import type { GetResult } from '../../client/core/index.js';
import { sendJson } from './bodies.js';
import type { ConsoleDeps } from './deps.js';
import { keyDisplayName, keyRow, keyVersionRow, toDisplayValue } from './key-display.js';
import type { KeyPage, KeyRow, KeyVersionRow, KeyWithDisplayValues } from './messages/keys.js';
import type { ConsoleQueryFields } from './messages/requests.js';

export const keysPerPage = 100;
/** A page ends once its values exceed this size. It always has at least one key. */
export const maxPageBytes = 4 * 1024 * 1024;

export const decodeKeyId = (id: string): Buffer => Buffer.from(id, 'base64url');

export async function sendKeys(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, prefix = '', after }: ConsoleQueryFields['keys'],
  response: ServerResponse,
): Promise<void> {
  const rows: KeyRow[] = [];
  let hasMore = false;
  let bytes = 0;
  const options = {
    prefix: Buffer.from(prefix),
    ...(after === undefined ? {} : { gte: keyAfter(decodeKeyId(after)) }),
    limit: keysPerPage + 1,
    withExpiry: true,
    timeoutMs,
  };
  for await (const item of client.scan(bucket, options)) {
    hasMore = rows.length === keysPerPage || bytes > maxPageBytes;
    if (hasMore) break;
    rows.push(keyRow(item));
    bytes += item.value.length;
  }
  sendJson(response, 200, { rows, more: hasMore } satisfies KeyPage);
}

async function fetchEntry(
  { client, timeoutMs }: ConsoleDeps,
  query: ConsoleQueryFields['value'],
): Promise<GetResult & { key: Buffer }> {
  const key = decodeKeyId(query.key);
  const { revision } = query;
  const options = { timeoutMs, ...(revision !== undefined && { revision: Number(revision) }) };
  const entry = await client.get(query.bucket, key, options);
  if (entry === undefined) throw new RingraftError('NOT_FOUND', `key ${keyDisplayName(key)} no longer exists`);
  return { ...entry, key };
}

export async function sendValue(
  deps: ConsoleDeps,
  query: ConsoleQueryFields['value'],
  response: ServerResponse,
): Promise<void> {
  const entry = await fetchEntry(deps, query);
  const displayValues = (entry.siblings ?? [entry.value]).map(toDisplayValue);
  sendJson(response, 200, {
    ...keyRow(entry),
    shown: displayValues,
    context: entry.context ?? null,
  } satisfies KeyWithDisplayValues);
}

/** Sends the retained versions of a key, newest first. */
export async function sendVersions(
  { client, timeoutMs }: ConsoleDeps,
  query: ConsoleQueryFields['versions'],
  response: ServerResponse,
): Promise<void> {
  const history = await client.history(query.bucket, decodeKeyId(query.key), { timeoutMs });
  sendJson(response, 200, (history?.versions ?? []).map(keyVersionRow).reverse() satisfies KeyVersionRow[]);
}

export async function sendValueAsDownload(
  deps: ConsoleDeps,
  query: ConsoleQueryFields['file'],
  response: ServerResponse,
): Promise<void> {
  const { key, value, siblings } = await fetchEntry(deps, query);
  const bytes = (siblings ?? [value])[Number(query.value ?? 0)];
  if (bytes === undefined)
    throw new RingraftError('NOT_FOUND', `key ${keyDisplayName(key)} no longer has sibling ${query.value}`);
  const name = keyDisplayName(key)
    .replace(/[^\w.-]+/g, '-')
    .slice(-80);
  response.writeHead(200, {
    'content-type': 'application/octet-stream',
    'content-disposition': `attachment; filename="${name}"`,
  });
  response.end(bytes);
}
