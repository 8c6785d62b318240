/**
 * The console's single-key writes. Each is conditional on the version that the page showed, so it never overwrites a
 * concurrent write.
 */
import { assertNever, keyAfter, RingraftError } from '../../base/index.js';
import { parseDuration } from '../../base/text/index.js';
import { latestMap } from '../../client/admin/index.js';
import { type RingraftClient, type WriteOptions, withKeptLifetime } from '../../client/core/index.js';
import type { ConsoleDeps } from './deps.js';
import { invalidFieldError, requireTypedConfirmation } from './fields.js';
import { keyDisplayName } from './key-display.js';
import { decodeKeyId } from './keys.js';
import type { ConsoleCommandFields } from './messages/requests.js';

type WriteCommand = ConsoleCommandFields['put' | 'put-back'];

/**
 * Builds the write condition. `revision` 0 means that the key did not exist. A leaderless bucket uses the causal
 * context instead, and no condition for a new key.
 */
async function writeConditionOf(
  { client }: ConsoleDeps,
  { bucket, revision, context }: WriteCommand | ConsoleCommandFields['delete'],
): Promise<WriteOptions> {
  if (typeof context === 'string') {
    if (revision) throw invalidFieldError('revision', 'revision cannot be combined with context');
    return { context };
  }
  // The bucket may have been recreated with another mode since the console last fetched the map.
  await latestMap(client);
  const { mode } = await client.bucketNamed(bucket);
  if (mode === 'leaderless') {
    if (revision) throw invalidFieldError('revision', `bucket ${bucket} is leaderless: its keys have no revision`);
    return {};
  }
  if (revision === undefined) throw invalidFieldError('revision', 'revision is required');
  return revision === 0 ? { ifAbsent: true } : { ifRevision: revision };
}

/** Derives the TTL from the duration `ttl` or from `expiresAtMs`. With neither, the bucket's default applies. */
function ttlOf({ ttl = '', expiresAtMs = null }: WriteCommand, wallMs: number): WriteOptions {
  if (ttl.trim() === '') return expiresAtMs === null ? {} : { ttlMs: Math.max(1, expiresAtMs - wallMs) };
  if (expiresAtMs !== null) throw invalidFieldError('expiresAtMs', 'ttl cannot be combined with expiresAtMs');
  return { ttlMs: parseDuration(ttl) };
}

/**
 * Looks up the key's lease, so that an edit keeps the key attached to it. If the key has changed since the page showed
 * it, the write fails its condition anyway.
 */
async function fetchLeaseOptions(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, revision }: WriteCommand,
  key: Buffer,
): Promise<WriteOptions> {
  if (!revision) return {};
  const scanOptions = {
    gte: key,
    lt: keyAfter(key),
    keysOnly: true,
    consistency: 'linearizable',
    available: false,
    timeoutMs,
  } as const;
  for await (const { lease } of client.scan(bucket, scanOptions)) {
    if (lease !== undefined) return { lease: lease.name, leaseRevision: lease.revision };
  }
  return {};
}

async function writeOptionsOf(deps: ConsoleDeps, fields: WriteCommand, key: Buffer): Promise<WriteOptions> {
  const { clock, timeoutMs } = deps;
  const options = { ...(await writeConditionOf(deps, fields)), ...ttlOf(fields, clock.wallMs()), timeoutMs };
  // A TTL that is given again would become the key's own, even if it was the bucket's.
  const keepsExpiry = 'from' in fields ? !fields.ttl?.trim() : typeof fields.expiresAtMs === 'number';
  const keepTtl = Boolean(fields.revision) && keepsExpiry;
  return { ...options, keepTtl, ...(await fetchLeaseOptions(deps, fields, key)) };
}

const requestedKey = (fields: WriteCommand | ConsoleCommandFields['delete' | 'merge']): Buffer =>
  fields.name === undefined ? decodeKeyId(fields.key) : Buffer.from(fields.name);

export async function putKey(deps: ConsoleDeps, fields: ConsoleCommandFields['put']): Promise<object> {
  const { client } = deps;
  const key = requestedKey(fields);
  const value = fields.base64 === undefined ? Buffer.from(fields.text) : Buffer.from(fields.base64, 'base64');
  const options = await writeOptionsOf(deps, fields, key);
  const { revision } = await client.put(fields.bucket, key, value, options);
  return { id: key.toString('base64url'), revision };
}

/** Restores the value that the key had at revision `from`. */
export async function restoreVersion(deps: ConsoleDeps, fields: ConsoleCommandFields['put-back']): Promise<object> {
  const { client, timeoutMs } = deps;
  const { bucket, from } = fields;
  const key = requestedKey(fields);
  const oldVersion = await client.get(bucket, key, { revision: from, timeoutMs });
  if (oldVersion === undefined)
    throw new RingraftError('NOT_FOUND', `revision ${from} is no longer in the history of the key`);
  const options = await writeOptionsOf(deps, fields, key);
  const { revision } = await client.put(bucket, key, oldVersion.value, options);
  return { id: key.toString('base64url'), revision };
}

export async function deleteKey(deps: ConsoleDeps, fields: ConsoleCommandFields['delete']): Promise<object> {
  const { client, timeoutMs } = deps;
  const key = requestedKey(fields);
  requireTypedConfirmation(fields.typed, keyDisplayName(key));
  return client.delete(fields.bucket, key, { ...(await writeConditionOf(deps, fields)), timeoutMs });
}

/** Applies an operation to a CRDT value (counter, set, flag or map), which cannot be replaced with a put. */
export async function updateCrdt(
  { client, timeoutMs }: ConsoleDeps,
  fields: ConsoleCommandFields['merge'],
): Promise<object> {
  const key = requestedKey(fields);
  const { field } = fields;
  await applyCrdtOperation(client, key, fields, { timeoutMs, ...(field !== undefined && { field }) });
  return { id: key.toString('base64url') };
}

async function applyCrdtOperation(
  client: RingraftClient,
  key: Buffer,
  fields: ConsoleCommandFields['merge'],
  options: WriteOptions & { readonly timeoutMs: number },
): Promise<object> {
  const { bucket } = fields;
  switch (fields.op) {
    case 'incr':
      return client.incr(bucket, key, fields.by ?? 1, options);
    case 'add':
    case 'remove':
      return client[fields.op](bucket, key, fields.member ?? Buffer.from(fields.memberBase64, 'base64'), options);
    case 'put':
      return client.put(bucket, key, fields.text, await withKeptLifetime(client, bucket, key, options));
    case 'drop':
      return client.delete(bucket, key, options);
    case 'enable':
    case 'disable':
      return client[fields.op](bucket, key, options);
    default:
      return assertNever(fields);
  }
}
