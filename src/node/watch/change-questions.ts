/** Questions for changes: to this node in memory, to others by message. */
import { type Clock, isRingraftError, type NodeId } from '../../base/index.js';
import { Inbox } from '../../client/direct/index.js';
import type { Bus } from '../../protocol/transport/index.js';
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
import type { LimitCounter } from './read-turns.js';

/** The part of a node that knows what changed in the shards that are led there. */
export type OwnChanges = {
  ask(request: ChangesRequest, done: (answer: ChangesAnswer) => void): void;
  /** For the node's metrics. */
  countResets?(reason: ResetReason, watchers: number): void;
  countLimit?: LimitCounter;
};

/** Beyond the time that the question may wait for something to tell. */
const patienceMs = 500;
/** Where leaders have to ask others whether they still lead. */
const freshPatienceMs = 1000;
/** Whoever left a question unanswered is not asked before, where there are others. */
const restMs = 500;

export type ChangeQuestionsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly own: OwnChanges;
};

export class ChangeQuestions {
  private readonly inbox: Inbox;
  /** When each node answered last, and when it was found not to have answered since it was asked. */
  private readonly heardMs = new Map<NodeId, number>();
  private readonly silentMs = new Map<NodeId, number>();

  constructor(private readonly parts: ChangeQuestionsParts) {
    this.inbox = new Inbox(parts.bus, parts.clock);
  }

  /** It left the last question unanswered, a moment ago. */
  isResting(node: NodeId): boolean {
    const silentMs = this.silentMs.get(node);
    return silentMs !== undefined && this.parts.clock.nowMs() - silentMs < restMs;
  }

  /** undefined: the node does not answer. */
  async ask(node: NodeId, request: ChangesRequest): Promise<ChangesAnswer | undefined> {
    const { cluster, clock, nodeId, own } = this.parts;
    if (node === nodeId) return new Promise((resolve) => own.ask(request, resolve));
    const askedMs = clock.nowMs();
    // Whoever is asked whether he is there again is to say so at once.
    const waitMs = this.silentMs.has(node) ? 0 : request.waitMs;
    try {
      const payload = encodeChangesRequest({ ...request, waitMs });
      const forMs = waitMs + (request.isFresh ? freshPatienceMs : patienceMs);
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

  /** The map of a manager that has confirmed its leadership; undefined: none answers. */
  async askForMap(): Promise<ClusterMap | undefined> {
    const payload = Buffer.from(JSON.stringify({ op: 'map' } satisfies ManagerRequest));
    try {
      const answer = await this.inbox.request(managerSubject(this.parts.cluster), payload, freshPatienceMs);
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
