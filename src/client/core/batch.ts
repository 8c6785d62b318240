/** Converts a `BatchOperation` to its wire form, and the node's response to a `BatchResult`. */
import type { MapBucket, Operation, OperationResult } from '../../protocol/wire/index.js';
import { encodeChanges } from './edits.js';
import { mergingOperation, onlyLeaderless } from './merging.js';
import { methods } from './methods.js';
import { amountOf, readOperation, writeOperation } from './operation-builder.js';
import { toServed } from './results.js';
import type { BatchOperation, BatchResult, Key, ReadOptions, WriteOptions } from './types.js';

/**
 * The wire value of the operation's argument: value, member, amount or changes. Throws BAD_REQUEST for an invalid
 * amount.
 */
export function valueIn(asked: BatchOperation): Key {
  const { takes } = methods[asked.op];
  if (takes === undefined) return '';
  if (asked.op === 'edit') return encodeChanges(asked.changes);
  const {
    value,
    member,
    by = 1,
  } = asked as BatchOperation & { readonly value: Key; readonly member: Key; readonly by?: number };
  if (takes === 'amount') return amountOf(by);
  return takes === 'member' ? member : value;
}

/** `options` are the effective options, with bucket defaults. Throws BAD_REQUEST for an invalid operation. */
export function operationIn(
  bucket: MapBucket,
  replication: number,
  asked: BatchOperation,
  options: ReadOptions | WriteOptions,
): Operation {
  const { op, key } = asked;
  const method = methods[op];
  if (bucket.merging !== undefined) {
    return mergingOperation(method, bucket, replication, key, valueIn(asked), options);
  }
  const { kind, isRead, tellsOldValue, isOfLeaderless } = method;
  if (isOfLeaderless) throw onlyLeaderless(method, bucket);
  if (isRead) return readOperation(bucket.id, key, options, kind);
  return writeOperation(kind, bucket.id, key, valueIn(asked), options, tellsOldValue);
}

export function batchResult(op: BatchOperation['op'], result: OperationResult): BatchResult {
  const { isRead, convert } = methods[op];
  return (
    isRead ? { op, result: convert(result), served: toServed(result) } : { op, result: convert(result) }
  ) as BatchResult;
}
