/** Sends requests for changes to shard leaders: as a direct call on this node, and over NATS to other nodes. */
import { type Clock, isRingraftError, type NodeId } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { Inbox } from '../../protocol/transport/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  type ClusterMap,
  changesSubject,
  decodeChangesAnswer,
  encodeChangesRequest,
  type ManagerRequest,
  managerSubject,
  type ResetReason,
  withWholeBuckets,
} from '../../protocol/wire/index.js';
import type { LimitCounter } from './read-admission.js';

/** The local source of changes for the shards that this node leads. */
export type OwnChanges = {
  ask(request: ChangesRequest, done: (answer: ChangesAnswer) => void): void;
  /** For the node's metrics. */
  countResets?(reason: ResetReason, watchers: number): void;
  countLimit?: LimitCounter;
};

/** The timeout, in addition to the time that the leader may hold the request. */
const timeoutMarginMs = 500;
/** The timeout when the leader must first confirm its leadership with a quorum. */
const freshTimeoutMs = 1000;
/** A node that failed to respond is avoided for this long. */
const backoffMs = 500;

export type ChangeRequestsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly own: OwnChanges;
};

export class ChangeRequests {
  private readonly inbox: Inbox;
  /** When each node last responded, and when a request to it last failed with no response since it was sent. */
  private readonly heardMs = new Map<NodeId, number>();
  private readonly silentMs = new Map<NodeId, number>();

  constructor(private readonly parts: ChangeRequestsParts) {
    this.inbox = new Inbox(parts.bus, parts.clock);
  }

  /** Whether the node recently failed to respond. */
  isResting(node: NodeId): boolean {
    const silentMs = this.silentMs.get(node);
    return silentMs !== undefined && this.parts.clock.nowMs() - silentMs < backoffMs;
  }

  /** Returns undefined if the node does not respond. */
  async ask(node: NodeId, request: ChangesRequest): Promise<ChangesAnswer | undefined> {
    const { cluster, clock, nodeId, own } = this.parts;
    if (node === nodeId) return new Promise((resolve) => own.ask(request, resolve));
    const askedMs = clock.nowMs();
    // A node that was silent gets no long poll, so that its recovery shows at once.
    const waitMs = this.silentMs.has(node) ? 0 : request.waitMs;
    try {
      const payload = encodeChangesRequest({ ...request, waitMs });
      const forMs = waitMs + (request.isFresh ? freshTimeoutMs : timeoutMarginMs);
      const answer = await this.inbox.request(changesSubject(cluster, node), payload, forMs);
      this.heardMs.set(node, clock.nowMs());
      this.silentMs.delete(node);
      return decodeChangesAnswer(answer.payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if ((this.heardMs.get(node) ?? Number.NEGATIVE_INFINITY) < askedMs) this.silentMs.set(node, clock.nowMs());
      return undefined;
    }
  }

  /** Fetches the cluster map from a manager that has confirmed its leadership; undefined if none responds. */
  async askForMap(): Promise<ClusterMap | undefined> {
    const payload = Buffer.from(JSON.stringify({ op: 'map' } satisfies ManagerRequest));
    try {
      const answer = await this.inbox.request(managerSubject(this.parts.cluster), payload, freshTimeoutMs);
      const { map } = JSON.parse(answer.payload.toString()) as { readonly map?: ClusterMap };
      return map && withWholeBuckets(map);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return undefined;
    }
  }

  close(): void {
    this.inbox.close();
  }
}
