/**
 * Keeps a later get of a key from returning an older value than an earlier one. Gets without a write between them are in
 * flight together, and a retry or a second node can serve them in any order.
 *
 * Invariants:
 * 1. A result also settles the earlier gets that are still pending. They were called before it was read.
 * 2. A get is sent again if its result may be older than one that was returned while it was in flight.
 * 3. The gets of a batch all return the first result, because a write may follow before they could be sent again.
 */
import { Fifo } from './collections/fifo.js';

/** A get of a key's current value. */
export type CurrentGet<Result> = {
  readonly isSettled: boolean;
  /** Each caller gets a value of its own, which it may modify. */
  copyOf(result: Result): Result;
  /** Does nothing if the get is settled. */
  deliver(result: Result): void;
  readonly transportHandle: { cancel(): unknown } | undefined;
  overlap: GetOverlapState<Result> | undefined;
};

export type GetOverlapState<Result> = {
  readonly gets: OverlappingGets<Result>;
  /** The number of results that had been returned when the get was last sent, or before. */
  returnedCount: number;
};

export class OverlappingGets<Result> {
  /** In the order of the calls. May include settled gets. */
  private readonly pendingGets = new Fifo<CurrentGet<Result>>();
  private returnedCount = 0;
  private lastRevision = 0;
  private firstResult: Result | undefined = undefined;

  private constructor(private readonly isInBatch: boolean) {}

  /** Notes that `next` has its turn, and that no write was called between `previous` and it. */
  static link<Result>(previous: CurrentGet<Result>, next: CurrentGet<Result>, isInBatch: boolean): void {
    const gets = previous.overlap?.gets ?? new OverlappingGets<Result>(isInBatch).add(previous);
    gets.add(next);
  }

  /**
   * Takes the linearizable result of a pending get, with revision 0 for a missing key. Returns false if the get must be
   * sent again.
   */
  tryDeliverResult(get: CurrentGet<Result>, result: Result, revision: number): boolean {
    if (this.isInBatch) {
      if (this.firstResult === undefined) this.firstResult = get.copyOf(result);
      get.deliver(get.copyOf(this.firstResult));
      return true;
    }
    const { pendingGets } = this;
    const overlap = get.overlap as GetOverlapState<Result>;
    const isNotOlder = this.lastRevision === 0 ? revision === 0 : revision >= this.lastRevision;
    if (!isNotOlder && overlap.returnedCount < this.returnedCount) {
      overlap.returnedCount = this.returnedCount;
      return false;
    }
    this.returnedCount++;
    this.lastRevision = revision;
    for (
      let earlierGet = pendingGets.shift();
      earlierGet !== undefined && earlierGet !== get;
      earlierGet = pendingGets.shift()
    ) {
      if (earlierGet.isSettled) continue;
      earlierGet.transportHandle?.cancel();
      earlierGet.deliver(get.copyOf(result));
    }
    get.deliver(result);
    return true;
  }

  private add(get: CurrentGet<Result>): this {
    while (this.pendingGets.peek()?.isSettled) this.pendingGets.shift();
    this.pendingGets.push(get);
    get.overlap = { gets: this, returnedCount: this.returnedCount };
    return this;
  }
}
