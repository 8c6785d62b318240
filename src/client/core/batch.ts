/** Converts a `BatchOperation` to its wire form, and the node's response to a `BatchResult`. */

import type { BatchOperation, BatchResult, Key, Method } from '../../protocol/calls/index.js';
import { encodeAmount, encodeChanges, methods, toReadMetadata } from '../../protocol/calls/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';

/**
 * The wire value of the operation's argument: value, member, amount or changes. Throws BAD_REQUEST for an invalid
 * amount.
 */
export function wireValueOf(operation: BatchOperation): Key {
  const { takes } = methods[operation.op];
  if (takes === undefined) return '';
  if (operation.op === 'edit') return encodeChanges(operation.changes);
  const {
    value,
    member,
    by = 1,
  } = operation as BatchOperation & { readonly value: Key; readonly member: Key; readonly by?: number };
  if (takes === 'amount') return encodeAmount(by);
  return takes === 'member' ? member : value;
}

function toBatchResult(op: BatchOperation['op'], result: OperationResult): BatchResult {
  const { isRead, convert } = methods[op];
  return (
    isRead ? { op, result: convert(result), served: toReadMetadata(result) } : { op, result: convert(result) }
  ) as BatchResult;
}

export const batchMethods = Object.fromEntries(
  Object.entries<Method<unknown>>(methods).map(([op, method]) => [
    op,
    { ...method, convert: (result) => toBatchResult(op as BatchOperation['op'], result) } satisfies Method<BatchResult>,
  ]),
) as { readonly [Name in BatchOperation['op']]: Method<BatchResult> };
