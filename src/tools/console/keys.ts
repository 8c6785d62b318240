/** The console's read requests: a page of keys, one value, its versions, and a value as a download. */
import type { ServerResponse } from 'node:http';
import { keyAfter, RingraftError } from '../../base/index.js';
import type { GetResult } from '../../client/core/index.js';
import { sendJson } from './bodies.js';
import type { KeyPage, KeyRow, KeyValue, KeyVersion } from './messages/keys.js';
import type { Queries } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyName, keyRow, keyVersion, shownValue } from './shown-keys.js';

export const pageKeys = 100;
/** A page ends once its values exceed this size. It always has at least one key. */
export const maxPageBytes = 4 * 1024 * 1024;

export const keyOf = (id: string): Buffer => Buffer.from(id, 'base64url');

export async function sendKeys(
  { client, timeoutMs }: ConsoleParts,
  { bucket, prefix = '', after }: Queries['keys'],
  response: ServerResponse,
): Promise<void> {
  const rows: KeyRow[] = [];
  let more = false;
  let bytes = 0;
  const asked = {
    prefix: Buffer.from(prefix),
    ...(after === undefined ? {} : { gte: keyAfter(keyOf(after)) }),
    limit: pageKeys + 1,
    withExpiry: true,
    timeoutMs,
  };
  for await (const item of client.scan(bucket, asked)) {
    more = rows.length === pageKeys || bytes > maxPageBytes;
    if (more) break;
    rows.push(keyRow(item));
    bytes += item.value.length;
  }
  sendJson(response, 200, { rows, more } satisfies KeyPage);
}

async function find(
  { client, timeoutMs }: ConsoleParts,
  query: Queries['value'],
): Promise<GetResult & { key: Buffer }> {
  const key = keyOf(query.key);
  const { revision } = query;
  const asked = { timeoutMs, ...(revision !== undefined && { revision: Number(revision) }) };
  const found = await client.get(query.bucket, key, asked);
  if (found === undefined) throw new RingraftError('NOT_FOUND', `key ${keyName(key)} no longer exists`);
  return { ...found, key };
}

export async function sendValue(parts: ConsoleParts, query: Queries['value'], response: ServerResponse): Promise<void> {
  const found = await find(parts, query);
  const shown = (found.siblings ?? [found.value]).map(shownValue);
  sendJson(response, 200, { ...keyRow(found), shown, context: found.context ?? null } satisfies KeyValue);
}

/** Sends the retained versions of a key, newest first. */
export async function sendVersions(
  { client, timeoutMs }: ConsoleParts,
  query: Queries['versions'],
  response: ServerResponse,
): Promise<void> {
  const found = await client.history(query.bucket, keyOf(query.key), { timeoutMs });
  sendJson(response, 200, (found?.versions ?? []).map(keyVersion).reverse() satisfies KeyVersion[]);
}

export async function sendFile(parts: ConsoleParts, query: Queries['file'], response: ServerResponse): Promise<void> {
  const { key, value, siblings } = await find(parts, query);
  const bytes = (siblings ?? [value])[Number(query.value ?? 0)];
  if (bytes === undefined)
    throw new RingraftError('NOT_FOUND', `key ${keyName(key)} no longer has sibling ${query.value}`);
  const name = keyName(key)
    .replace(/[^\w.-]+/g, '-')
    .slice(-80);
  response.writeHead(200, {
    'content-type': 'application/octet-stream',
    'content-disposition': `attachment; filename="${name}"`,
  });
  response.end(bytes);
}
