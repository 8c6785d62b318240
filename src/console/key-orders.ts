/** Writes of one key: always upon what the page showed, never upon what somebody else has written since. */
import { RingraftError } from '../base/index.js';
import type { RingraftClient, WriteOptions } from '../client/index.js';
import { parseDuration } from '../text/index.js';
import { checkTyped, type Fields, optionalNumber, optionalText, textIn } from './bodies.js';
import { keyOf } from './keys.js';
import type { ConsoleParts } from './parts.js';
import { keyName } from './shown-keys.js';

/** `revision` 0: there was no such key. A leaderless bucket has a context instead, and nothing where the key is new. */
async function upon({ client }: ConsoleParts, fields: Fields): Promise<WriteOptions> {
  const context = optionalText(fields, 'context');
  if (context !== undefined) return { context };
  const { mode } = await client.bucketNamed(textIn(fields, 'bucket'));
  if (mode === 'leaderless') return {};
  const revision = optionalNumber(fields, 'revision');
  if (revision === undefined) throw new RingraftError('BAD_REQUEST', 'revision is missing');
  return revision === 0 ? { ifAbsent: true } : { ifRevision: revision };
}

/** `ttl` as people write it, else until `expiresAtMs`, else as the bucket has it. */
function lifeOf(fields: Fields, wallMs: number): WriteOptions {
  const ttl = optionalText(fields, 'ttl');
  if (ttl !== undefined && ttl.trim() !== '') return { ttlMs: parseDuration(ttl) };
  const expiresAtMs = optionalNumber(fields, 'expiresAtMs');
  return expiresAtMs === undefined ? {} : { ttlMs: Math.max(1, expiresAtMs - wallMs) };
}

/** A new key comes as `name`, as it was typed. */
const keyIn = (fields: Fields): Buffer => {
  const name = optionalText(fields, 'name');
  return name === undefined ? keyOf(textIn(fields, 'key')) : Buffer.from(name);
};

export async function putKey(parts: ConsoleParts, fields: Fields): Promise<object> {
  const { client, clock, timeoutMs } = parts;
  const key = keyIn(fields);
  const base64 = optionalText(fields, 'base64');
  const value = base64 === undefined ? Buffer.from(textIn(fields, 'text')) : Buffer.from(base64, 'base64');
  const options = { ...(await upon(parts, fields)), ...lifeOf(fields, clock.wallMs()), timeoutMs };
  const { revision } = await client.put(textIn(fields, 'bucket'), key, value, options);
  return { id: key.toString('base64url'), revision };
}

/** What the write of revision `from` left becomes the value again. */
export async function putBack(parts: ConsoleParts, fields: Fields): Promise<object> {
  const { client, clock, timeoutMs } = parts;
  const [bucket, key] = [textIn(fields, 'bucket'), keyIn(fields)];
  const from = optionalNumber(fields, 'from');
  if (from === undefined) throw new RingraftError('BAD_REQUEST', 'from is missing');
  const found = await client.get(bucket, key, { revision: from, timeoutMs });
  if (found === undefined) throw new RingraftError('NOT_FOUND', `revision ${from} is not kept any more`);
  const options = { ...(await upon(parts, fields)), ...lifeOf(fields, clock.wallMs()), timeoutMs };
  const { revision } = await client.put(bucket, key, found.value, options);
  return { id: key.toString('base64url'), revision };
}

export async function deleteKey(parts: ConsoleParts, fields: Fields): Promise<object> {
  const { client, timeoutMs } = parts;
  const key = keyIn(fields);
  checkTyped(fields, keyName(key));
  return client.delete(textIn(fields, 'bucket'), key, { ...(await upon(parts, fields)), timeoutMs });
}

/** What values that merge have instead of a put. */
export async function changeMerging({ client, timeoutMs }: ConsoleParts, fields: Fields): Promise<object> {
  const [bucket, key, op] = [textIn(fields, 'bucket'), keyIn(fields), textIn(fields, 'op')];
  const field = optionalText(fields, 'field');
  await merge(client, { bucket, key, op, fields, options: { timeoutMs, ...(field !== undefined && { field }) } });
  return { id: key.toString('base64url') };
}

type Merging = {
  readonly bucket: string;
  readonly key: Buffer;
  readonly op: string;
  readonly fields: Fields;
  readonly options: WriteOptions;
};

/** One that is no text comes as base64. */
const memberIn = (fields: Fields): Buffer => {
  const base64 = optionalText(fields, 'memberBase64');
  return base64 === undefined ? Buffer.from(textIn(fields, 'member')) : Buffer.from(base64, 'base64');
};

/** Without one it would be the whole key, whose name nobody has typed. */
function checkField(fields: Fields): void {
  if (textIn(fields, 'field') === '') throw new RingraftError('BAD_REQUEST', 'field is empty');
}

async function merge(client: RingraftClient, { bucket, key, op, fields, options }: Merging): Promise<object> {
  switch (op) {
    case 'incr':
      return client.incr(bucket, key, optionalNumber(fields, 'by') ?? 1, options);
    case 'add':
      return client.add(bucket, key, textIn(fields, 'member'), options);
    case 'remove':
      return client.remove(bucket, key, memberIn(fields), options);
    case 'put':
      checkField(fields);
      return client.put(bucket, key, textIn(fields, 'text'), options);
    case 'drop':
      checkField(fields);
      return client.delete(bucket, key, options);
    case 'enable':
      return client.enable(bucket, key, options);
    case 'disable':
      return client.disable(bucket, key, options);
    default:
      throw new RingraftError('BAD_REQUEST', `values do not merge by ${JSON.stringify(op)}`);
  }
}
