/** Sends requests for changes to shard leaders: as a direct call on this node, and over NATS to other nodes. */
import { type Clock, isRingraftError, type NodeId, RingraftError } from '../../base/index.js';
import { type Bus, type BusMessage, Inbox, streamIn } from '../../protocol/transport/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  type ClusterMap,
  changesSubject,
  decodeChangesAnswer,
  encodeChangesRequest,
  type ManagerRequest,
  managerSubject,
  maxStreamCreditBytes,
  type ResetReason,
  StreamReceiver,
  streamHeader,
  streamMarkIn,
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

/** A response that reports nothing, so that its requester asks again from what it has. */
const noChanges: ChangesAnswer = { shards: [], notLed: [], leaders: [] };
const streamHeaders = { [streamHeader]: String(maxStreamCreditBytes) };

export class ChangeRequests {
  private readonly inbox: Inbox;
  /** The receiver of each open stream, by the last token of its reply subject. */
  private readonly streams = new Map<string, (message: BusMessage | undefined) => void>();
  private lastStream = 0;
  /** When each node last responded, and when a request to it last failed with no response since it was sent. */
  private readonly heardMs = new Map<NodeId, number>();
  private readonly silentMs = new Map<NodeId, number>();

  constructor(private readonly parts: ChangeRequestsParts) {
    this.inbox = new Inbox(parts.bus, parts.clock);
    this.inbox.handleResults((token, message) => this.streams.get(token)?.(message));
  }

  /** Whether the node recently failed to respond. */
  isResting(node: NodeId): boolean {
    const silentMs = this.silentMs.get(node);
    return silentMs !== undefined && this.parts.clock.nowMs() - silentMs < backoffMs;
  }

  /**
   * Returns undefined if the node does not respond. With `onPushed`, a long poll at another node is a stream: `onPushed`
   * gets all responses but the last, each of which continues the one before it.
   */
  async ask(
    node: NodeId,
    request: ChangesRequest,
    onPushed?: (answer: ChangesAnswer) => void,
  ): Promise<ChangesAnswer | undefined> {
    const { cluster, clock, nodeId, own } = this.parts;
    if (node === nodeId) return new Promise((resolve) => own.ask(request, resolve));
    const askedMs = clock.nowMs();
    // A node that was silent gets no long poll, so that its recovery shows at once.
    const waitMs = this.silentMs.has(node) ? 0 : request.waitMs;
    try {
      const payload = encodeChangesRequest({ ...request, waitMs });
      const forMs = waitMs + (request.isFresh ? freshTimeoutMs : timeoutMarginMs);
      const subject = changesSubject(cluster, node);
      const answer =
        onPushed === undefined || waitMs === 0
          ? decodeChangesAnswer((await this.inbox.request(subject, payload, forMs)).payload)
          : await this.stream(subject, payload, forMs, onPushed);
      this.heardMs.set(node, clock.nowMs());
      this.silentMs.delete(node);
      return answer;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if ((this.heardMs.get(node) ?? Number.NEGATIVE_INFINITY) < askedMs) this.silentMs.set(node, clock.nowMs());
      return undefined;
    }
  }

  /** Resolves with the last response, or with `noChanges` at a gap. Rejects if the stream is not ended in time. */
  private stream(
    subject: string,
    payload: Buffer,
    timeoutMs: number,
    onPushed: (answer: ChangesAnswer) => void,
  ): Promise<ChangesAnswer> {
    const { bus, clock } = this.parts;
    const token = `s${++this.lastStream}`;
    return new Promise((resolve, reject) => {
      const receiver = new StreamReceiver();
      const receive = (message: BusMessage | undefined): void => {
        // A JetStream stream that captures the request acknowledges it.
        if (message !== undefined && streamIn(message.payload) !== undefined) return;
        const mark = streamMarkIn(message?.headers);
        const answer = message === undefined || message.noResponders ? undefined : decodedOrNone(message.payload);
        const isNext = receiver.accept(mark);
        if (answer !== undefined && isNext && mark?.hasMore === true) {
          onPushed(answer);
          return;
        }
        timer.cancel();
        this.streams.delete(token);
        if (answer === undefined) reject(new RingraftError('TIMEOUT', `no response on ${subject}`));
        else resolve(isNext ? answer : noChanges);
      };
      bus.publish('client', subject, payload, { replyTo: this.inbox.subjectOf(token), headers: streamHeaders });
      const timer = clock.after(timeoutMs, () => receive(undefined));
      this.streams.set(token, receive);
    });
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
    for (const receive of [...this.streams.values()]) receive(undefined);
  }
}

function decodedOrNone(payload: Buffer): ChangesAnswer | undefined {
  try {
    return decodeChangesAnswer(payload);
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}
