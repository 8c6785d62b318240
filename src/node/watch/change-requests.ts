/** Sends requests for changes to shard leaders: as a direct call on this node, and over NATS to other nodes. */
import { isRingraftError, type NodeId, RingraftError } from '../../base/index.js';
import { ackedStreamName, type BusMessage, type BusRuntime, Inbox } from '../../protocol/transport/index.js';
import {
  type ChangeFeedQuery,
  type ChangeFeedResponse,
  type ClusterMap,
  changesSubject,
  decodeChangesResponse,
  encodeChangesRequest,
  type ManagerRequest,
  managerSubject,
  maxStreamCreditBytes,
  parseStreamPosition,
  type ResetReason,
  StreamReceiver,
  streamHeader,
  withNormalizedBuckets,
} from '../../protocol/wire/index.js';
import type { LimitHitCounter } from './read-admission.js';

type OnResponse = (response: ChangeFeedResponse) => void;

/** The local source of changes for the shards that this node leads. */
type LocalChangeSource = {
  handleRequest(query: ChangeFeedQuery, onLast: OnResponse, onPushed?: OnResponse): void;
  /** For the node's metrics. */
  countResets?(reason: ResetReason, watchers: number): void;
  countLimitHit?: LimitHitCounter;
};

/** The timeout, in addition to the time that the leader may hold the request. */
const timeoutMarginMs = 500;
/** The timeout when the leader must first confirm its leadership with a quorum. */
const confirmedReadTimeoutMs = 1000;
/** A node that failed to respond is avoided for this long. */
const silentNodeBackoffMs = 500;

export type ChangeRequestsDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly localSource: LocalChangeSource;
};

/** A response that reports nothing, so that its requester asks again from what it has. */
const noChanges: ChangeFeedResponse = { shards: [], notLed: [], leaders: [] };
const streamHeaders = { [streamHeader]: String(maxStreamCreditBytes) };

export class ChangeRequests {
  private readonly inbox: Inbox;
  /** The receiver of each open stream, by the last token of its reply subject. */
  private readonly streamReceivers = new Map<string, (message: BusMessage | undefined) => void>();
  private lastStreamId = 0;
  /** When each node last responded, and when a request to it last failed with no response since it was sent. */
  private readonly lastResponseMs = new Map<NodeId, number>();
  private readonly lastFailureMs = new Map<NodeId, number>();

  constructor(private readonly deps: ChangeRequestsDeps) {
    this.inbox = new Inbox(deps.bus, deps.clock);
    this.inbox.handleResults((token, message) => this.streamReceivers.get(token)?.(message));
  }

  /** Whether the node recently failed to respond. */
  isBackedOff(node: NodeId): boolean {
    const lastFailureMs = this.lastFailureMs.get(node);
    return lastFailureMs !== undefined && this.deps.clock.nowMs() - lastFailureMs < silentNodeBackoffMs;
  }

  /**
   * Returns undefined if the node does not respond. With `onPushed`, a request that waits is a stream: `onPushed`
   * gets all responses but the last, each of which continues the one before it.
   */
  async send(node: NodeId, query: ChangeFeedQuery, onPushed?: OnResponse): Promise<ChangeFeedResponse | undefined> {
    const { cluster, clock, nodeId, localSource } = this.deps;
    if (node === nodeId) return new Promise((resolve) => localSource.handleRequest(query, resolve, onPushed));
    const sentMs = clock.nowMs();
    // A node that was silent gets no long poll, so that its recovery shows at once.
    const waitMs = 'waitMs' in query && !this.lastFailureMs.has(node) ? query.waitMs : 0;
    try {
      const payload = encodeChangesRequest('waitMs' in query ? { ...query, waitMs } : query);
      const timeoutMs = waitMs + ('isFresh' in query && query.isFresh ? confirmedReadTimeoutMs : timeoutMarginMs);
      const subject = changesSubject(cluster, node);
      const response =
        onPushed === undefined || waitMs === 0
          ? decodeChangesResponse((await this.inbox.request(subject, payload, timeoutMs)).payload)
          : await this.requestStream(subject, payload, timeoutMs, onPushed);
      this.lastResponseMs.set(node, clock.nowMs());
      this.lastFailureMs.delete(node);
      return response;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if ((this.lastResponseMs.get(node) ?? Number.NEGATIVE_INFINITY) < sentMs)
        this.lastFailureMs.set(node, clock.nowMs());
      return undefined;
    }
  }

  /** Resolves with the last response, or with `noChanges` at a gap. Rejects if the stream is not ended in time. */
  private requestStream(
    subject: string,
    payload: Buffer,
    timeoutMs: number,
    onPushed: OnResponse,
  ): Promise<ChangeFeedResponse> {
    const { bus, clock } = this.deps;
    const token = `s${++this.lastStreamId}`;
    return new Promise((resolve, reject) => {
      const receiver = new StreamReceiver();
      const receive = (message: BusMessage | undefined): void => {
        // A JetStream stream that captures the request acknowledges it.
        if (message !== undefined && ackedStreamName(message.payload) !== undefined) return;
        const streamMark = parseStreamPosition(message?.headers);
        const response = message === undefined || message.noResponders ? undefined : tryDecode(message.payload);
        const isInSequence = receiver.accept(streamMark);
        if (response !== undefined && isInSequence && streamMark?.hasMore === true) {
          onPushed(response);
          return;
        }
        timer.cancel();
        this.streamReceivers.delete(token);
        if (response === undefined) reject(new RingraftError('TIMEOUT', `no response on ${subject}`));
        else resolve(isInSequence ? response : noChanges);
      };
      bus.publish('client', subject, payload, { replyTo: this.inbox.subjectOf(token), headers: streamHeaders });
      const timer = clock.after(timeoutMs, () => receive(undefined));
      this.streamReceivers.set(token, receive);
    });
  }

  /** Fetches the cluster map from a manager that has confirmed its leadership; undefined if none responds. */
  async fetchConfirmedMap(): Promise<ClusterMap | undefined> {
    const payload = Buffer.from(JSON.stringify({ op: 'map' } satisfies ManagerRequest));
    try {
      const response = await this.inbox.request(managerSubject(this.deps.cluster), payload, confirmedReadTimeoutMs);
      const { map } = JSON.parse(response.payload.toString()) as { readonly map?: ClusterMap };
      return map && withNormalizedBuckets(map);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return undefined;
    }
  }

  close(): void {
    this.inbox.close();
    for (const receive of [...this.streamReceivers.values()]) receive(undefined);
  }
}

function tryDecode(payload: Buffer): ChangeFeedResponse | undefined {
  try {
    return decodeChangesResponse(payload);
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}
