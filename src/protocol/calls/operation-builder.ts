/** Validates a caller's arguments and builds the wire operation. */

import { createHash } from 'node:crypto';
import {
  asBuffer,
  type BucketId,
  describeValue,
  emptyBytes,
  RingraftError,
  toStoredKey,
  utf8Bytes,
} from '../../base/index.js';
import { applyWriteFlags } from '../operations/index.js';
import {
  ConditionKind,
  decodeLease,
  encodeLease,
  encodeRestoredKey,
  type MapBucket,
  maxLargeValueBytes,
  maxPayloadNeededForValue,
  needsPayloadMessage,
  type Operation,
  OperationKind,
  type RestoredKey,
  type TakenKey,
} from '../wire/index.js';
import { bytesInMessage, fitsMessage, maxOperationBytes, type SizedOperation } from './operation-size.js';
import { noOptions } from './options/accepted-options.js';
import { levelOf } from './results.js';
import { checkOneCondition } from './transactions/fields.js';
import type { Key, ReadOptions, WriteOptions } from './types.js';

const maxRequestIdLength = 256;

/** UTF-8 would replace each lone surrogate by U+FFFD, so that different names became one. */
export function checkWellFormed(name: string, argumentName: string): void {
  if (!/\p{Surrogate}/u.test(name)) return;
  const message = `invalid ${argumentName} ${JSON.stringify(name.slice(0, 80))}: it contains half of a surrogate pair`;
  throw new RingraftError('BAD_REQUEST', message);
}

/** `argumentName` is the noun for messages. Text other than a value must be well-formed. */
export function toBytes(input: Key, argumentName: string): Buffer {
  if (typeof input === 'string') {
    const bytes = utf8Bytes(input);
    if (bytes.length !== input.length && !argumentName.startsWith('value')) checkWellFormed(input, argumentName);
    return bytes;
  }
  if (ArrayBuffer.isView(input)) return asBuffer(input);
  const problem = `the ${argumentName} must be a string or bytes, not ${describeValue(input)}`;
  const isCodecMissing = argumentName === 'value' && input !== undefined;
  const advice = isCodecMissing ? '. To store JSON, use store.bucket(name, { codec: json() })' : '';
  throw new RingraftError('BAD_REQUEST', problem + advice);
}

export function keyBytes(key: Key): Buffer {
  const bytes = toBytes(key, 'key');
  if (bytes.length === 0) throw new RingraftError('BAD_REQUEST', 'the key must not be empty');
  return bytes;
}

type ReadOperationOptions = ReadOptions & Pick<WriteOptions, 'ifRevision'>;

const revisionToRead = (options: ReadOperationOptions, kind: OperationKind): number | undefined =>
  kind === OperationKind.ShowLease ? options.ifRevision : options.revision;

/** Throws BAD_REQUEST for a value that `readOperation` refuses. */
export function checkReadOptions(options: ReadOperationOptions, kind: OperationKind): void {
  const revision = revisionToRead(options, kind);
  if (revision !== undefined) checkedRevision(revision, 1);
  levelOf(options.consistency);
}

/** Throws BAD_REQUEST. */
export function checkWriteOptions(options: WriteOptions, returnsOldValue = false): void {
  if (options === noOptions) return;
  const { ttlMs, maxOldValueBytes, ifRevision, lease, leaseRevision, requestId } = options;
  checkedTtlMs(ttlMs);
  if (returnsOldValue) checkOldValueBytes(maxOldValueBytes);
  checkOneCondition(options);
  if (ifRevision !== undefined) checkedRevision(ifRevision, 0);
  if (leaseRevision !== undefined && lease === undefined)
    throw new RingraftError('BAD_REQUEST', 'the option leaseRevision requires the option lease');
  if (leaseRevision !== undefined) checkedRevision(leaseRevision, 1);
  if (lease !== undefined) toBytes(lease, 'lease');
  if (requestId !== undefined) checkRequestId(requestId);
}

export function readOperation(
  bucketId: BucketId,
  key: Key,
  options: ReadOperationOptions,
  kind: OperationKind = OperationKind.Get,
): Operation {
  const isOfLease = kind === OperationKind.ShowLease;
  const revision = revisionToRead(options, kind);
  return {
    requestId: 0,
    kind: revision === undefined || isOfLease ? kind : OperationKind.History,
    bucketId,
    key: keyBytes(key),
    value: emptyBytes,
    condition: revision === undefined || kind === OperationKind.History ? ConditionKind.None : ConditionKind.Revision,
    expectedRevision: revision === undefined ? 0 : checkedRevision(revision, 1),
    expectedValue: emptyBytes,
    ttlMs: 0,
    level: levelOf(options.consistency),
    sequence: 0,
    clientId: emptyBytes,
    atLeastIndex: 0,
    maxStalenessMs: 0,
    maxOldValueBytes: 0,
    merging: emptyBytes,
  };
}

/** The sequence is assigned later, when the pipeline admits the operation. */
export function writeOperation(
  kind: OperationKind,
  bucketId: BucketId,
  key: Key,
  value: Key,
  options: WriteOptions,
  returnsOldValue = false,
): Operation {
  checkWriteOptions(options, returnsOldValue);
  const operation: Operation = {
    requestId: 0,
    kind: options.purge === true ? OperationKind.Purge : kind,
    bucketId,
    key: keyBytes(key),
    value: toBytes(value, 'value'),
    condition: ConditionKind.None,
    expectedRevision: 0,
    expectedValue: emptyBytes,
    ttlMs: options.ttlMs ?? 0,
    level: 0,
    sequence: 0,
    clientId: emptyBytes,
    atLeastIndex: 0,
    maxStalenessMs: 0,
    // `OldValueWrites.prepare` later lowers the limit to what fits into a message.
    maxOldValueBytes: returnsOldValue ? (options.maxOldValueBytes ?? Number.MAX_SAFE_INTEGER) : 0,
    merging: emptyBytes,
    callSequence: 0,
  };
  setCondition(operation, options);
  if (options !== noOptions) applyWriteFlags(options, operation);
  if (options.lease !== undefined)
    operation.lease = encodeLease({ name: toBytes(options.lease, 'lease'), revision: options.leaseRevision ?? 0 });
  if (options.requestId !== undefined) Object.assign(operation, sessionOfRequestId(options.requestId));
  return operation;
}

/** Puts the prefix of an ordered bucket before the key and the lease name of a new operation. Hot path. */
export function applyBucketPrefix(bucket: MapBucket, operation: Operation): Operation {
  if (bucket.ringTag === undefined) return operation;
  operation.key = toStoredKey(bucket, operation.key);
  if (operation.lease === undefined) return operation;
  const { name, revision } = decodeLease(operation.lease);
  operation.lease = encodeLease({ name: toStoredKey(bucket, name), revision });
  return operation;
}

/** Builds the operation that restores a key from a backup. */
export function restoreOperation(bucketId: BucketId, restoredKey: RestoredKey): Operation {
  const { key, floor, lease } = restoredKey;
  const options = lease === undefined ? {} : { lease };
  const operation = writeOperation(OperationKind.Restore, bucketId, key, encodeRestoredKey(restoredKey), options);
  operation.expectedRevision = checkedRevision(floor, 0);
  return operation;
}

/** Builds the operation that merges another site's state of a key into a leaderless bucket. */
export const mergeFromSiteOperation = (bucketId: BucketId, { key, value }: TakenKey): Operation =>
  writeOperation(OperationKind.TakeOver, bucketId, key, value, {});

/** Makes a request id of any text that is not empty. */
export const shortenRequestId = (text: string): string =>
  text.length > maxRequestIdLength ? createHash('sha256').update(text).digest('hex') : text;

function checkRequestId({ length }: string): void {
  if (length === 0 || length > maxRequestIdLength)
    throw new RingraftError('BAD_REQUEST', `the request id must have 1 to ${maxRequestIdLength} characters`);
}

/** A request id acts as a session of its own: the client id and the sequence are derived from its hash. */
export function sessionOfRequestId(requestId: string): Pick<Operation, 'clientId' | 'sequence'> {
  checkRequestId(requestId);
  const digest = createHash('sha256').update(requestId).digest();
  return { clientId: digest.subarray(0, 8), sequence: 1 + (digest.readUIntBE(8, 6) % (2 ** 48 - 2)) };
}

/** The wire form of an increment's amount. Throws BAD_REQUEST unless it is a safe integer. */
export function encodeAmount(by: number): string {
  if (Number.isSafeInteger(by)) return String(by);
  throw new RingraftError(
    'BAD_REQUEST',
    `the amount must be an integer between -2^53 and 2^53, not ${describeValue(by)}`,
  );
}

function setCondition(operation: Operation, { ifAbsent, ifRevision, ifValue }: WriteOptions): void {
  if (ifAbsent === true) {
    operation.condition = ConditionKind.Absent;
  } else if (ifRevision !== undefined) {
    operation.expectedRevision = ifRevision;
    // Revision 0 means that the key does not exist.
    operation.condition = ifRevision === 0 ? ConditionKind.Absent : ConditionKind.Revision;
  } else if (ifValue !== undefined) {
    operation.condition = ConditionKind.Value;
    operation.expectedValue = asBuffer(ifValue);
  }
}

export function checkedRevision(revision: number, min: number): number {
  if (Number.isSafeInteger(revision) && revision >= min) return revision;
  throw new RingraftError('BAD_REQUEST', `the revision must be an integer of at least ${min}, not ${revision}`);
}

export function checkedTtlMs(ttlMs: number | undefined): number {
  if (ttlMs === undefined) return 0;
  if (!Number.isSafeInteger(ttlMs) || ttlMs < 1) {
    throw new RingraftError('BAD_REQUEST', `the TTL must be a positive integer (milliseconds), not ${ttlMs}`);
  }
  return ttlMs;
}

function checkOldValueBytes(bytes: number | undefined): void {
  if (bytes === undefined || (Number.isSafeInteger(bytes) && bytes > 0)) return;
  throw new RingraftError('BAD_REQUEST', `maxOldValueBytes must be a positive integer, not ${bytes}`);
}

/** Throws TOO_LARGE, naming the limit, when no message can carry the operation. */
export function checkSize(operation: SizedOperation, maxPayloadBytes: number, isLeaderless = false): void {
  if (fitsMessage(operation, maxPayloadBytes)) return;
  const maxBytes = maxOperationBytes(maxPayloadBytes);
  const { key, value, expectedValue } = operation;
  const totalBytes = key.length + value.length + expectedValue.length;
  const neededPayloadBytes = Math.max(bytesInMessage(operation), maxPayloadNeededForValue(value.length, isLeaderless));
  const isBeyondLimit = operation.kind === OperationKind.Put && value.length > maxLargeValueBytes;
  const remedy = isBeyondLimit
    ? `, and no max_payload allows a value of more than ${maxLargeValueBytes} bytes`
    : `: the request ${needsPayloadMessage(neededPayloadBytes)}`;
  const message = `the key and values total ${totalBytes} bytes, but the limit with this NATS server is ${maxBytes}${remedy}`;
  throw new RingraftError('TOO_LARGE', message, { fields: { limitBytes: maxBytes, bytes: totalBytes } });
}

/** Throws BAD_REQUEST if `readQuorum` or `maxStalenessMs` is not a positive integer, at any level. */
export function checkQuorumAndStaleness({ readQuorum, maxStalenessMs }: ReadOptions): void {
  if (readQuorum !== undefined && (!Number.isSafeInteger(readQuorum) || readQuorum < 1)) {
    throw new RingraftError('BAD_REQUEST', `the read quorum must be a positive integer, not ${readQuorum}`);
  }
  if (maxStalenessMs !== undefined && (!Number.isSafeInteger(maxStalenessMs) || maxStalenessMs < 1)) {
    throw new RingraftError(
      'BAD_REQUEST',
      `the maximum staleness must be a positive integer (milliseconds), not ${maxStalenessMs}`,
    );
  }
}
