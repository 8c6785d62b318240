/** The subjects of JetStream writes. They can change while a node subscribes to them, as the default subjects do. */
import type { BusSubscription } from '../../../protocol/transport/index.js';

type Subscribe = (subject: string, queue: string) => BusSubscription | undefined;

export class WriteSubjects {
  private readonly queues = new Map<string, string>();
  private readonly subscribers = new Map<Subscribe, Map<string, BusSubscription | undefined>>();

  get all(): readonly string[] {
    return [...this.queues.keys()];
  }

  add(subject: string, queue: string): void {
    this.queues.set(subject, queue);
    for (const [subscribe, open] of this.subscribers) open.set(subject, subscribe(subject, queue));
  }

  remove(subject: string): void {
    this.queues.delete(subject);
    for (const open of this.subscribers.values()) {
      open.get(subject)?.unsubscribe();
      open.delete(subject);
    }
  }

  /** Calls `subscribe` for each present and future subject, and returns one subscription that stands for them all. */
  subscribeAll(subscribe: Subscribe): BusSubscription {
    const open = new Map([...this.queues].map(([subject, queue]) => [subject, subscribe(subject, queue)]));
    this.subscribers.set(subscribe, open);
    const take = () =>
      this.subscribers.delete(subscribe) ? [...open.values()].filter((each) => each !== undefined) : [];
    let drained: Promise<unknown> | undefined;
    return {
      get refusal() {
        return [...open.values()].find((each) => each?.refusal !== undefined)?.refusal;
      },
      unsubscribe() {
        for (const subscription of take()) subscription.unsubscribe();
      },
      async drain() {
        drained ??= Promise.all(take().map((subscription) => subscription.drain()));
        await drained;
      },
    };
  }
}
