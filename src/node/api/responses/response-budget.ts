/** Size budgets for responses, each of which must fit into one NATS message. */
import type { BatchOperation } from '../../../client/core/index.js';
import type { WireForm } from './response.js';

/** The space reserved for the headers, and for the body's fields around a list of items. */
export const responseOverheadBytes = 1024;
/** The worst-case size of one byte of text in JSON, as in `\u0001`. */
export const maxEscapedBytes = 6;

/**
 * Limits a write that returns the old value to values that fit into the response. With a larger value the write does
 * nothing, because a removed value could not be fetched again.
 */
export function limitOldValue(freeBytes: number, form: WireForm, operation: BatchOperation): BatchOperation {
  const maxOldValueBytes = Math.max(1, Math.floor(form === 'json' ? freeBytes / maxEscapedBytes : freeBytes));
  return { ...operation, options: { ...operation.options, maxOldValueBytes } } as BatchOperation;
}
