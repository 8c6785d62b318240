/** The subjects of JetStream writes. They can change while a node subscribes to them, as the default subjects do. */
import type { BusMessage, BusSubscription } from '../../../protocol/transport/index.js';

type Subscribe = (subject: string, queue: string) => BusSubscription | undefined;
type Handler = (message: BusMessage) => void;
/** A pattern that includes a subject of writes, and the handler of the other requests that match it. */
type Superset = { readonly subject: string; readonly handleOther: Handler };

export class WriteSubjects {
  private readonly queueGroupBySubject = new Map<string, string>();
  private readonly supersets = new Map<string, Superset>();
  private readonly subscribers = new Map<Subscribe, Map<string, BusSubscription | undefined>>();
  private readonly undecidedSubjects = new Set<string>();

  get all(): readonly string[] {
    return [...this.queueGroupBySubject.keys()];
  }

  /** Whether every subject has been decided. */
  get isComplete(): boolean {
    return this.undecidedSubjects.size === 0;
  }

  /** Announces that `add` or `remove` will soon be called for the subject. */
  markUndecided(subject: string): void {
    this.undecidedSubjects.add(subject);
  }

  add(subject: string, queue: string, superset?: Superset): void {
    this.undecidedSubjects.delete(subject);
    if (superset !== undefined) this.supersets.set(subject, superset);
    this.queueGroupBySubject.set(subject, queue);
    for (const [subscribe, subscriptions] of this.subscribers) subscriptions.set(subject, subscribe(subject, queue));
  }

  remove(subject: string): void {
    this.undecidedSubjects.delete(subject);
    this.queueGroupBySubject.delete(subject);
    for (const subscriptions of this.subscribers.values()) {
      subscriptions.get(subject)?.unsubscribe();
      subscriptions.delete(subject);
    }
  }

  /** What a node that executes the writes subscribes to. No other node can take the superset without taking writes. */
  widenToSuperset(subject: string, handleWrite: Handler): readonly [subject: string, handler: Handler] {
    const superset = this.supersets.get(subject);
    if (superset === undefined) return [subject, handleWrite];
    const subjectPrefix = subject.slice(0, -'>'.length);
    return [
      superset.subject,
      (message) => (message.subject.startsWith(subjectPrefix) ? handleWrite(message) : superset.handleOther(message)),
    ];
  }

  /** Calls `subscribe` for each present and future subject, and returns one subscription that stands for them all. */
  subscribeAll(subscribe: Subscribe): BusSubscription {
    const subscriptions = new Map(
      [...this.queueGroupBySubject].map(([subject, queue]) => [subject, subscribe(subject, queue)]),
    );
    this.subscribers.set(subscribe, subscriptions);
    const takeSubscriptions = () =>
      this.subscribers.delete(subscribe)
        ? [...subscriptions.values()].filter((subscription) => subscription !== undefined)
        : [];
    let drainPromise: Promise<unknown> | undefined;
    return {
      get refusal() {
        return [...subscriptions.values()].find((subscription) => subscription?.refusal !== undefined)?.refusal;
      },
      unsubscribe() {
        for (const subscription of takeSubscriptions()) subscription.unsubscribe();
      },
      async drain() {
        drainPromise ??= Promise.all(takeSubscriptions().map((subscription) => subscription.drain()));
        await drainPromise;
      },
    };
  }
}
