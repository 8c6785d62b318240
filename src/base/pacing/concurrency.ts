/** Bounds the number of asynchronous tasks that run at the same time. */

/**
 * A `map` that runs up to `concurrency` calls of `work` at a time. Items start in order, and the results keep that order.
 *
 * It rejects with the first failure at once, without waiting for the calls that are running. The remaining items still
 * start, unless `stopsOnFailure` is set.
 */
export async function mapConcurrent<From, To>(
  items: readonly From[],
  concurrency: number,
  work: (item: From) => Promise<To>,
  { stopsOnFailure = false } = {},
): Promise<readonly To[]> {
  const results = new Array<To>(items.length);
  let nextIndex = 0;
  const runWorker = async (): Promise<void> => {
    try {
      while (nextIndex < items.length) {
        const index = nextIndex++;
        results[index] = await work(items[index] as From);
      }
    } catch (error) {
      if (stopsOnFailure) nextIndex = items.length;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, runWorker));
  return results;
}

/**
 * The tasks that a producer has started without waiting for them, each with the item that it works on. The producer
 * starts the next one only while the window is not full, which gives it backpressure:
 *
 *     while (window.isFull) await window.waitForAny();
 *     window.add(send(batch).catch(recordFailure), batch);
 *
 * The loop is the caller's, because a second producer could take the free slot while a promise is being resolved.
 */
export class InFlightWindow<Item = void> {
  private tasks: readonly { readonly item: Item; readonly done: Promise<void> }[] = [];

  constructor(private readonly maxInFlight: number) {}

  get isFull(): boolean {
    return this.tasks.length >= this.maxInFlight;
  }

  /** Holds a slot until `task` ends. The task must handle its own failure, since nothing may be waiting for it then. */
  add(task: Promise<void>, item: Item): void {
    const done: Promise<void> = task.then(() => {
      this.tasks = this.tasks.filter((other) => other.done !== done);
    });
    this.tasks = [...this.tasks, { item, done }];
  }

  /** Whether the item of any task in flight matches. */
  some(matches: (item: Item) => boolean): boolean {
    for (const { item } of this.tasks) if (matches(item)) return true;
    return false;
  }

  /** Resolves when one of the tasks has ended and freed its slot. Requires a task in flight. */
  waitForAny(): Promise<void> {
    return Promise.race(this.tasks.map(({ done }) => done));
  }

  /** Resolves when the tasks that are in flight at this call have ended. It does not wait for later ones. */
  waitForAll(): Promise<unknown> {
    return Promise.all(this.tasks.map(({ done }) => done));
  }
}
