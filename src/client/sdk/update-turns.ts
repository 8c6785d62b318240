/**
 * Lets a store's updates of one key take turns, because of those that read the same revision only one can write.
 *
 * Invariants:
 * 1. Turns only save attempts. The condition of the write keeps an update correct, so a turn may end at any time.
 * 2. The program's callback holds a turn only briefly, since it may hang or wait for another update of the key.
 * 3. Updates that write nothing do not conflict. While turns end without a write, each admits two waiters, so that a
 *    long queue does not cost a round trip for each.
 */
import type { Clock } from '../../base/index.js';

const maxCallbackMs = 100;

type TurnQueue = {
  readonly holders: Set<UpdateTurn>;
  /** Each waiter with the function that wakes it, in order of arrival. */
  readonly waiters: Map<UpdateTurn, () => void>;
  hasLastTurnWritten: boolean;
};

const queuesByClient = new WeakMap<object, Map<string, TurnQueue>>();

export class UpdateTurn {
  /** Resolves when the turn begins. Undefined if it began at once. */
  readonly ready: Promise<void> | undefined;
  private readonly queues: Map<string, TurnQueue>;
  private readonly queue: TurnQueue;

  /** Joins the client's queue of this name. The caller must call `end`. */
  constructor(
    client: object,
    private readonly name: string,
  ) {
    this.queues = queuesByClient.get(client) ?? new Map();
    queuesByClient.set(client, this.queues);
    this.queue = this.queues.get(name) ?? { holders: new Set(), waiters: new Map(), hasLastTurnWritten: true };
    this.queues.set(name, this.queue);
    if (this.queue.holders.size === 0) this.queue.holders.add(this);
    else this.ready = new Promise((resolve) => this.queue.waiters.set(this, resolve));
  }

  /** Waits for the result of the program's callback, and ends the turn if that takes long. */
  endIfSlow<T>(clock: Clock, result: Promise<T>): Promise<T> {
    const timer = clock.after(maxCallbackMs, () => this.end(false));
    return result.finally(() => timer.cancel());
  }

  /** Leaves the queue. Only the first call counts. */
  end(hasWritten: boolean): void {
    const { holders, waiters, hasLastTurnWritten } = this.queue;
    waiters.delete(this);
    if (!holders.delete(this)) return;
    const maxHolders = hasWritten || hasLastTurnWritten ? 1 : holders.size + 2;
    this.queue.hasLastTurnWritten = hasWritten;
    this.admitWaiters(maxHolders);
    if (holders.size === 0) this.queues.delete(this.name);
  }

  admitAllWaiters(): void {
    this.admitWaiters(Number.POSITIVE_INFINITY);
  }

  private admitWaiters(maxHolders: number): void {
    const { holders, waiters } = this.queue;
    for (const [waiter, wake] of waiters) {
      if (holders.size >= maxHolders) break;
      waiters.delete(waiter);
      holders.add(waiter);
      wake();
    }
  }
}
