/**
 * The queue that serializes all writes to the tree: user batches in their order, interleaved with the mover's writes.
 *
 * Invariants:
 * 1. Only one write runs at a time, and the tree changes in no other way.
 * 2. Nothing is written after a batch that failed.
 */
import type { Clock } from '../../base/index.js';

type WriteCallback = (error: Error | undefined) => void;
type QueuedWrite = { readonly write: (done: WriteCallback) => void; readonly done: WriteCallback };

export class TreeWriteQueue {
  private readonly queue: QueuedWrite[] = [];
  private isBusy = false;
  failure: Error | undefined;

  constructor(private readonly clock: Pick<Clock, 'defer'>) {}

  enqueue(write: (done: WriteCallback) => void, done: WriteCallback): void {
    this.queue.push({ write, done });
    this.runNext();
  }

  /** The promise-based form of `enqueue`. */
  enqueueAsync(write: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) =>
      this.enqueue(
        (done) => void write().then(() => done(undefined), done),
        (error) => (error === undefined ? resolve() : reject(error)),
      ),
    );
  }

  private runNext(): void {
    const nextWrite = this.isBusy ? undefined : this.queue.shift();
    if (nextWrite === undefined) return;
    this.isBusy = true;
    const onWritten: WriteCallback = (error) => {
      this.isBusy = false;
      this.failure ??= error;
      nextWrite.done(error);
      this.runNext();
    };
    if (this.failure === undefined) nextWrite.write(onWritten);
    else this.clock.defer(() => onWritten(this.failure));
  }
}
