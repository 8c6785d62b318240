/** Cancels calls with an `AbortSignal`. */
import type { Happened } from '../../base/index.js';
import { abortedError, addAbortListener, removeAbortListener } from '../../protocol/calls/index.js';
import { type ErrorContext, withErrorContext } from '../core/index.js';

/** `happened` is what the error reports if the call has started and is not yet answered. */
export function unlessAborted<T>(
  signal: AbortSignal | undefined,
  happened: Happened,
  start: () => Promise<T>,
): Promise<T> {
  if (signal === undefined) return start();
  if (signal.aborted) return Promise.reject(abortedError(signal, 'no'));
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(abortedError(signal, happened));
    addAbortListener(signal, onAbort);
    start()
      .then(resolve, reject)
      .finally(() => removeAbortListener(signal, onAbort));
  });
}

export async function* listUnlessAborted<T, Item>(
  list: AsyncIterable<T>,
  signal: AbortSignal | undefined,
  errorContext: ErrorContext,
  convert: (item: T) => Item,
): AsyncGenerator<Item> {
  const iterator = list[Symbol.asyncIterator]();
  // Do not wait for the iterator's pending request, and ignore its errors.
  const closeIterator = (): void => void iterator.return?.().catch(() => {});
  let onAbort = (): void => {};
  // After an abort the caller may never ask for another item.
  const abort = (): void => {
    onAbort();
    closeIterator();
  };
  const nextUnlessAborted = (activeSignal: AbortSignal): Promise<IteratorResult<T>> =>
    new Promise((resolve, reject) => {
      onAbort = () => reject(abortedError(activeSignal, 'no'));
      if (activeSignal.aborted) onAbort();
      else iterator.next().then(resolve, reject);
    });
  addAbortListener(signal, abort);
  try {
    for (;;) {
      const next = await (signal === undefined ? iterator.next() : nextUnlessAborted(signal));
      if (next.done === true) return;
      yield convert(next.value);
    }
  } catch (error) {
    throw withErrorContext(error, errorContext);
  } finally {
    removeAbortListener(signal, abort);
    closeIterator();
  }
}
