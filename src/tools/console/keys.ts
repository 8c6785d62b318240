/** The console's read requests: a page of keys, one value, its versions, and a value as a download. */
import type { ServerResponse } from 'node:http';
import { keyAfter, RingraftError } from '../../base/index.js';
import type { LookUpResult } from '../../protocol/calls/index.js';
import { sendJson } from './bodies.js';
import type { ConsoleDeps } from './deps.js';
import { keyDisplayName, keyRow, keyVersionRow } from './key-display.js';
import { keyStateOf } from './key-state.js';
import type { KeyPage, KeyRow, KeyState, KeyVersionRow } from './messages/keys.js';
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

const lookUp = (
  { client, timeoutMs }: ConsoleDeps,
  { bucket, key, revision, field }: ConsoleQueryFields['file'],
): Promise<LookUpResult> =>
  client.lookUp(bucket, decodeKeyId(key), {
    timeoutMs,
    ...(field !== undefined && { field }),
    ...(revision !== undefined && { revision: Number(revision) }),
  });

/** A key that does not exist has a state too, because a write can refer to it. */
export async function describeKey(deps: ConsoleDeps, query: ConsoleQueryFields['value']): Promise<KeyState> {
  const read = await lookUp(deps, query);
  return keyStateOf(await deps.client.bucketNamed(query.bucket), decodeKeyId(query.key), read);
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
  const key = decodeKeyId(query.key);
  const { item: entry } = await lookUp(deps, query);
  if (entry === undefined) throw new RingraftError('NOT_FOUND', `key ${keyDisplayName(key)} no longer exists`);
  const bytes = (entry.siblings ?? [entry.value])[Number(query.value ?? 0)];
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
