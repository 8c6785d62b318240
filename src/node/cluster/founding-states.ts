/** Polls the other founding nodes for their bootstrap state. */
import type { NodeId } from '../../base/index.js';
import type { Bus, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  type FoundingAnswer,
  type FoundingState,
  isClusterId,
} from '../../protocol/wire/index.js';

export class FoundingStates {
  /** The latest response of each node. */
  readonly responses = new Map<NodeId, FoundingAnswer>();
  private readonly others: readonly NodeId[];
  private readonly inbox: string;
  private readonly subscription: BusSubscription;

  constructor(
    private readonly bus: Bus,
    private readonly founding: ClusterMap,
    self: NodeId,
    isForeign: (response: FoundingAnswer) => boolean = () => false,
  ) {
    this.others = founding.nodes.map(({ id }) => id).filter((id) => id !== self);
    this.inbox = bus.newInbox();
    this.subscription = bus.subscribe('client', `${this.inbox}.*`, ({ subject, payload, noResponders }) => {
      const response = noResponders ? undefined : responseIn(payload);
      if (response === undefined || isForeign(response)) return;
      this.responses.set(subject.slice(this.inbox.length + 1) as NodeId, response);
    });
  }

  close(): void {
    this.subscription.unsubscribe();
  }

  ask(): void {
    const request: AdminRequest = { op: 'founding' };
    for (const node of this.others) {
      const payload = Buffer.from(JSON.stringify(request));
      const subject = adminSubject(this.founding.cluster, node);
      this.bus.publish('client', subject, payload, { replyTo: `${this.inbox}.${node}` });
    }
  }

  /** Whether every other founding node has responded with a wanted state. */
  isEach(isWanted: (state: FoundingState) => boolean): boolean {
    return this.others.every((node) => {
      const state = this.responses.get(node)?.founding;
      return state !== undefined && isWanted(state);
    });
  }

  /** The responses so far, and the nodes that have not responded, as fields of a log line. */
  get heard(): { readonly heard: string; readonly missing: readonly NodeId[] } {
    return {
      heard: [...this.responses].map(([node, { founding }]) => `${node}: ${founding}`).join(', ') || 'no node',
      missing: this.others.filter((node) => !this.responses.has(node)),
    };
  }
}

function responseIn(payload: Buffer): FoundingAnswer | undefined {
  try {
    const { founding, clusterId } = JSON.parse(payload.toString()) as Record<string, unknown>;
    if (founding !== 'new' && founding !== 'founding' && founding !== 'established') return undefined;
    return clusterId === null || isClusterId(clusterId) ? { founding, clusterId } : { founding };
  } catch {
    return undefined;
  }
}
