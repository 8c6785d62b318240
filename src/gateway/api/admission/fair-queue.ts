/**
 * The requests that wait for admission. A *flow* is the requests of one client, or those that share one order. Each flow
 * is a FIFO queue, and the flows take turns, so that one client's burst does not delay another client by its length.
 */

/** This flow stands for any number of clients, so it gets as many turns as all other flows together. */
export const sharedFlow = '';

/** Items are linked through this field, because there may be very many. */
export type Linked<Item> = { next: Item | undefined };

type Flow<Item> = { readonly name: string; first: Item; last: Item; length: number; next: Flow<Item> | undefined };
export type QueuedFlow<Item> = Readonly<Pick<Flow<Item>, 'first' | 'length'>>;

export class FairQueue<Item extends Linked<Item>> {
  /** Invariant: no flow is empty. */
  private readonly flows = new Map<string, Flow<Item>>();
  /** The ends of the list of flows, in the order of their turns. */
  private first: Flow<Item> | undefined;
  private last: Flow<Item> | undefined;
  /** The successive turns that the shared flow has had. */
  private sharedTurns = 0;
  length = 0;

  get flowCount(): number {
    return this.flows.size;
  }

  flow(name: string): QueuedFlow<Item> | undefined {
    return this.flows.get(name);
  }

  push(name: string, item: Item): void {
    this.length++;
    item.next = undefined;
    const flow = this.flows.get(name);
    if (flow === undefined) {
      const newFlow = { name, first: item, last: item, length: 1, next: undefined };
      this.flows.set(name, newFlow);
      this.enqueueFlow(newFlow);
      return;
    }
    flow.last.next = item;
    flow.last = item;
    flow.length++;
  }

  peek(): Item | undefined {
    return this.first?.first;
  }

  /** Removes the item that `peek` returned. */
  shift(): void {
    const flow = this.first as Flow<Item>;
    const { next } = flow.first;
    // A dead item in V8's old generation would otherwise keep its successors from being collected young.
    flow.first.next = undefined;
    this.length--;
    flow.length--;
    if (next !== undefined) {
      flow.first = next;
      if (flow.name === sharedFlow && ++this.sharedTurns < this.flows.size - 1) return;
    }
    this.sharedTurns = 0;
    this.first = flow.next;
    if (this.first === undefined) this.last = undefined;
    if (next === undefined) this.flows.delete(flow.name);
    else this.enqueueFlow(flow);
  }

  /** Removes and returns the matching items. The others keep their order. */
  remove(matches: (item: Item) => boolean): Item[] {
    const removed: Item[] = [];
    let flow = this.first;
    this.flows.clear();
    this.first = undefined;
    this.last = undefined;
    this.length = 0;
    for (; flow !== undefined; flow = flow.next) {
      for (let item: Item | undefined = flow.first; item !== undefined;) {
        const next: Item | undefined = item.next;
        if (matches(item)) removed.push(item);
        else this.push(flow.name, item);
        item = next;
      }
    }
    return removed;
  }

  private enqueueFlow(flow: Flow<Item>): void {
    flow.next = undefined;
    if (this.last === undefined) this.first = flow;
    else this.last.next = flow;
    this.last = flow;
  }
}
