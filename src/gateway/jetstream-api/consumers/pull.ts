/**
 * A pull consumer: it delivers to the reply subjects of waiting requests, in turn, and reads a page only for a request.
 * The status messages are those of nats-server (its server/consumer.go), by which clients count what is outstanding.
 *
 * Invariants:
 * 1. A request ends with its last message, with a status that says what is left of it, or with its subscriber.
 * 2. A request that does not wait ends early only if a read that began after its arrival found nothing more, or failed.
 * 3. A short request does not expire empty while entries are pending and being read. The PHP client would take that for the
 *    end of the bucket, because JetStream has its messages at hand.
 * 4. An ordered consumer whose client drops a message for its falling revision ends with an error at that client.
 */
import { isRingraftError, type Timer } from '../../../base/index.js';
import { formatHeaders, type MessageStatus } from '../../../protocol/transport/index.js';
import type { ConsumerSource } from './base-source.js';
import {
  Consumer,
  type ConsumerDeps,
  type ConsumerEndReason,
  type ConsumerMessage,
  clientGraceMs,
  consumerDeleted,
  statusMessage,
} from './consumer.js';
import { type PullRequest, parsePullRequest } from './pull-request.js';
import type { PullSettings } from './settings.js';

export type PullConsumerDeps = ConsumerDeps & {
  /** How many more requests may wait at all consumers of the node. */
  readonly waitingSlots: { free: number };
};

/** Mutable, because every delivered message changes it. */
type WaitingPull = Pick<PullRequest, 'heartbeatMs' | 'isNoWait'> & {
  readonly replyTo: string;
  readonly arrivedMs: number;
  readonly expiresAtMs: number;
  readonly stopListening: () => void;
  messagesLeft: number;
  /** 0: no limit. */
  bytesLeft: number;
  hasReceivedMessages: boolean;
  /** The leaf connection may learn of the subscriber after the request has arrived. */
  hasSubscriber: boolean;
  lastSentMs: number;
  timer: Timer | undefined;
};

/** A timer cannot wait arbitrarily long. */
const maxTimerMs = 3_600_000;
/** How often an overdue request checks whether it still waits for pending entries. */
const overdueCheckMs = 20;

/** The JavaScript clients end a read with an error only for status 400. */
const fallingRevisionRefusal = statusMessage(
  400,
  'Bad Request - this ordered consumer requires rising sequences, but the bucket is sharded or was restored; use a KV watch, consumers.getPushConsumer or a named consumer, or after a restore open it again',
);

/**
 * Some clients subscribe once with a wildcard, and give each request its own last token. From 2.10 on, nats-server has one
 * subscription for all responses to other accounts.
 */
function matchingSubjectsOf(replyTo: string): readonly string[] {
  const importPrefix = /^_R_\.[^.]+\./.exec(replyTo)?.[0];
  return [replyTo, importPrefix === undefined ? replyTo.replace(/[^.]+$/, '*') : `${importPrefix}>`];
}

/** The size by which clients count `max_bytes`. The reply subject includes the key's subject after an `@`. */
const sizeOf = ({ payload, options: { replyTo = '', headers } }: ConsumerMessage): number =>
  Buffer.byteLength(replyTo + formatHeaders(headers, undefined)) - 1 + payload.length;

const statusWithPending = (
  code: number,
  description: string,
  { messagesLeft, bytesLeft }: WaitingPull,
): ConsumerMessage =>
  statusMessage(code, description, {
    'Nats-Pending-Messages': String(messagesLeft),
    'Nats-Pending-Bytes': String(bytesLeft),
  });

const timeoutStatusOf = (request: WaitingPull): ConsumerMessage => statusWithPending(408, 'Request Timeout', request);

export class PullConsumer extends Consumer {
  /** The request whose turn it is comes first. */
  private readonly waitingRequests = new Set<WaitingPull>();
  /** When the last request ended, or the consumer was created. */
  private lastActiveMs: number;
  private inactivityTimer: Timer | undefined;
  /** The reply subject that got the last message. */
  private lastReader: { readonly replyTo: string; readonly stopListening: () => void } | undefined;
  private stopListening = (): void => {};
  /** Where the client of an ordered consumer listens once it has dropped a message with a falling revision. */
  private successorInbox: string | undefined;
  private isCheckingCaughtUp = false;
  private isCaughtUpCheckDue = false;

  constructor(
    protected override readonly deps: PullConsumerDeps,
    bucket: string,
    private readonly pullSettings: PullSettings,
    source: ConsumerSource,
  ) {
    super(deps, bucket, pullSettings, source);
    this.lastActiveMs = deps.clock.nowMs();
  }

  get isIdle(): boolean {
    return this.waitingRequests.size === 0 && this.deps.clock.nowMs() - this.lastActiveMs >= clientGraceMs;
  }

  /** A client that takes nothing has no waiting request, and so leaves the consumer idle. */
  protected get isStalled(): boolean {
    return false;
  }

  protected get kindSpecificInfo(): object {
    return { num_waiting: this.waitingRequests.size };
  }

  start(): void {
    const { leaf, interest } = this.deps;
    // Messages may be lost with the connection, and another node may still have its own.
    const endIfDisconnected = (): void => {
      if (leaf.problem !== undefined) this.end('lost');
    };
    this.stopListening = interest.listen([], endIfDisconnected);
    this.scheduleInactivityExpiry(this.pullSettings.inactiveMs);
    endIfDisconnected();
    void this.run();
  }

  private scheduleInactivityExpiry(afterMs: number): void {
    const { clock } = this.deps;
    this.inactivityTimer = clock.after(Math.min(afterMs, maxTimerMs), () => {
      const remainingMs =
        this.pullSettings.inactiveMs - (this.waitingRequests.size > 0 ? 0 : clock.nowMs() - this.lastActiveMs);
      if (remainingMs > 0)
        this.scheduleInactivityExpiry(Math.max(remainingMs, this.waitingRequests.size > 0 ? clientGraceMs : 1));
      else this.end('deleted');
    });
  }

  /** `replyTo` is a subject that a response may go to. Returns the status of a refusal. */
  acceptPullRequest(replyTo: string, body: string): MessageStatus | undefined {
    const { clock, interest, waitingSlots } = this.deps;
    const pullRequest = parsePullRequest(replyTo, body, this.pullSettings);
    if ('code' in pullRequest) return pullRequest;
    if (this.waitingRequests.size >= this.pullSettings.maxWaiting || waitingSlots.free === 0)
      return { code: 409, description: 'Exceeded MaxWaiting' };
    const { batch, maxBytes, expiresMs, heartbeatMs, isNoWait } = pullRequest;
    const arrivedMs = clock.nowMs();
    const request: WaitingPull = {
      replyTo,
      heartbeatMs,
      isNoWait,
      arrivedMs,
      expiresAtMs: arrivedMs + expiresMs,
      lastSentMs: arrivedMs,
      messagesLeft: batch,
      bytesLeft: maxBytes,
      hasReceivedMessages: false,
      hasSubscriber: false,
      timer: undefined,
      stopListening: interest.listen(matchingSubjectsOf(replyTo), () => this.onInterest(request)),
    };
    waitingSlots.free--;
    this.waitingRequests.add(request);
    this.onInterest(request);
    this.scheduleTick(request);
    if (isNoWait) void this.endNoWaitPullsIfCaughtUp();
    return undefined;
  }

  private hasSubscriberAt(replyTo: string): boolean {
    return matchingSubjectsOf(replyTo).some((subject) => this.deps.leaf.hasSubscriber(subject));
  }

  private onInterest(request: WaitingPull): void {
    const hasSubscriber = this.hasSubscriberAt(request.replyTo);
    if (hasSubscriber === request.hasSubscriber) return;
    request.hasSubscriber = hasSubscriber;
    if (hasSubscriber) this.wake();
    else this.closeRequest(request, undefined);
  }

  /** Expires the request, or sends its heartbeats. */
  private scheduleTick(request: WaitingPull, minDelayMs = 1): void {
    const { clock } = this.deps;
    const graceEndsAtMs = request.arrivedMs + clientGraceMs;
    const expiresAtMs = (): number => Math.min(request.expiresAtMs, request.hasSubscriber ? Infinity : graceEndsAtMs);
    const awaitsPendingEntry = (): boolean =>
      !request.hasReceivedMessages &&
      this.pending > 0 &&
      this.acks?.blockedSinceMs === undefined &&
      clock.nowMs() < graceEndsAtMs;
    const nextHeartbeatMs = (): number => request.lastSentMs + request.heartbeatMs;
    const afterMs = Math.max(minDelayMs, Math.min(expiresAtMs(), nextHeartbeatMs()) - clock.nowMs());
    request.timer = clock.after(Math.min(afterMs, maxTimerMs), () => {
      if (clock.nowMs() >= expiresAtMs()) {
        if (awaitsPendingEntry()) this.scheduleTick(request, overdueCheckMs);
        else this.closeRequest(request, timeoutStatusOf(request));
        return;
      }
      if (clock.nowMs() >= nextHeartbeatMs()) this.sendStatus(request, this.heartbeatMessage());
      this.scheduleTick(request);
    });
  }

  /** The leaf connection keeps a status behind the messages. Without it, there are none that it could overtake. */
  private sendStatus(request: WaitingPull, { payload, options }: ConsumerMessage): void {
    const { leaf, bus, clock } = this.deps;
    request.lastSentMs = clock.nowMs();
    if (this.hasSubscriberAt(request.replyTo)) leaf.publish(request.replyTo, payload, options);
    else bus.publish('client', request.replyTo, payload, options);
  }

  private closeRequest(request: WaitingPull, status: ConsumerMessage | undefined): void {
    if (!this.waitingRequests.delete(request)) return;
    this.deps.waitingSlots.free++;
    this.lastActiveMs = this.deps.clock.nowMs();
    request.timer?.cancel();
    request.stopListening();
    if (status !== undefined) this.sendStatus(request, status);
  }

  private get nextRequest(): WaitingPull | undefined {
    for (const request of this.waitingRequests) if (request.hasSubscriber) return request;
    return undefined;
  }

  private async run(): Promise<void> {
    while (!this.hasEnded) {
      const request = this.nextRequest;
      if (request === undefined) await this.waitUntil(() => this.nextRequest !== undefined);
      else if (this.needsPage) {
        void this.endNoWaitPullsIfCaughtUp();
        await this.fetchPage();
      } else if (this.isWindowFull) await this.flushWindow();
      else this.deliverNextTo(request);
    }
  }

  private deliverNextTo(request: WaitingPull): void {
    const message = this.nextMessage();
    const bytes = request.bytesLeft === 0 ? 0 : sizeOf(message);
    if (bytes > request.bytesLeft) {
      this.closeRequest(request, statusWithPending(409, 'Message Size Exceeds MaxBytes', request));
      return;
    }
    if (this.isNextRevisionFalling && !this.admitFallingRevision(request)) return;
    if (!this.deliver(request.replyTo, message)) return;
    if (this.acks === undefined) this.endOnReaderReconnect(request.replyTo);
    request.messagesLeft--;
    request.bytesLeft -= bytes;
    request.hasReceivedMessages = true;
    request.lastSentMs = this.deps.clock.nowMs();
    if (bytes > 0 && request.bytesLeft === 0) this.closeRequest(request, undefined);
    else if (request.messagesLeft <= 0)
      this.closeRequest(
        request,
        request.bytesLeft > 0 ? statusWithPending(409, 'Batch Completed', request) : undefined,
      );
    else if (this.waitingRequests.size > 1 && this.waitingRequests.delete(request)) this.waitingRequests.add(request);
  }

  /**
   * From 3.5 on, `@nats-io/jetstream` drops such a message, deletes its ordered consumer, and creates the next one, for ever. Earlier
   * versions send the same requests and accept the message, so only that deletion tells them apart. The client then listens on the
   * inbox with the next serial number. An import from another account hides the inbox, so there every version is refused.
   */
  private admitFallingRevision(request: WaitingPull): boolean {
    const { orderedSerial } = this.pullSettings;
    const { replyTo } = request;
    if (orderedSerial === undefined) return true;
    if (replyTo.startsWith('_R_.')) {
      this.closeRequest(request, fallingRevisionRefusal);
      return false;
    }
    if (replyTo.endsWith(`.${orderedSerial}`)) this.successorInbox = replyTo.replace(/\d+$/, String(orderedSerial + 1));
    return true;
  }

  /**
   * A client notices lost messages only by the next one, which may never come. So the consumer ends if the last
   * reader's subscription returns, as it does after a reconnect. With acknowledgements, lost messages are repeated instead.
   */
  private endOnReaderReconnect(replyTo: string): void {
    if (this.lastReader?.replyTo === replyTo) return;
    let wasUnsubscribed = false;
    this.lastReader?.stopListening();
    const stopListening = this.deps.interest.listen(matchingSubjectsOf(replyTo), () => {
      const isSubscribed = this.hasSubscriberAt(replyTo);
      if (wasUnsubscribed && isSubscribed) this.end('lost');
      wasUnsubscribed = !isSubscribed;
    });
    this.lastReader = { replyTo, stopListening };
  }

  /** Ends the requests with `no_wait` if there is nothing more. One with an expiry waits for its first message. */
  private async endNoWaitPullsIfCaughtUp(): Promise<void> {
    this.isCaughtUpCheckDue = true;
    if (this.isCheckingCaughtUp) return;
    this.isCheckingCaughtUp = true;
    while (this.isCaughtUpCheckDue && this.pending === 0) {
      this.isCaughtUpCheckDue = false;
      const dueRequests = [...this.waitingRequests].filter(
        (request) => request.isNoWait && (request.hasReceivedMessages || request.expiresAtMs === Infinity),
      );
      if (dueRequests.length === 0) break;
      const hasMore = await this.source.hasMore().catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
      });
      if (hasMore === true || this.pending > 0) continue;
      for (const request of dueRequests) {
        const isEmpty = hasMore === false && !request.hasReceivedMessages;
        this.closeRequest(request, isEmpty ? statusMessage(404, 'No Messages') : timeoutStatusOf(request));
      }
    }
    this.isCheckingCaughtUp = false;
  }

  protected sendRefusal(description: string): void {
    for (const request of [...this.waitingRequests])
      this.closeRequest(request, statusWithPending(409, description, request));
  }

  /** Clients answer this status with a new consumer if theirs is ordered, whatever the reason. */
  protected onEnded(endReason: ConsumerEndReason): void {
    const { payload, options } = fallingRevisionRefusal;
    if (endReason === 'deleted' && this.successorInbox !== undefined)
      this.deps.bus.publish('client', this.successorInbox, payload, options);
    for (const request of [...this.waitingRequests]) this.closeRequest(request, consumerDeleted);
    this.inactivityTimer?.cancel();
    this.stopListening();
    this.lastReader?.stopListening();
  }
}
