/** The subjects of JetStream writes. They can change while a node subscribes to them, as the default subjects do. */
import type { BusMessage, BusSubscription } from '../../../protocol/transport/index.js';

type Subscribe = (subject: string, queue: string) => BusSubscription | undefined;
type Handler = (message: BusMessage) => void;
/** A pattern that includes a subject of writes, and the handler of the other requests that match it. */
type Superset = { readonly subject: string; readonly handleOther: Handler };

export class WriteSubjects {
  private readonly queues = new Map<string, string>();
  private readonly supersets = new Map<string, Superset>();
  private readonly subscribers = new Map<Subscribe, Map<string, BusSubscription | undefined>>();

  get all(): readonly string[] {
    return [...this.queues.keys()];
  }

  add(subject: string, queue: string, superset?: Superset): void {
    if (superset !== undefined) this.supersets.set(subject, superset);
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

  /** What a node that executes the writes subscribes to. No other node can take the superset without taking writes. */
  widen(subject: string, handleWrite: Handler): readonly [subject: string, handler: Handler] {
    const superset = this.supersets.get(subject);
    if (superset === undefined) return [subject, handleWrite];
    const root = subject.slice(0, -'>'.length);
    return [
      superset.subject,
      (message) => (message.subject.startsWith(root) ? handleWrite(message) : superset.handleOther(message)),
    ];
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
