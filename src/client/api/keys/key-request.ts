/** Encodes a single-key operation for both request forms: protobuf body, or subject and headers. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, emptyBytes } from '../../../base/index.js';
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
import type { BusHeaders } from '../../../protocol/transport/index.js';
import {
  ConditionKind,
  fitsHeader,
  isExistingLeaseOperation,
  isReadKind,
  type Operation,
  OperationKind,
  type PublicSingleKeyRequest,
  requestHeaders,
  validateSubjectSuffix,
} from '../../../protocol/wire/index.js';
import type { Key, ReadOptions, WriteOptions } from '../../core/index.js';
import { encodeChangesBody, toPublicChanges } from './edit-changes.js';

export type SingleKeyRequest = {
  readonly name: OperationName;
  readonly operation: Operation;
  readonly options: ReadOptions & WriteOptions;
};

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
  { name, operation, options }: SingleKeyRequest,
  isRead: boolean,
  timeoutMs: number,
): PublicSingleKeyRequest {
  const { key, value } = operation;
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
  if (isRead) return request;
  if (argumentKind === 'value') request.value = value;
  else if (argumentKind === 'changes') request.changes = toPublicChanges(value);
  else if (argumentKind === 'amount') request.by = Number(value.toString('latin1'));
  switch (operation.condition) {
    case ConditionKind.Absent:
      request.ifAbsent = true;
      break;
    case ConditionKind.Revision:
      request.expectedRevision = operation.expectedRevision;
      break;
    case ConditionKind.Value:
      request.expectedValue = operation.expectedValue;
      break;
  }
  return request;
}

/** Whether the operation is idempotent, so that it is harmless if two attempts both arrive. */
export const isIdempotent = ({ operation: { kind }, options }: SingleKeyRequest): boolean =>
  isReadKind(kind) || isExistingLeaseOperation(kind) || options.requestId !== undefined;

/** Estimates the operation's size in a message. */
export function estimateBytes({ operation, options }: SingleKeyRequest): number {
  const { key, value, expectedValue } = operation;
  // In the NATS API, each change of an edit spells out its operation's name.
  const valueBytes = operation.kind === OperationKind.Edit ? 2 * value.length : value.length;
  return key.length + valueBytes + expectedValue.length + 4 * (options.requestId?.length ?? 0) + 96;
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
export function validateKeyForm({ operation, options }: SingleKeyRequest, subject: string): string | undefined {
  if (operation.condition === ConditionKind.Value) return 'such a request cannot have ifValue';
  const { requestId } = options;
  if (requestId !== undefined && !fitsHeader(requestId)) {
    return 'such a request cannot have a request id with control characters or surrounding spaces';
  }
  return validateKeyForSubject(operation.key, subject);
}

export function headersOf(
  { name, operation, options }: SingleKeyRequest,
  isRead: boolean,
  timeoutMs: number,
  session?: string,
): BusHeaders {
  const headers: Record<string, string> = { [requestHeaders.timeoutMs]: String(timeoutMs) };
  if (session !== undefined) headers[requestHeaders.session] = session;
  for (const optionName in options) {
    const optionSpec = forwardedOptions[name].get(optionName);
    if (optionSpec === undefined || !isOptionSet(optionSpec, options[optionSpec.name])) continue;
    if (isBinary(optionSpec))
      headers[`${optionSpec.header}-B64`] = bytesOfKey(options[optionSpec.name] as Key).toString('base64');
    else headers[optionSpec.header as string] = String(options[optionSpec.name]);
  }
  // Revision 0 means that the key must not exist.
  if (!isRead && operation.condition !== ConditionKind.None)
    headers[requestHeaders.expectedRevision] = String(operation.expectedRevision);
  return headers;
}

/** The body of the key form: the operation's argument, if it has one. */
export function bodyOf({ name, operation }: SingleKeyRequest): Buffer {
  const argumentKind = argumentKindOf(name);
  if (argumentKind === 'changes') return encodeChangesBody(operation.value);
  return argumentKind === undefined ? emptyBytes : operation.value;
}
