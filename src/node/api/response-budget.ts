/** Size budgets for responses, each of which must fit into one NATS message. */
import type { BatchOperation } from '../../client/core/index.js';
import type { Form } from './response.js';

/** The space reserved for the headers, and for the body's fields around a list of items. */
export const surroundingBytes = 1024;
/** The worst-case size of one byte of text in JSON, as in `\u0001`. */
export const maxEscapedBytes = 6;

/**
 * Limits a write that returns the old value to values that fit into the response. With a larger value the write does
 * nothing, because a removed value could not be fetched again.
 */
export function tellingWithin(freeBytes: number, form: Form, asked: BatchOperation): BatchOperation {
  const maxOldValueBytes = Math.max(1, Math.floor(form === 'json' ? freeBytes / maxEscapedBytes : freeBytes));
  return { ...asked, options: { ...asked.options, maxOldValueBytes } } as BatchOperation;
}
