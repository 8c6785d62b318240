/** What a program iterates over, and may stop. It is fetched as it is read: who reads slowly holds up nobody. */
import type { QueuedIterator } from './types.js';

export class Iteration<T> implements QueuedIterator<T> {
  private readonly stopping = new AbortController();
  private readonly source: AsyncIterable<T>;
  private processed = 0;
  private failure: Error | undefined;

  /** `begin`: ends by itself, or soon after the signal is aborted. */
  constructor(begin: (signal: AbortSignal) => AsyncIterable<T>) {
    this.source = begin(this.stopping.signal);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    try {
      for await (const item of this.source) {
        if (this.stopping.signal.aborted) break;
        this.processed++;
        yield item;
      }
    } finally {
      this.stop();
    }
    if (this.failure !== undefined) throw this.failure;
  }

  /** Whoever iterates gets the error, where there is one, and otherwise nothing more. */
  stop(error?: Error): void {
    this.failure ??= error;
    this.stopping.abort();
  }

  getProcessed(): number {
    return this.processed;
  }

  getPending(): number {
    return 0;
  }

  getReceived(): number {
    return this.processed;
  }
}

/** Of the work, or undefined as soon as the signal is aborted: then nobody hears what becomes of the work. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  if (signal.aborted) {
    work.catch(() => {});
    return Promise.resolve(undefined);
  }
  return new Promise((resolve, reject) => {
    const stop = (): void => resolve(undefined);
    signal.addEventListener('abort', stop, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', stop));
  });
}
