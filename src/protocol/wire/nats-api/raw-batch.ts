/**
 * A batch of puts and deletes of one key in the raw form, for clients without protobuf (docs/client-authors.md).
 * The body is one line of JSON, a list of `{ op, headers, bytes }`, followed by the values.
 */
import { RingraftError } from '../../../base/index.js';

export const rawBatchHeader = 'Kv-Raw-Batch';

/** In the raw response to `exists`: the cluster obeys `Ringraft-Order`, and all its nodes serve raw batches. */
export const keepsOrderHeader = 'Ringraft-Keeps-Order';

/** In the response to a `get` with markers: a raw batch reports the times of its writes. */
export const writeTimesHeader = 'Ringraft-Write-Times';

const maxRawBatchWrites = 1000;

/** What a single request would carry. */
export type RawWrite = {
  readonly op: 'put' | 'del';
  readonly headers: Readonly<Record<string, string>>;
  readonly payload: Buffer;
};

/** The response is a JSON list with one of these for each write. */
export type RawWriteResult = { readonly revision: number; readonly writtenAtMs?: number } | { readonly error: object };

export function encodeRawBatch(writes: readonly RawWrite[]): Buffer {
  const descriptors = writes.map(({ op, headers, payload }) => ({ op, headers, bytes: payload.length }));
  return Buffer.concat([Buffer.from(`${JSON.stringify(descriptors)}\n`), ...writes.map(({ payload }) => payload)]);
}

const invalidBatchError = (problem: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid raw batch: ${problem}`);

function parseDescriptors(line: string): readonly (Readonly<Record<string, unknown>> | null)[] {
  let descriptors: unknown;
  try {
    descriptors = JSON.parse(line);
  } catch {
    throw invalidBatchError('its first line must be JSON');
  }
  if (Array.isArray(descriptors) && descriptors.length > 0 && descriptors.length <= maxRawBatchWrites)
    return descriptors;
  throw invalidBatchError(`its first line must list 1 to ${maxRawBatchWrites} writes`);
}

const isHeaders = (value: unknown): value is RawWrite['headers'] =>
  typeof value === 'object' &&
  value !== null &&
  !Array.isArray(value) &&
  Object.values(value).every((text) => typeof text === 'string');

/** Throws BAD_REQUEST. */
export function decodeRawBatch(body: Buffer): RawWrite[] {
  let offset = body.indexOf('\n') + 1;
  const writes = parseDescriptors(body.toString('utf8', 0, offset)).map((item): RawWrite => {
    const fields = Object.fromEntries(Object.entries(item ?? {}).filter(([, value]) => value !== null));
    const { op, headers = {}, bytes = 0, ...unknownFields } = fields;
    const isValidLength = typeof bytes === 'number' && Number.isInteger(bytes) && bytes >= 0;
    if (
      (op !== 'put' && op !== 'del') ||
      !isHeaders(headers) ||
      !isValidLength ||
      Object.keys(unknownFields).length > 0
    )
      throw invalidBatchError('a write must have only op (put or del), headers (strings) and bytes (a length)');
    offset += bytes;
    return { op, headers, payload: body.subarray(offset - bytes, offset) };
  });
  if (offset !== body.length)
    throw invalidBatchError(`it has ${body.length} bytes, but its first line implies ${offset}`);
  return writes;
}
