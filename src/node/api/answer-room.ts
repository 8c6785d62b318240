/** What finds room in an answer, which is one message. */
import type { BatchOperation } from '../../client/direct/index.js';
import type { Form } from './answer.js';

/** For headers, and what surrounds the items of a list. */
export const surroundingBytes = 1024;
/** What JSON makes of one byte of text: `\u0001`. */
export const maxEscapedBytes = 6;

/**
 * A write that tells an old value, bounded so that the answer has room for that: with a longer one it does nothing. Once it was removed
 * nobody could ask for it again.
 */
export function tellingWithin(room: number, form: Form, asked: BatchOperation): BatchOperation {
  const maxOldValueBytes = Math.max(1, Math.floor(form === 'json' ? room / maxEscapedBytes : room));
  return { ...asked, options: { ...asked.options, maxOldValueBytes } } as BatchOperation;
}
