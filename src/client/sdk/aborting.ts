/** Cancels calls with an `AbortSignal`. */
import type { Happened } from '../../base/index.js';
import { abortedError } from '../core/index.js';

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
    signal.addEventListener('abort', giveUp, { once: true });
    begin()
      .then(resolve, reject)
      .finally(() => signal.removeEventListener('abort', giveUp));
  });
}

export async function* listUnlessAborted<T>(
  list: AsyncIterable<T>,
  signal: AbortSignal | undefined,
): AsyncGenerator<T> {
  const items = list[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await unlessAborted(signal, 'no', () => items.next());
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    // Do not wait for the iterator's pending request, and ignore its errors.
    items.return?.().catch(() => {});
  }
}
