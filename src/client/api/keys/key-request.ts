/** Encodes a single-key operation for both request forms: protobuf body, or subject and headers. */
import { isUtf8 } from 'node:buffer';
import { asBuffer, emptyBytes } from '../../../base/index.js';
import { type OperationDescription, type OperationName, operations } from '../../../protocol/operations/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import {
  ConditionKind,
  fitsHeader,
  isLeaseKind,
  isReadKind,
  type Operation,
  OperationKind,
  type PublicKeyRequest,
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

const argumentKindOf = (name: OperationName): OperationDescription['takes'] =>
  (operations[name] as OperationDescription).takes;

const bytesOfKey = (key: Key): Buffer => (typeof key === 'string' ? Buffer.from(key) : asBuffer(key));

/** Builds the protobuf message of the body form. */
export function toPublicRequest(
  { name, operation, options }: SingleKeyRequest,
  isRead: boolean,
  timeoutMs: number,
): PublicKeyRequest {
  const { key, value } = operation;
  const argumentKind = argumentKindOf(name);
  const request: PublicKeyRequest = { key, timeoutMs };
  if (options.field !== undefined) request.field = bytesOfKey(options.field);
  if (options.strict !== undefined) request.strict = options.strict;
  if (argumentKind === 'member') request.member = value;
  if (isRead) {
    // null means absent, here and in the encoder.
    request.consistency = options.consistency ?? null;
    request.readQuorum = options.readQuorum ?? null;
    request.maxStalenessMs = options.maxStalenessMs ?? null;
    request.available = options.available ?? null;
    request.atRevision = options.revision ?? null;
    return request;
  }
  if (argumentKind === 'value') request.value = value;
  else if (argumentKind === 'changes') request.changes = toPublicChanges(value);
  else if (argumentKind === 'amount') request.by = Number(value.toString('latin1'));
  if (options.context !== undefined) request.context = options.context;
  if (options.writeQuorum !== undefined) request.writeQuorum = options.writeQuorum;
  if (operation.ttlMs > 0) request.ttlMs = operation.ttlMs;
  if (options.keepTtl === true) request.keepTtl = true;
  if (options.requestId !== undefined) request.requestId = options.requestId;
  if (options.purge === true) request.purge = true;
  if (options.lease !== undefined) request.lease = bytesOfKey(options.lease);
  if (options.leaseRevision !== undefined) request.leaseRevision = options.leaseRevision;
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
  isReadKind(kind) || isLeaseKind(kind) || options.requestId !== undefined;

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
function validateKeyForSubject(key: Buffer, subject: string): string | undefined {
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

export function headersOf({ operation, options }: SingleKeyRequest, isRead: boolean, timeoutMs: number): BusHeaders {
  const headers: Record<string, string> = { [requestHeaders.timeoutMs]: String(timeoutMs) };
  const setHeader = (name: keyof typeof requestHeaders, value: string | number | boolean | null | undefined): void => {
    if (value !== undefined && value !== null) headers[requestHeaders[name]] = String(value);
  };
  if (options.field !== undefined) {
    headers[`${requestHeaders.field}-B64`] = bytesOfKey(options.field).toString('base64');
  }
  setHeader('strict', options.strict);
  if (isRead) {
    setHeader('consistency', options.consistency);
    setHeader('readQuorum', options.readQuorum);
    setHeader('maxStalenessMs', options.maxStalenessMs);
    setHeader('available', options.available);
    setHeader('atRevision', options.revision);
    return headers;
  }
  if (operation.ttlMs > 0) setHeader('ttlMs', operation.ttlMs);
  if (options.keepTtl === true) setHeader('keepTtl', true);
  setHeader('requestId', options.requestId);
  if (options.purge === true) setHeader('purge', true);
  if (options.lease !== undefined) {
    headers[`${requestHeaders.lease}-B64`] = bytesOfKey(options.lease).toString('base64');
  }
  setHeader('leaseRevision', options.leaseRevision);
  setHeader('context', options.context);
  setHeader('writeQuorum', options.writeQuorum);
  // Revision 0 means that the key must not exist.
  if (operation.condition !== ConditionKind.None) setHeader('expectedRevision', operation.expectedRevision);
  return headers;
}

/** The body of the key form: the operation's argument, if it has one. */
export function bodyOf({ name, operation }: SingleKeyRequest): Buffer {
  const argumentKind = argumentKindOf(name);
  if (argumentKind === 'changes') return encodeChangesBody(operation.value);
  return argumentKind === undefined ? emptyBytes : operation.value;
}
