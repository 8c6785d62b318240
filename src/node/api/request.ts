/**
 * Turns a request in any of the three forms into `Fields`. The raw form has the key in the subject, a raw body and
 * headers. The other two have the bucket in the subject and a JSON or protobuf body.
 */
import { emptyBytes, isRingraftError, repeatedField } from '../../base/index.js';
import { type BusMessage, maxHeaderBytes } from '../../protocol/transport/index.js';
import { contentTypeHeader, keyBatchHeader, rawBatchHeader, scopeMark } from '../../protocol/wire/index.js';
import type { Endpoint, Work } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { JsonBody } from './json-body.js';
import { prepareKeyBatch } from './key-batch.js';
import type { Served } from './long-request.js';
import { timeoutOf } from './options.js';
import { ProtobufBody } from './protobuf-body.js';
import { afterWaiting } from './queue-time.js';
import { prepareRawBatch } from './raw-batch.js';
import { RawRequest } from './raw-request.js';
import type { Form } from './response.js';
import { prefixInSubject } from './subject-key.js';

/** The part of the subject after `<prefix>.<op>.`: the bucket, and the key if there is one. */
export type Target = { readonly bucket: string; readonly key: string | undefined };

export function targetOf(subject: string, subjectRoot: string): Target {
  const rest = subject.slice(subjectRoot.length);
  const dot = rest.indexOf('.');
  return dot < 0 ? { bucket: rest, key: undefined } : { bucket: rest.slice(0, dot), key: rest.slice(dot + 1) };
}

const contentTypeOf = ({ headers }: BusMessage): string | undefined =>
  headers?.[contentTypeHeader]?.split(';')[0]?.trim().toLowerCase();

/** The form of the response. It is determined before any parsing, because an error response needs it too. */
export function formOf(endpoint: Endpoint, { key }: Target, message: BusMessage): Form {
  if (message.headers?.[keyBatchHeader] !== undefined) return 'protobuf';
  if (key !== undefined && endpoint.limitsKeys !== true) return 'raw';
  return contentTypeOf(message) === 'application/protobuf' ? 'protobuf' : 'json';
}

/**
 * The prefix that the subject requires of all keys in the body, or the unparsed rest of a subject that names several
 * buckets. Throws BAD_REQUEST.
 */
export function prefixOf(endpoint: Endpoint, { bucket, key }: Target, { subject }: BusMessage): Buffer {
  if (key === undefined || endpoint.limitsKeys !== true) return emptyBytes;
  return bucket === scopeMark ? Buffer.from(key) : prefixInSubject(key, subject);
}

/** Reads fields before admission. Returns undefined for an invalid request, which is refused once it is admitted. */
export function peek<T>(
  { endpoint, subjectRoot }: Served,
  message: BusMessage,
  read: (fields: Fields) => T,
): T | undefined {
  const target = targetOf(message.subject, subjectRoot);
  try {
    return read(fieldsOf(endpoint, target, formOf(endpoint, target, message), message));
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

/** The timeout that a request states. Without headers, only a JSON body can have one. */
export const statedTimeoutOf = (served: Served, message: BusMessage): number | undefined =>
  message.headers === undefined && !message.payload.includes('timeoutMs')
    ? undefined
    : peek(served, message, timeoutOf);

/** Throws BAD_REQUEST. */
export function fieldsOf(endpoint: Endpoint, target: Target, form: Form, message: BusMessage): Fields {
  if (message.hasBadHeaders === true)
    throw badRequest(`the headers are malformed, or have more than ${maxHeaderBytes} bytes`);
  const { payload } = message;
  switch (form) {
    case 'raw':
      if (endpoint.raw === undefined) {
        throw badRequest(
          `${endpoint.name} does not accept a key in the subject; end the subject with the bucket, and send the rest in the body`,
        );
      }
      return new RawRequest(endpoint.raw, target.key ?? '', message);
    case 'protobuf':
      return ProtobufBody.parse(endpoint.message, payload);
    case 'json': {
      const type = contentTypeOf(message);
      if (type !== undefined && type !== 'application/json') {
        throw badRequest(
          `unsupported Content-Type ${quoted(type)}; it must be application/json or application/protobuf`,
        );
      }
      const body = payload.length === 0 && endpoint.mayBeEmpty ? Buffer.from('{}') : payload;
      const fields = JsonBody.parse(body);
      const repeated = endpoint.refusesRepeatedFields === true ? repeatedField(body.toString()) : undefined;
      if (repeated !== undefined) throw badRequest(`the field ${quoted(repeated)} is given twice`);
      return fields;
    }
  }
}

/** Parses a request that has been queued for `waitedMs`. Throws BAD_REQUEST, or TIMEOUT if that has used up its time. */
export function workOf(endpoint: Endpoint, target: Target, form: Form, message: BusMessage, waitedMs: number): Work {
  if (message.headers?.[keyBatchHeader] !== undefined) return prepareKeyBatch(endpoint.name, target, message, waitedMs);
  if (message.headers?.[rawBatchHeader] !== undefined)
    return prepareRawBatch(endpoint.name, target.bucket, target.key, message, waitedMs);
  const fields = afterWaiting(fieldsOf(endpoint, target, form, message), waitedMs);
  return endpoint.prepare(fields, target.bucket, form, prefixOf(endpoint, target, message), message.headers);
}
