/** Sends the manager's status requests to the leaders of moving shards. Nothing is retried, because the manager polls. */
import { type Logger, messageOf, type NodeId, type ShardId } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  type AdminResponse,
  adminSubject,
  type NodeStatus,
  withPartJoining,
} from '../../protocol/wire/index.js';

export class StatusRequests {
  private inbox: { readonly subject: string; readonly subscription: BusSubscription } | undefined;

  constructor(
    private readonly deps: { readonly bus: Bus; readonly logger: Logger; readonly cluster: string },
    private readonly onStatus: (status: NodeStatus) => void,
  ) {}

  request(node: NodeId, shardId: ShardId): void {
    const { bus, cluster } = this.deps;
    if (this.inbox === undefined) {
      const subject = bus.newInbox();
      const receive = withPartJoining((message: BusMessage) => this.receive(message));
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
      const response = JSON.parse(payload.toString()) as AdminResponse;
      if ('status' in response) this.onStatus(response.status);
    } catch (error) {
      this.deps.logger.warn(
        { error: messageOf(error) },
        'dropped an invalid status response: if this recurs, check what else publishes on the subjects of the cluster',
      );
    }
  }
}
