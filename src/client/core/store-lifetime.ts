/**
 * What a store has to end when it closes: its holders and waiters, their clean-up at the nodes, and all its timers. It is
 * the clock of everything that belongs to the store.
 */
import { pauseUnlessAborted, RingraftError } from '../../base/index.js';
import { ClosableClock } from '../../protocol/calls/index.js';
import { StoreEvents } from './store-events.js';

/** After this wait, what has not been released is left to expire. */
const maxCleanUpMs = 500;

const closedError = (): RingraftError => new RingraftError('CLOSED', 'the client was closed');

export class StoreLifetime extends ClosableClock {
  isClosed = false;
  readonly events = new StoreEvents(this);
  private readonly listeners = new Set<(error: RingraftError) => void>();
  private readonly cleanUps = new Set<Promise<unknown>>();

  /** Calls the listener when closing begins, or at once if it has begun. */
  addCloseListener(listener: (error: RingraftError) => void): void {
    if (this.isClosed) listener(closedError());
    else this.listeners.add(listener);
  }

  removeCloseListener(listener: (error: RingraftError) => void): void {
    this.listeners.delete(listener);
  }

  /** Makes `end` keep the connection briefly for work that releases something at a node. */
  keepOpenFor(work: Promise<unknown>): void {
    const untrack = (): void => void this.cleanUps.delete(trackedWork);
    const trackedWork = work.then(untrack, untrack);
    this.cleanUps.add(trackedWork);
  }

  /** Resolves when the store is disconnected and has no timer left. */
  async end(disconnect: () => Promise<void>): Promise<void> {
    this.isClosed = true;
    this.events.setState('closed');
    for (const listener of this.listeners) listener(closedError());
    if (this.cleanUps.size > 0) {
      const done = new AbortController();
      void this.waitForCleanUps().then(() => done.abort());
      await pauseUnlessAborted(this, maxCleanUpMs, done.signal);
    }
    try {
      await disconnect();
    } finally {
      this.close();
      await new Promise<void>((resolve) => this.defer(resolve));
    }
  }

  private async waitForCleanUps(): Promise<void> {
    while (this.cleanUps.size > 0) await Promise.all(this.cleanUps);
  }
}
