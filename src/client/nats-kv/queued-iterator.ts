/** A `QueuedIterator` that fetches items on demand, so a slow reader buffers nothing and delays no other reader. */
import type { QueuedIterator } from './types.js';

export class LazyQueuedIterator<T> implements QueuedIterator<T> {
  private readonly stopController = new AbortController();
  private readonly source: AsyncIterable<T>;
  private processed = 0;
  private failure: Error | undefined;

  /** The iterable that `openSource` returns must end soon after the signal is aborted. */
  constructor(openSource: (signal: AbortSignal) => AsyncIterable<T>) {
    this.source = openSource(this.stopController.signal);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T> {
    try {
      for await (const item of this.source) {
        if (this.stopController.signal.aborted) break;
        this.processed++;
        yield item;
      }
    } finally {
      this.stop();
    }
    if (this.failure !== undefined) throw this.failure;
  }

  /** Ends the iteration. If `error` is given, the iterating loop throws it. */
  stop(error?: Error): void {
    this.failure ??= error;
    this.stopController.abort();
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
