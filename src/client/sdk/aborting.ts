/** Cancels calls with an `AbortSignal`. */
import type { Happened } from '../../base/index.js';
import { abortedError, addAbortListener, removeAbortListener } from '../core/index.js';

/** `happened` is what the error reports if the call has started and is not yet answered. */
export function unlessAborted<T>(
  signal: AbortSignal | undefined,
  happened: Happened,
  begin: () => Promise<T>,
): Promise<T> {
  if (signal === undefined) return begin();
  if (signal.aborted) return Promise.reject(abortedError(signal, 'no'));
  return new Promise((resolve, reject) => {
    const giveUp = (): void => reject(abortedError(signal, happened));
    addAbortListener(signal, giveUp);
    begin()
      .then(resolve, reject)
      .finally(() => removeAbortListener(signal, giveUp));
  });
}

export async function* listUnlessAborted<T, Item>(
  list: AsyncIterable<T>,
  signal: AbortSignal | undefined,
  convert: (item: T) => Item,
): AsyncGenerator<Item> {
  const items = list[Symbol.asyncIterator]();
  // Do not wait for the iterator's pending request, and ignore its errors.
  const end = (): void => void items.return?.().catch(() => {});
  let onAbort = (): void => {};
  // After an abort the caller may never ask for another item.
  const abort = (): void => {
    onAbort();
    end();
  };
  const nextUnlessAborted = (given: AbortSignal): Promise<IteratorResult<T>> =>
    new Promise((resolve, reject) => {
      onAbort = () => reject(abortedError(given, 'no'));
      if (given.aborted) onAbort();
      else items.next().then(resolve, reject);
    });
  addAbortListener(signal, abort);
  try {
    for (;;) {
      const next = await (signal === undefined ? items.next() : nextUnlessAborted(signal));
      if (next.done === true) return;
      yield convert(next.value);
    }
  } finally {
    removeAbortListener(signal, abort);
    end();
  }
}
