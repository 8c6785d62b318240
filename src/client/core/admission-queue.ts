/**
 * The FIFO queue of requests that wait for admission. A multi-key batch is one item, and its requests are created only
 * as they are admitted, so that a million keys do not need a million objects.
 */
export type Expiring = { readonly deadlineMs: number };

class LazyBatch<Request> {
  private next = 0;

  constructor(
    private readonly count: number,
    private readonly make: (at: number) => Request | undefined,
  ) {}

  /** Creates the next request. Returns undefined at the end. */
  take(): Request | undefined {
    let made: Request | undefined;
    while (made === undefined && this.next < this.count) made = this.make(this.next++);
    return made;
  }
}

/** The number of consumed slots at the front from which the array is compacted. */
const compactAt = 1024;

export class AdmissionQueue<Request extends Expiring> {
  /** Slots before `head` are consumed and cleared, because one item may retain a batch of many megabytes. */
  private items: (Request | LazyBatch<Request> | undefined)[] = [];
  private head = 0;
  /** The next request of the batch at the head, created but not yet taken. */
  private made: Request | undefined;

  /** The number of queued items. A batch counts as one. */
  get length(): number {
    return this.items.length - this.head;
  }

  push(request: Request): void {
    this.items.push(request);
  }

  /** `make(at)` is called once for each position below `count`, in order. It returns undefined to skip a position. */
  pushLazily(count: number, make: (at: number) => Request | undefined): void {
    if (count > 0) this.items.push(new LazyBatch(count, make));
  }

  peek(): Request | undefined {
    while (this.head < this.items.length) {
      const item = this.items[this.head];
      if (!(item instanceof LazyBatch)) return item;
      this.made ??= item.take();
      if (this.made !== undefined) return this.made;
      this.drop();
    }
    return undefined;
  }

  /** Removes the request that `peek` returned. */
  shift(): void {
    if (this.made !== undefined) this.made = undefined;
    else this.drop();
  }

  private drop(): void {
    this.items[this.head++] = undefined;
    if (this.head < compactAt || this.head * 2 < this.items.length) return;
    this.items = this.items.slice(this.head);
    this.head = 0;
  }

  /** Removes the requests that are past their deadline. A request that is not yet created has no deadline. */
  expire(nowMs: number, onExpired: (request: Request) => void): void {
    if (this.length === 0) return;
    const expired: Request[] = [];
    if (this.made !== undefined && nowMs >= this.made.deadlineMs) {
      expired.push(this.made);
      this.made = undefined;
    }
    const line = this.items.slice(this.head) as (Request | LazyBatch<Request>)[];
    this.items = [];
    this.head = 0;
    for (const item of line) {
      if (!(item instanceof LazyBatch) && nowMs >= item.deadlineMs) expired.push(item);
      else this.items.push(item);
    }
    for (const request of expired) onExpired(request);
  }

  /**
   * Removes all requests. Those of a batch that do not exist yet are created first, so that `onRemoved` gets every one.
   */
  clear(onRemoved: (request: Request) => void): void {
    const removed: Request[] = [];
    for (let next = this.peek(); next !== undefined; next = this.peek()) {
      this.shift();
      removed.push(next);
    }
    for (const request of removed) onRemoved(request);
  }
}
