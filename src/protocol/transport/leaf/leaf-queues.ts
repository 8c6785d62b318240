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

export type QueueMember = {
  readonly subject: string;
  readonly queue: string;
  readonly handler: (message: BusMessage) => void;
};

export class LeafQueues {
  private readonly members = new Set<QueueMember>();
  /** The members that are not draining, by their entry at the server. */
  private readonly membersByEntry = new Map<string, Set<QueueMember>>();

  constructor(readonly connection: WireConnection) {
    connection.queueHandler = (queues, message) => {
      for (const queue of new Set(queues)) this.memberFor(queue, message)?.handler(withoutInternalReply(message));
    };
  }

  private memberFor(queue: string, { subject }: BusMessage): QueueMember | undefined {
    for (const member of this.members) {
      if (member.queue === queue && matchesSubject(member.subject, subject)) return member;
    }
    return undefined;
  }

  /** Idempotent. */
  add(member: QueueMember): void {
    const entryKey = `${member.subject} ${member.queue}`;
    const existingMembers = this.membersByEntry.get(entryKey);
    if (existingMembers === undefined) this.connection.send(`LS+ ${entryKey} 1`);
    this.membersByEntry.set(entryKey, (existingMembers ?? new Set<QueueMember>()).add(member));
    this.members.add(member);
  }

  private withdraw(member: QueueMember): void {
    const entryKey = `${member.subject} ${member.queue}`;
    const members = this.membersByEntry.get(entryKey);
    if (members?.delete(member) !== true || members.size > 0) return;
    this.membersByEntry.delete(entryKey);
    this.connection.send(`LS- ${entryKey}`);
  }

  remove(member: QueueMember): void {
    this.withdraw(member);
    this.members.delete(member);
  }

  async drain(member: QueueMember): Promise<void> {
    if (!this.members.has(member)) return;
    this.withdraw(member);
    await this.connection.flush();
    this.members.delete(member);
  }

  /** Closes the connection once the handlers have received everything that the server had sent. */
  async close(): Promise<void> {
    await Promise.all([...this.members].map((member) => this.drain(member)));
    this.connection.destroy();
  }
}
