/** Sends the manager's status requests to the leaders of moving shards. Nothing is retried, because the manager polls. */
import { type Logger, messageOf, type NodeId, type ShardId } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminAnswer,
  type AdminRequest,
  adminSubject,
  joiningParts,
  type NodeStatus,
} from '../../protocol/wire/index.js';

export class StatusRequests {
  private inbox: { readonly subject: string; readonly subscription: BusSubscription } | undefined;

  constructor(
    private readonly parts: { readonly bus: Bus; readonly logger: Logger; readonly cluster: string },
    private readonly onStatus: (status: NodeStatus) => void,
  ) {}

  request(node: NodeId, shardId: ShardId): void {
    const { bus, cluster } = this.parts;
    if (this.inbox === undefined) {
      const subject = bus.newInbox();
      const receive = joiningParts((message: BusMessage) => this.receive(message));
      this.inbox = { subject, subscription: bus.subscribe('client', `${subject}.*`, receive) };
    }
    const request: AdminRequest = { op: 'status', shardId };
    const replyTo = `${this.inbox.subject}.${shardId}`;
    bus.publish('client', adminSubject(cluster, node), Buffer.from(JSON.stringify(request)), { replyTo });
  }

  /** Stops listening until the next request. */
  close(): void {
    this.inbox?.subscription.unsubscribe();
    this.inbox = undefined;
  }

  private receive({ payload, noResponders }: BusMessage): void {
    if (noResponders) return;
    try {
      const answer = JSON.parse(payload.toString()) as AdminAnswer;
      if ('status' in answer) this.onStatus(answer.status);
    } catch (error) {
      this.parts.logger.warn(
        { error: messageOf(error) },
        'dropped an invalid status response: if this recurs, check what else publishes on the subjects of the cluster',
      );
    }
  }
}
