/**
 * The console's single-key writes. Each is conditional on the version that the page showed, so it never overwrites a
 * concurrent write.
 */
import { assertNever, keyAfter, RingraftError } from '../../base/index.js';
import { parseDuration } from '../../base/text/index.js';
import type { RingraftClient, WriteOptions } from '../../client/core/index.js';
import { checkTyped, wrongField } from './fields.js';
import { keyOf } from './keys.js';
import type { AdminCommands } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';
import { keyName } from './shown-keys.js';

type Write = AdminCommands['put' | 'put-back'];

/**
 * Builds the write condition. `revision` 0 means that the key did not exist. A leaderless bucket uses the causal
 * context instead, and no condition for a new key.
 */
async function conditionOf(
  { client }: ConsoleParts,
  { bucket, revision, context }: Write | AdminCommands['delete'],
): Promise<WriteOptions> {
  if (typeof context === 'string') {
    if (revision) throw wrongField('revision', 'revision cannot be combined with context');
    return { context };
  }
  // The bucket may have been recreated with another mode since the console last fetched the map.
  await client.map();
  const { mode } = await client.bucketNamed(bucket);
  if (mode === 'leaderless') {
    if (revision) throw wrongField('revision', `bucket ${bucket} is leaderless: its keys have no revision`);
    return {};
  }
  if (revision === undefined) throw wrongField('revision', 'revision is required');
  return revision === 0 ? { ifAbsent: true } : { ifRevision: revision };
}

/** Derives the TTL from the duration `ttl` or from `expiresAtMs`. With neither, the bucket's default applies. */
function ttlOf({ ttl = '', expiresAtMs = null }: Write, wallMs: number): WriteOptions {
  if (ttl.trim() === '') return expiresAtMs === null ? {} : { ttlMs: Math.max(1, expiresAtMs - wallMs) };
  if (expiresAtMs !== null) throw wrongField('expiresAtMs', 'ttl cannot be combined with expiresAtMs');
  return { ttlMs: parseDuration(ttl) };
}

/**
 * Looks up the key's lease, so that an edit keeps the key attached to it. If the key has changed since the page showed
 * it, the write fails its condition anyway.
 */
async function leaseOf(
  { client, timeoutMs }: ConsoleParts,
  { bucket, revision }: Write,
  key: Buffer,
): Promise<WriteOptions> {
  if (!revision) return {};
  const asked = {
    gte: key,
    lt: keyAfter(key),
    keysOnly: true,
    consistency: 'linearizable',
    available: false,
    timeoutMs,
  } as const;
  for await (const { lease } of client.scan(bucket, asked)) {
    if (lease !== undefined) return { lease: lease.name, leaseRevision: lease.revision };
  }
  return {};
}

async function optionsOf(parts: ConsoleParts, fields: Write, key: Buffer): Promise<WriteOptions> {
  const { clock, timeoutMs } = parts;
  const options = { ...(await conditionOf(parts, fields)), ...ttlOf(fields, clock.wallMs()), timeoutMs };
  return { ...options, ...(await leaseOf(parts, fields, key)) };
}

const keyIn = (fields: Write | AdminCommands['delete' | 'merge']): Buffer =>
  fields.name === undefined ? keyOf(fields.key) : Buffer.from(fields.name);

export async function putKey(parts: ConsoleParts, fields: AdminCommands['put']): Promise<object> {
  const { client } = parts;
  const key = keyIn(fields);
  const value = fields.base64 === undefined ? Buffer.from(fields.text) : Buffer.from(fields.base64, 'base64');
  const options = await optionsOf(parts, fields, key);
  const { revision } = await client.put(fields.bucket, key, value, options);
  return { id: key.toString('base64url'), revision };
}

/** Restores the value that the key had at revision `from`. */
export async function putBack(parts: ConsoleParts, fields: AdminCommands['put-back']): Promise<object> {
  const { client, timeoutMs } = parts;
  const { bucket, from } = fields;
  const key = keyIn(fields);
  const found = await client.get(bucket, key, { revision: from, timeoutMs });
  if (found === undefined)
    throw new RingraftError('NOT_FOUND', `revision ${from} is no longer in the history of the key`);
  const options = await optionsOf(parts, fields, key);
  const { revision } = await client.put(bucket, key, found.value, options);
  return { id: key.toString('base64url'), revision };
}

export async function deleteKey(parts: ConsoleParts, fields: AdminCommands['delete']): Promise<object> {
  const { client, timeoutMs } = parts;
  const key = keyIn(fields);
  checkTyped(fields.typed, keyName(key));
  return client.delete(fields.bucket, key, { ...(await conditionOf(parts, fields)), timeoutMs });
}

/** Applies an operation to a CRDT value (counter, set, flag or map), which cannot be replaced with a put. */
export async function changeMerging(
  { client, timeoutMs }: ConsoleParts,
  fields: AdminCommands['merge'],
): Promise<object> {
  const key = keyIn(fields);
  const { field } = fields;
  await merge(client, key, fields, { timeoutMs, ...(field !== undefined && { field }) });
  return { id: key.toString('base64url') };
}

function merge(
  client: RingraftClient,
  key: Buffer,
  fields: AdminCommands['merge'],
  options: WriteOptions,
): Promise<object> {
  const { bucket } = fields;
  switch (fields.op) {
    case 'incr':
      return client.incr(bucket, key, fields.by ?? 1, options);
    case 'add':
    case 'remove':
      return client[fields.op](bucket, key, fields.member ?? Buffer.from(fields.memberBase64, 'base64'), options);
    case 'put':
      return client.put(bucket, key, fields.text, options);
    case 'drop':
      return client.delete(bucket, key, options);
    case 'enable':
    case 'disable':
      return client[fields.op](bucket, key, options);
    default:
      return assertNever(fields);
  }
}
