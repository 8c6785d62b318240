/**
 * The queue that serializes all writes to the tree: user batches in their order, interleaved with the mover's writes.
 *
 * Invariants:
 * 1. Only one write runs at a time, and the tree changes in no other way.
 * 2. Nothing is written after a batch that failed.
 */
import type { Clock } from '../../base/index.js';

type Done = (error: Error | undefined) => void;
type Waiting = { readonly write: (done: Done) => void; readonly done: Done };

export class TreeWriteQueue {
  private readonly waiting: Waiting[] = [];
  private isBusy = false;
  failure: Error | undefined;

  constructor(private readonly clock: Pick<Clock, 'defer'>) {}

  join(write: (done: Done) => void, done: Done): void {
    this.waiting.push({ write, done });
    this.goOn();
  }

  /** The promise-based form of `join`. */
  take(write: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) =>
      this.join(
        (done) => void write().then(() => done(undefined), done),
        (error) => (error === undefined ? resolve() : reject(error)),
      ),
    );
  }

  private goOn(): void {
    const next = this.isBusy ? undefined : this.waiting.shift();
    if (next === undefined) return;
    this.isBusy = true;
    const end: Done = (error) => {
      this.isBusy = false;
      this.failure ??= error;
      next.done(error);
      this.goOn();
    };
    if (this.failure === undefined) next.write(end);
    else this.clock.defer(() => end(this.failure));
  }
}
