/**
 * Paces large responses to prevent head-of-line blocking. A connection sends in order, so one client that reads a lot
 * would delay the small responses of all other clients. The bytes of large responses in flight are therefore limited,
 * in total and per client. The rest wait, and clients are served round-robin.
 *
 * Invariants:
 * 1. A response is either sent or refused, once.
 * 2. It is in flight until a round trip begun after it shows that the server has it.
 * 3. While other clients get small responses, a client with a backlog pauses for four times as long as its last
 *    response took. During the pause the bytes still count against its own limit, but not against the total.
 * 4. A client with nothing in flight may be sent its next response, however large, unless other clients fill the
 *    connection.
 */
import type { Clock } from '../../base/index.js';
import type { Bus } from './bus.js';
import type { ReplyTo } from './local-channel.js';

/** A smaller response causes no noticeable delay, and is sent immediately. */
export const minLargeResponseBytes = 64 * 1024;

export type LargeResponseLimits = {
  /** No further response is sent while this many bytes are in flight, in total or for one client. */
  readonly inFlightBytes: number;
  readonly inFlightBytesPerClient: number;
  /** The memory limit for waiting responses. A response that would exceed it is refused. */
  readonly bufferedBytes: number;
  /** The longest pause after each response for a client with a backlog. */
  readonly maxPauseMs: number;
};

const defaultLimits: LargeResponseLimits = {
  inFlightBytes: 2 * 1024 * 1024,
  inFlightBytesPerClient: 256 * 1024,
  bufferedBytes: 64 * 1024 * 1024,
  maxPauseMs: 200,
};

/** The default limits, with a different memory limit for waiting responses. */
export const limitsWithBuffer = (bufferedBytes = defaultLimits.bufferedBytes): LargeResponseLimits => ({
  ...defaultLimits,
  bufferedBytes,
});

/** The pause as a multiple of the time that a response took. */
const pauseFactor = 4;
/** A client that got a small response within this time is likely to send more requests. */
const smallResponseWindowMs = 2000;

/**
 * Passed to a response that has reached the front of the queue. If the response is not ready yet, the sender calls
 * `defer`: it then counts as in flight, and the sender calls the returned function once it is sent.
 */
export type ResponseTurn = { defer(): () => void };

export type LargeResponse = {
  readonly bytes: number;
  /** The memory that the response occupies while it waits. */
  readonly bufferedBytes: number;
  send(turn: ResponseTurn): void;
  /** Absent if the response must not be refused, because it reports the outcome of writes. */
  refuse?(): void;
};

type QueuedResponse = { readonly response: LargeResponse; readonly enqueuedAtMs: number };
type Recipient = { readonly clientKey: ReplyTo; inFlightBytes: number; readonly queue: QueuedResponse[] };

const sweepIntervalMs = 50;

/** Identifies the client by its inbox: the reply subject without its last token, which differs for each request. */
const clientKeyOf = (replyTo: ReplyTo): ReplyTo =>
  typeof replyTo === 'string' ? replyTo.slice(0, Math.max(0, replyTo.lastIndexOf('.'))) || replyTo : replyTo;

export class LargeResponsePacer {
  /** The clients with responses in flight or waiting, in round-robin order. */
  private readonly recipients = new Map<ReplyTo, Recipient>();
  private inFlightBytes = 0;
  private bufferedBytes = 0;
  private waitingCount = 0;
  private isSweepScheduled = false;
  private lastSmallResponseMs = Number.NEGATIVE_INFINITY;
  readonly counters = { waited: 0, refused: 0 };

  constructor(
    private readonly bus: Pick<Bus, 'flush' | 'isConnected'>,
    private readonly clock: Clock,
    /**
     * A response that has waited this long is refused, because its client is about to retry. If absent, responses wait
     * indefinitely.
     */
    private readonly maxWaitMs?: number,
    private readonly limits = defaultLimits,
  ) {}

  /** Sends the response now or later, or refuses it. */
  add(replyTo: ReplyTo, response: LargeResponse): void {
    const clientKey = clientKeyOf(replyTo);
    let recipient = this.recipients.get(clientKey);
    if (recipient === undefined) {
      recipient = { clientKey, inFlightBytes: 0, queue: [] };
      this.recipients.set(clientKey, recipient);
    }
    if (recipient.queue.length === 0 && this.hasCapacityFor(recipient)) {
      this.send(recipient, response);
    } else if (
      response.refuse !== undefined &&
      this.bufferedBytes + response.bufferedBytes > this.limits.bufferedBytes
    ) {
      this.refuse(response);
      this.removeIfIdle(recipient);
    } else {
      this.counters.waited++;
      this.enqueue(recipient, { response, enqueuedAtMs: this.clock.nowMs() });
      if (this.maxWaitMs !== undefined) this.scheduleExpirySweep(this.maxWaitMs);
    }
  }

  /** Records a small response, which shows that there are clients whom large responses would delay. */
  recordSmallResponse(): void {
    this.lastSmallResponseMs = this.clock.nowMs();
  }

  /** Sends all waiting responses immediately. Called at shutdown. */
  sendAll(): void {
    for (const recipient of [...this.recipients.values()])
      for (const { response } of this.dequeue(recipient, recipient.queue.length)) this.send(recipient, response);
  }

  private hasCapacityFor(recipient: Recipient): boolean {
    const { inFlightBytes, inFlightBytesPerClient } = this.limits;
    return this.inFlightBytes < inFlightBytes && recipient.inFlightBytes < inFlightBytesPerClient;
  }

  private enqueue(recipient: Recipient, queued: QueuedResponse): void {
    this.waitingCount++;
    this.bufferedBytes += queued.response.bufferedBytes;
    recipient.queue.push(queued);
  }

  private dequeue(recipient: Recipient, count: number): readonly QueuedResponse[] {
    const dequeued = recipient.queue.splice(0, count);
    this.waitingCount -= dequeued.length;
    for (const { response } of dequeued) this.bufferedBytes -= response.bufferedBytes;
    return dequeued;
  }

  private send(recipient: Recipient, response: LargeResponse): void {
    const { bytes } = response;
    this.inFlightBytes += bytes;
    recipient.inFlightBytes += bytes;
    let isDeferred = false;
    const onSent = (): void => this.releaseAfterArrival(recipient, bytes);
    const defer = (): (() => void) => {
      isDeferred = true;
      return onSent;
    };
    response.send({ defer });
    if (!isDeferred) onSent();
  }

  private releaseAfterArrival(recipient: Recipient, bytes: number): void {
    const sentMs = this.clock.nowMs();
    const release = (): void => {
      recipient.inFlightBytes -= bytes;
      this.removeIfIdle(recipient);
      this.sendWaiting();
    };
    const onArrived = (): void => {
      this.inFlightBytes -= bytes;
      const nowMs = this.clock.nowMs();
      const pauseMs = Math.min(this.limits.maxPauseMs, pauseFactor * Math.max(1, nowMs - sentMs));
      const couldDelayOthers = recipient.queue.length > 0 && nowMs - this.lastSmallResponseMs <= smallResponseWindowMs;
      if (couldDelayOthers && pauseMs > 0) {
        this.clock.after(pauseMs, release);
        this.sendWaiting();
      } else release();
    };
    // A response that was lost with the connection is no longer in flight either.
    if (this.bus.isConnected('client')) this.bus.flush('client').then(onArrived, onArrived);
    else this.clock.defer(onArrived);
  }

  private sendWaiting(): void {
    for (let hasSentAny = true; hasSentAny;) {
      hasSentAny = false;
      for (const recipient of [...this.recipients.values()]) {
        if (recipient.queue.length === 0 || !this.hasCapacityFor(recipient)) continue;
        this.recipients.delete(recipient.clientKey);
        this.recipients.set(recipient.clientKey, recipient);
        for (const { response } of this.dequeue(recipient, 1)) this.send(recipient, response);
        hasSentAny = true;
      }
    }
  }

  private refuse(response: LargeResponse): void {
    this.counters.refused++;
    response.refuse?.();
  }

  private removeIfIdle(recipient: Recipient): void {
    if (recipient.queue.length === 0 && recipient.inFlightBytes === 0) this.recipients.delete(recipient.clientKey);
  }

  private scheduleExpirySweep(waitMs: number): void {
    if (this.isSweepScheduled) return;
    this.isSweepScheduled = true;
    this.clock.after(sweepIntervalMs, () => {
      this.isSweepScheduled = false;
      const cutoffMs = this.clock.nowMs() - waitMs;
      for (const recipient of [...this.recipients.values()]) {
        const isExpired = ({ response, enqueuedAtMs }: QueuedResponse): boolean =>
          response.refuse !== undefined && enqueuedAtMs <= cutoffMs;
        const queuedResponses = this.dequeue(recipient, recipient.queue.length);
        for (const queued of queuedResponses) if (!isExpired(queued)) this.enqueue(recipient, queued);
        for (const queued of queuedResponses) if (isExpired(queued)) this.refuse(queued.response);
        this.removeIfIdle(recipient);
      }
      if (this.waitingCount > 0) this.scheduleExpirySweep(waitMs);
    });
  }
}
