/**
 * Turns a request in any of the three forms into `RequestFieldReader`. The raw form has the key in the subject and a raw body.
 * The other two have the bucket in the subject and a JSON or protobuf body. All three take options in headers.
 */
import { emptyBytes, findDuplicateField, isRingraftError, lowest } from '../../../base/index.js';
import { type BusMessage, maxHeaderBytes } from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  contentTypeHeader,
  findLiveBucket,
  keyBatchHeader,
  rawBatchHeader,
  scopeSeparator,
} from '../../../protocol/wire/index.js';
import { deductQueueTime } from '../admission/queue-time.js';
import { isBatchHeader } from '../batches/batch-items.js';
import { prepareKeyBatch } from '../batches/key-batch.js';
import { prepareRawBatch } from '../batches/raw-batch.js';
import type { ApiEndpoint, FindBucket, PreparedRequest } from '../endpoint.js';
import type { WireForm } from '../responses/response.js';
import type { EndpointBinding } from '../watch/long-poll-request.js';
import { badRequest, quoted, type RequestFieldReader } from './fields.js';
import { bodyFieldsWithHeaders, optionHeadersOf, rawFieldsWithHeaders } from './header-fields.js';
import { JsonBody } from './json-body.js';
import { timeoutOf } from './options.js';
import { ProtobufBody } from './protobuf-body.js';
import { RawRequest } from './raw-request.js';
import { prefixInSubject } from './subject-key.js';

/** The part of the subject after `<prefix>.<op>.`: the bucket, and the key if there is one. */
export type SubjectTarget = { readonly bucket: string; readonly key: string | undefined };

export function parseSubjectTarget(subject: string, subjectRoot: string): SubjectTarget {
  const subjectRest = subject.slice(subjectRoot.length);
  const dotIndex = subjectRest.indexOf('.');
  return dotIndex < 0
    ? { bucket: subjectRest, key: undefined }
    : { bucket: subjectRest.slice(0, dotIndex), key: subjectRest.slice(dotIndex + 1) };
}

const contentTypeOf = ({ headers }: BusMessage): string | undefined =>
  headers?.[contentTypeHeader]?.split(';')[0]?.trim().toLowerCase();

/** The form of the response. It is determined before any parsing, because an error response needs it too. */
export function wireFormOf(endpoint: ApiEndpoint, { key }: SubjectTarget, message: BusMessage): WireForm {
  if (message.headers?.[keyBatchHeader] !== undefined) return 'protobuf';
  if (key !== undefined && endpoint.subjectLimitsKeys !== true) return 'raw';
  return contentTypeOf(message) === 'application/protobuf' ? 'protobuf' : 'json';
}

/**
 * The prefix that the subject requires of all keys in the body, or the unparsed rest of a subject that names several
 * buckets. Throws BAD_REQUEST.
 */
function prefixOf(endpoint: ApiEndpoint, { bucket, key }: SubjectTarget, { subject }: BusMessage): Buffer {
  if (key === undefined || endpoint.subjectLimitsKeys !== true) return emptyBytes;
  return bucket === scopeSeparator ? Buffer.from(key) : prefixInSubject(key, subject);
}

function smallestMajorityOf({ shards }: ClusterMap): number {
  const voterCount = lowest(shards.map(({ replicas, adding = 0 }) => replicas.length - adding));
  return Math.floor(voterCount / 2) + 1;
}

export function findBucketIn(map: ClusterMap | undefined, name: string): ReturnType<FindBucket> {
  const bucket = map && findLiveBucket(map.buckets, name);
  return map && bucket && { majority: () => smallestMajorityOf(map), ...bucket };
}

/** No field that admission reads depends on the bucket. */
const findNoBucket: FindBucket = () => undefined;

/** Reads fields before admission. Returns undefined for an invalid request, which is refused once it is admitted. */
export function peekFields<T>(
  { endpoint, subjectRoot }: EndpointBinding,
  message: BusMessage,
  read: (fields: RequestFieldReader) => T,
): T | undefined {
  const target = parseSubjectTarget(message.subject, subjectRoot);
  try {
    return read(fieldsOf(endpoint, target, wireFormOf(endpoint, target, message), message, findNoBucket));
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

/** The timeout that a request states. Without headers, only a JSON body can have one. */
export function statedTimeoutOf(binding: EndpointBinding, message: BusMessage): number | undefined {
  const { subject, headers, payload } = message;
  const hasRawBody = binding.endpoint.subjectLimitsKeys !== true && subject.includes('.', binding.subjectRoot.length);
  if (headers === undefined && (hasRawBody || !payload.includes('timeoutMs'))) return undefined;
  return peekFields(binding, message, timeoutOf);
}

/** Throws BAD_REQUEST. */
function fieldsOf(
  endpoint: ApiEndpoint,
  target: SubjectTarget,
  form: WireForm,
  message: BusMessage,
  findBucket: FindBucket,
): RequestFieldReader {
  if (message.hasBadHeaders === true)
    throw badRequest(`the headers are malformed, or have more than ${maxHeaderBytes} bytes`);
  const body = bodyOf(endpoint, target, form, message);
  if (form === 'raw') return rawFieldsWithHeaders({ operation: endpoint, body, headers: message.headers, findBucket });
  // The other headers of a batch belong to its operations.
  const headers = endpoint.name === 'batch' ? optionHeadersOf(message.headers, isBatchHeader) : message.headers;
  return bodyFieldsWithHeaders({ operation: endpoint, body, headers, findBucket });
}

function bodyOf(endpoint: ApiEndpoint, target: SubjectTarget, form: WireForm, message: BusMessage): RequestFieldReader {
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
      return ProtobufBody.parse(endpoint.requestType, payload);
    case 'json': {
      const contentType = contentTypeOf(message);
      if (contentType !== undefined && contentType !== 'application/json') {
        throw badRequest(
          `unsupported Content-Type ${quoted(contentType)}; it must be application/json or application/protobuf`,
        );
      }
      const body = payload.length === 0 && endpoint.allowsEmptyBody ? Buffer.from('{}') : payload;
      const fields = JsonBody.parse(body);
      const duplicateField = endpoint.refusesRepeatedFields === true ? findDuplicateField(body.toString()) : undefined;
      if (duplicateField !== undefined) throw badRequest(`the field ${quoted(duplicateField)} is given twice`);
      return fields;
    }
  }
}

/** Parses a request that has been queued for `waitedMs`. Throws BAD_REQUEST, or TIMEOUT if that has used up its time. */
export function prepareRequest(
  endpoint: ApiEndpoint,
  target: SubjectTarget,
  form: WireForm,
  message: BusMessage,
  waitedMs: number,
  findBucket: FindBucket,
): PreparedRequest {
  if (message.headers?.[keyBatchHeader] !== undefined)
    return prepareKeyBatch(endpoint.name, target, message, waitedMs, findBucket);
  if (message.headers?.[rawBatchHeader] !== undefined)
    return prepareRawBatch(endpoint.name, target.bucket, target.key, message, waitedMs, findBucket);
  const fields = deductQueueTime(fieldsOf(endpoint, target, form, message, findBucket), waitedMs);
  return endpoint.prepare(
    fields,
    target.bucket,
    form,
    prefixOf(endpoint, target, message),
    message.headers,
    findBucket,
  );
}
