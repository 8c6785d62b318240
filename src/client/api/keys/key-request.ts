/** Checks a single-key call, and encodes it for both request forms: protobuf body, or subject and headers. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, emptyBytes, RingraftError } from '../../../base/index.js';
import {
  checkQuorumAndStaleness,
  checkReadOptions,
  checkSize,
  checkWriteOptions,
  type Key,
  type KeyCall,
  keyBytes,
} from '../../../protocol/calls/index.js';
import {
  type ArgumentKind,
  type CatalogueEntry,
  isOptionSet,
  type OperationName,
  operationNames,
  operations,
  type RequestOption,
  requestOptionsOf,
} from '../../../protocol/operations/index.js';
import {
  fitsHeader,
  isExistingLeaseOperation,
  OperationKind,
  type PublicSingleKeyRequest,
  requestHeaders,
  validateSubjectSuffix,
} from '../../../protocol/wire/index.js';
import { encodeChangesBody, toPublicChanges } from './edit-changes.js';

export type SingleKeyRequest = Pick<KeyCall, 'key' | 'value' | 'options' | 'isWrite'> & {
  readonly name: OperationName;
};

/** Refuses a fraction, which protobuf would silently turn into another number. The node checks the upper bound. */
const isValidQuorum = (nodes = 1): boolean => Number.isInteger(nodes) && nodes >= 1 && nodes < 2 ** 32;

/** Throws BAD_REQUEST or TOO_LARGE. */
export function checkKeyCall({ method, key, value, options }: KeyCall, maxPayloadBytes: number): void {
  const { kind, isRead, tellsOldValue } = method;
  if (isRead) checkQuorumAndStaleness(options);
  else if (!isValidQuorum(options.writeQuorum)) {
    throw new RingraftError('BAD_REQUEST', `writeQuorum must be a positive integer, not ${options.writeQuorum}`);
  } else if (tellsOldValue && (options.maxOldValueBytes ?? maxPayloadBytes) < maxPayloadBytes) {
    throw new RingraftError(
      'BAD_REQUEST',
      'maxOldValueBytes is not supported by the NATS API; it requires the direct client',
    );
  }
  keyBytes(key);
  if (isRead) checkReadOptions(options, kind);
  else checkWriteOptions(options, tellsOldValue);
  const expectedValue = options.ifValue === undefined ? emptyBytes : asBuffer(options.ifValue);
  checkSize({ kind, key, value, expectedValue, merging: emptyBytes }, maxPayloadBytes);
}

const argumentKindOf = (name: OperationName): ArgumentKind | undefined => (operations[name] as CatalogueEntry).argument;

const bytesOfKey = (key: Key): Buffer => (typeof key === 'string' ? Buffer.from(key) : asBuffer(key));

/** An option that is sent as it was given. A condition is sent in its normal form, and each attempt has its own timeout. */
const isForwarded = ({ name, field, isCondition }: RequestOption): boolean =>
  field !== undefined && !isCondition && name !== 'timeoutMs';

/** By operation and option name. The other options that a call accepts are those that it ignores. */
const forwardedOptions = Object.fromEntries(
  operationNames.map((name) => [
    name,
    new Map(
      requestOptionsOf(name)
        .filter(isForwarded)
        .map((optionSpec) => [optionSpec.name as string, optionSpec]),
    ),
  ]),
) as Readonly<Record<OperationName, Map<string, RequestOption>>>;

const isBinary = ({ type }: RequestOption): boolean => type === 'name' || type === 'bytes';

/** Builds the protobuf message of the body form. */
export function toPublicRequest(
  { name, key, value, options, isWrite }: SingleKeyRequest,
  timeoutMs: number,
): PublicSingleKeyRequest {
  const argumentKind = argumentKindOf(name);
  const request: PublicSingleKeyRequest = { key, timeoutMs };
  for (const optionName in options) {
    const optionSpec = forwardedOptions[name].get(optionName);
    if (optionSpec === undefined || !isOptionSet(optionSpec, options[optionSpec.name])) continue;
    const optionValue = options[optionSpec.name];
    (request as Record<string, unknown>)[optionSpec.field as string] = isBinary(optionSpec)
      ? bytesOfKey(optionValue as Key)
      : optionValue;
  }
  if (argumentKind === 'member') request.member = value;
  if (!isWrite) return request;
  if (argumentKind === 'value') request.value = value;
  else if (argumentKind === 'changes') request.changes = toPublicChanges(value);
  else if (argumentKind === 'amount') request.by = Number(value.toString('latin1'));
  const { ifAbsent, ifRevision, ifValue } = options;
  if (ifAbsent === true || ifRevision === 0) request.ifAbsent = true;
  else if (ifRevision !== undefined) request.expectedRevision = ifRevision;
  else if (ifValue !== undefined) request.expectedValue = asBuffer(ifValue);
  return request;
}

/** Whether the operation is idempotent, so that it is harmless if two attempts both arrive. */
export const isIdempotent = ({ method: { isRead, kind }, options }: KeyCall): boolean =>
  isRead || isExistingLeaseOperation(kind) || options.requestId !== undefined;

/** Estimates the operation's size in a message. */
export function estimateBytes({ method, key, value, options }: KeyCall): number {
  // In the NATS API, each change of an edit spells out its operation's name.
  const valueBytes = method.kind === OperationKind.Edit ? 2 * value.length : value.length;
  return key.length + valueBytes + (options.ifValue?.byteLength ?? 0) + 4 * (options.requestId?.length ?? 0) + 96;
}

/**
 * NATS closes a connection that sends a protocol line of more than 4096 bytes. That line also holds the reply subject.
 */
const maxSubjectBytes = 3900;

/** Why the key cannot be appended to `subject`; undefined if it can. */
export function validateKeyForSubject(key: Buffer, subject: string): string | undefined {
  const problem = isUtf8(key) ? validateSubjectSuffix(key.toString()) : 'bytes that are not UTF-8';
  if (problem !== undefined) return `a key with ${problem} cannot be part of a subject`;
  return subject.length + key.length >= maxSubjectBytes
    ? `a key of ${key.length} bytes is too long for a subject`
    : undefined;
}

/** Why the key form cannot express the operation; undefined if it can. */
export function validateKeyForm({ key, options }: SingleKeyRequest, subject: string): string | undefined {
  if (options.ifValue !== undefined) return 'such a request cannot have ifValue';
  const { requestId } = options;
  if (requestId !== undefined && !fitsHeader(requestId)) {
    return 'such a request cannot have a request id with control characters or surrounding spaces';
  }
  return validateKeyForSubject(key, subject);
}

export function headersOf(
  { name, options, isWrite }: SingleKeyRequest,
  timeoutMs: number | undefined,
  session?: string,
): Record<string, string> {
  const headers: Record<string, string> = {};
  if (timeoutMs !== undefined) headers[requestHeaders.timeoutMs] = String(timeoutMs);
  if (session !== undefined) headers[requestHeaders.session] = session;
  for (const optionName in options) {
    const optionSpec = forwardedOptions[name].get(optionName);
    if (optionSpec === undefined || !isOptionSet(optionSpec, options[optionSpec.name])) continue;
    if (isBinary(optionSpec))
      headers[`${optionSpec.header}-B64`] = bytesOfKey(options[optionSpec.name] as Key).toString('base64');
    else headers[optionSpec.header as string] = String(options[optionSpec.name]);
  }
  // Revision 0 means that the key must not exist.
  const revision = options.ifAbsent === true ? 0 : options.ifRevision;
  if (isWrite && revision !== undefined) headers[requestHeaders.expectedRevision] = String(revision);
  return headers;
}

/** The body of the key form: the operation's argument, if it has one. */
export function bodyOf({ name, value }: SingleKeyRequest): Buffer {
  const argumentKind = argumentKindOf(name);
  if (argumentKind === 'changes') return encodeChangesBody(value);
  return argumentKind === undefined ? emptyBytes : value;
}
