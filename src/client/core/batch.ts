/** Converts a `BatchOperation` to its wire form, and the node's response to a `BatchResult`. */
import type { OperationResult } from '../../protocol/wire/index.js';
import { encodeChanges } from './edits.js';
import { methods } from './methods.js';
import { amountOf } from './operation-builder.js';
import { toServed } from './results.js';
import type { BatchOperation, BatchResult, Key } from './types.js';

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

export function batchResult(op: BatchOperation['op'], result: OperationResult): BatchResult {
  const { isRead, convert } = methods[op];
  return (
    isRead ? { op, result: convert(result), served: toServed(result) } : { op, result: convert(result) }
  ) as BatchResult;
}
