/**
 * The queue subscriptions of one leaf connection. The leaf protocol has no subscription ids: the server keeps one entry
 * for each subject and queue, and names the queues in each message.
 *
 * Invariant: a message goes to at most one handler of each queue, however many subjects match.
 */
import type { BusMessage } from '../bus.js';
import { matchesSubject } from '../subject-patterns.js';
import { withoutInternalReply } from '../subscriptions.js';
import type { WireConnection } from '../wire-client/wire-connection.js';

export type LeafQueueSubscription = {
  readonly subject: string;
  readonly queue: string;
  readonly handler: (message: BusMessage) => void;
};

export class LeafQueues {
  private readonly subscriptions = new Set<LeafQueueSubscription>();
  /** The members that are not draining, by their entry at the server. */
  private readonly subscriptionsByServerEntry = new Map<string, Set<LeafQueueSubscription>>();

  constructor(readonly connection: WireConnection) {
    connection.queueHandler = (queues, message) => {
      for (const queue of new Set(queues)) this.subscriptionFor(queue, message)?.handler(withoutInternalReply(message));
    };
  }

  private subscriptionFor(queue: string, { subject }: BusMessage): LeafQueueSubscription | undefined {
    for (const subscription of this.subscriptions) {
      if (subscription.queue === queue && matchesSubject(subscription.subject, subject)) return subscription;
    }
    return undefined;
  }

  /** Idempotent. */
  add(subscription: LeafQueueSubscription): void {
    const entryKey = `${subscription.subject} ${subscription.queue}`;
    const existingSubscriptions = this.subscriptionsByServerEntry.get(entryKey);
    if (existingSubscriptions === undefined) this.connection.send(`LS+ ${entryKey} 1`);
    this.subscriptionsByServerEntry.set(
      entryKey,
      (existingSubscriptions ?? new Set<LeafQueueSubscription>()).add(subscription),
    );
    this.subscriptions.add(subscription);
  }

  private unsubscribeAtServer(subscription: LeafQueueSubscription): void {
    const entryKey = `${subscription.subject} ${subscription.queue}`;
    const subscriptions = this.subscriptionsByServerEntry.get(entryKey);
    if (subscriptions?.delete(subscription) !== true || subscriptions.size > 0) return;
    this.subscriptionsByServerEntry.delete(entryKey);
    this.connection.send(`LS- ${entryKey}`);
  }

  remove(subscription: LeafQueueSubscription): void {
    this.unsubscribeAtServer(subscription);
    this.subscriptions.delete(subscription);
  }

  async drain(subscription: LeafQueueSubscription): Promise<void> {
    if (!this.subscriptions.has(subscription)) return;
    this.unsubscribeAtServer(subscription);
    await this.connection.flush();
    this.subscriptions.delete(subscription);
  }

  /** Closes the connection once the handlers have received everything that the server had sent. */
  async close(): Promise<void> {
    await Promise.all([...this.subscriptions].map((subscription) => this.drain(subscription)));
    this.connection.destroy();
  }
}
