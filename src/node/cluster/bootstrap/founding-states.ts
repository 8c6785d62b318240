/** Polls the other founding nodes for their bootstrap state. */
import type { NodeId } from '../../../base/index.js';
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  type FoundingResponse,
  type FoundingState,
  isClusterId,
} from '../../../protocol/wire/index.js';

export class FoundingStatePoller {
  /** The latest response of each node. */
  readonly responses = new Map<NodeId, FoundingResponse>();
  private readonly otherFounders: readonly NodeId[];
  private readonly inbox: string;
  private readonly subscription: BusSubscription;

  constructor(
    private readonly bus: Bus,
    private readonly founding: ClusterMap,
    self: NodeId,
    isForeign: (response: FoundingResponse) => boolean = () => false,
  ) {
    this.otherFounders = founding.nodes.map(({ id }) => id).filter((id) => id !== self);
    this.inbox = bus.newInbox();
    this.subscription = bus.subscribe('client', `${this.inbox}.*`, ({ subject, payload, noResponders }) => {
      const response = noResponders ? undefined : parseFoundingResponse(payload);
      if (response === undefined || isForeign(response)) return;
      this.responses.set(subject.slice(this.inbox.length + 1) as NodeId, response);
    });
  }

  close(): void {
    this.subscription.unsubscribe();
  }

  poll(): void {
    const request: AdminRequest = { op: 'founding' };
    for (const node of this.otherFounders) {
      const payload = Buffer.from(JSON.stringify(request));
      const subject = adminSubject(this.founding.cluster, node);
      this.bus.publish('client', subject, payload, { replyTo: `${this.inbox}.${node}` });
    }
  }

  /** Whether every other founding node has responded with a wanted state. */
  allMatch(predicate: (state: FoundingState) => boolean): boolean {
    return this.otherFounders.every((node) => {
      const state = this.responses.get(node)?.founding;
      return state !== undefined && predicate(state);
    });
  }

  /** The responses so far, and the nodes that have not responded, as fields of a log line. */
  get heard(): { readonly heard: string; readonly missing: readonly NodeId[] } {
    return {
      heard: [...this.responses].map(([node, { founding }]) => `${node}: ${founding}`).join(', ') || 'no node',
      missing: this.otherFounders.filter((node) => !this.responses.has(node)),
    };
  }
}

function parseFoundingResponse(payload: Buffer): FoundingResponse | undefined {
  try {
    const { founding, clusterId } = JSON.parse(payload.toString()) as Record<string, unknown>;
    if (founding !== 'new' && founding !== 'founding' && founding !== 'established') return undefined;
    return clusterId === null || isClusterId(clusterId) ? { founding, clusterId } : { founding };
  } catch {
    return undefined;
  }
}
