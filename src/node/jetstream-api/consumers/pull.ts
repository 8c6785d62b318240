/**
 * A pull consumer: it delivers to the reply subjects of waiting requests, in turn, and reads a page only for a request.
 * The status messages are those of nats-server (its server/consumer.go), by which clients count what is outstanding.
 *
 * Invariants:
 * 1. A request ends with its last message, with a status that says what is left of it, or with its subscriber.
 * 2. A request that does not wait ends early only if a read that began after its arrival found nothing more, or failed.
 */
import { isRingraftError, type Timer } from '../../../base/index.js';
import { formatHeaders, type MessageStatus } from '../../../protocol/transport/index.js';
import type { Source } from './base-source.js';
import { Consumer, type ConsumerParts, consumerDeleted, graceMs, type Message, statusMessage } from './consumer.js';
import { type PullRequest, pullRequestOf } from './pull-request.js';
import type { PullSettings } from './settings.js';

export type PullParts = ConsumerParts & {
  /** How many more requests may wait at all consumers of the node. */
  readonly waitingSlots: { free: number };
};

/** Mutable, because every delivered message changes it. */
type Waiting = Pick<PullRequest, 'heartbeatMs' | 'isNoWait'> & {
  readonly replyTo: string;
  readonly arrivedMs: number;
  readonly endsMs: number;
  readonly stopListening: () => void;
  messagesLeft: number;
  /** 0: no limit. */
  bytesLeft: number;
  hasMessages: boolean;
  /** The leaf connection may learn of the subscriber after the request has arrived. */
  hasSubscriber: boolean;
  lastSentMs: number;
  timer: Timer | undefined;
};

/** A timer cannot wait arbitrarily long. */
const maxTimerMs = 3_600_000;

/**
 * Some clients subscribe once with a wildcard, and give each request its own last token. From 2.10 on, nats-server has one
 * subscription for all responses to other accounts.
 */
function subscriptionsOf(replyTo: string): readonly string[] {
  const ofImports = /^_R_\.[^.]+\./.exec(replyTo)?.[0];
  return [replyTo, ofImports === undefined ? replyTo.replace(/[^.]+$/, '*') : `${ofImports}>`];
}

/** The size by which clients count `max_bytes`. The reply subject includes the key's subject after an `@`. */
const sizeOf = ({ payload, options: { replyTo = '', headers } }: Message): number =>
  Buffer.byteLength(replyTo + formatHeaders(headers, undefined)) - 1 + payload.length;

const statusWithRest = (code: number, description: string, { messagesLeft, bytesLeft }: Waiting): Message =>
  statusMessage(code, description, {
    'Nats-Pending-Messages': String(messagesLeft),
    'Nats-Pending-Bytes': String(bytesLeft),
  });

const timeoutOf = (request: Waiting): Message => statusWithRest(408, 'Request Timeout', request);

export class PullConsumer extends Consumer {
  /** The request whose turn it is comes first. */
  private readonly waiting = new Set<Waiting>();
  /** When the last request ended, or the consumer was created. */
  private activeMs: number;
  private inactivity: Timer | undefined;
  /** The reply subject that got the last message. */
  private lastReader: { readonly replyTo: string; readonly stopListening: () => void } | undefined;
  private stopListening = (): void => {};
  private isChecking = false;
  private isCheckDue = false;

  constructor(
    protected override readonly parts: PullParts,
    bucket: string,
    private readonly pull: PullSettings,
    source: Source,
  ) {
    super(parts, bucket, pull, source);
    this.activeMs = parts.clock.nowMs();
  }

  get isIdle(): boolean {
    return this.waiting.size === 0 && this.parts.clock.nowMs() - this.activeMs >= graceMs;
  }

  /** A client that takes nothing has no waiting request, and so leaves the consumer idle. */
  protected get isStalled(): boolean {
    return false;
  }

  protected get ownInfo(): object {
    return { num_waiting: this.waiting.size };
  }

  start(): void {
    const { leaf, interest } = this.parts;
    // Messages may be lost with the connection, and another node may still have its own.
    const endIfDisconnected = (): void => {
      if (leaf.problem !== undefined) this.end('lost');
    };
    this.stopListening = interest.listen([], endIfDisconnected);
    this.expireLater(this.pull.inactiveMs);
    endIfDisconnected();
    void this.run();
  }

  private expireLater(afterMs: number): void {
    const { clock } = this.parts;
    this.inactivity = clock.after(Math.min(afterMs, maxTimerMs), () => {
      const leftMs = this.pull.inactiveMs - (this.waiting.size > 0 ? 0 : clock.nowMs() - this.activeMs);
      if (leftMs > 0) this.expireLater(Math.max(leftMs, this.waiting.size > 0 ? graceMs : 1));
      else this.end('deleted');
    });
  }

  /** `replyTo` is a subject that a response may go to. Returns the status of a refusal. */
  accept(replyTo: string, body: string): MessageStatus | undefined {
    const { clock, interest, waitingSlots } = this.parts;
    const asked = pullRequestOf(replyTo, body, this.pull);
    if ('code' in asked) return asked;
    if (this.waiting.size >= this.pull.maxWaiting || waitingSlots.free === 0)
      return { code: 409, description: 'Exceeded MaxWaiting' };
    const { batch, maxBytes, expiresMs, heartbeatMs, isNoWait } = asked;
    const arrivedMs = clock.nowMs();
    const request: Waiting = {
      replyTo,
      heartbeatMs,
      isNoWait,
      arrivedMs,
      endsMs: arrivedMs + expiresMs,
      lastSentMs: arrivedMs,
      messagesLeft: batch,
      bytesLeft: maxBytes,
      hasMessages: false,
      hasSubscriber: false,
      timer: undefined,
      stopListening: interest.listen(subscriptionsOf(replyTo), () => this.onInterest(request)),
    };
    waitingSlots.free--;
    this.waiting.add(request);
    this.onInterest(request);
    this.tickLater(request);
    if (isNoWait) void this.endIfCaughtUp();
    return undefined;
  }

  private reaches(replyTo: string): boolean {
    return subscriptionsOf(replyTo).some((subject) => this.parts.leaf.reaches(subject));
  }

  private onInterest(request: Waiting): void {
    const hasSubscriber = this.reaches(request.replyTo);
    if (hasSubscriber === request.hasSubscriber) return;
    request.hasSubscriber = hasSubscriber;
    if (hasSubscriber) this.wake();
    else this.close(request, undefined);
  }

  /** Expires the request, or sends its heartbeats. */
  private tickLater(request: Waiting): void {
    const { clock } = this.parts;
    const endsMs = (): number =>
      Math.min(request.endsMs, request.hasSubscriber ? Infinity : request.arrivedMs + graceMs);
    const beatMs = (): number => request.lastSentMs + request.heartbeatMs;
    const afterMs = Math.max(1, Math.min(endsMs(), beatMs()) - clock.nowMs());
    request.timer = clock.after(Math.min(afterMs, maxTimerMs), () => {
      if (clock.nowMs() >= endsMs()) {
        this.close(request, timeoutOf(request));
        return;
      }
      if (clock.nowMs() >= beatMs()) this.sendStatus(request, this.heartbeat());
      this.tickLater(request);
    });
  }

  /** The leaf connection keeps a status behind the messages. Without it, there are none that it could overtake. */
  private sendStatus(request: Waiting, { payload, options }: Message): void {
    const { leaf, bus, clock } = this.parts;
    request.lastSentMs = clock.nowMs();
    if (this.reaches(request.replyTo)) leaf.publish(request.replyTo, payload, options);
    else bus.publish('client', request.replyTo, payload, options);
  }

  private close(request: Waiting, status: Message | undefined): void {
    if (!this.waiting.delete(request)) return;
    this.parts.waitingSlots.free++;
    this.activeMs = this.parts.clock.nowMs();
    request.timer?.cancel();
    request.stopListening();
    if (status !== undefined) this.sendStatus(request, status);
  }

  private get nextRequest(): Waiting | undefined {
    for (const request of this.waiting) if (request.hasSubscriber) return request;
    return undefined;
  }

  private async run(): Promise<void> {
    while (!this.hasEnded) {
      const request = this.nextRequest;
      if (request === undefined) await this.until(() => this.nextRequest !== undefined);
      else if (this.needsPage) {
        void this.endIfCaughtUp();
        await this.fetchPage();
      } else if (this.isWindowFull) await this.flushWindow();
      else this.serve(request);
    }
  }

  private serve(request: Waiting): void {
    const message = this.nextMessage();
    const bytes = request.bytesLeft === 0 ? 0 : sizeOf(message);
    if (bytes > request.bytesLeft) {
      this.close(request, statusWithRest(409, 'Message Size Exceeds MaxBytes', request));
      return;
    }
    if (!this.deliver(request.replyTo, message)) return;
    this.watchReader(request.replyTo);
    request.messagesLeft--;
    request.bytesLeft -= bytes;
    request.hasMessages = true;
    request.lastSentMs = this.parts.clock.nowMs();
    if (bytes > 0 && request.bytesLeft === 0) this.close(request, undefined);
    else if (request.messagesLeft <= 0)
      this.close(request, request.bytesLeft > 0 ? statusWithRest(409, 'Batch Completed', request) : undefined);
    else if (this.waiting.size > 1 && this.waiting.delete(request)) this.waiting.add(request);
  }

  /**
   * A client notices lost messages only by the next one, which may never come. So the consumer ends if the last
   * reader's subscription returns, as it does after a reconnect.
   */
  private watchReader(replyTo: string): void {
    if (this.lastReader?.replyTo === replyTo) return;
    let wasAway = false;
    this.lastReader?.stopListening();
    const stopListening = this.parts.interest.listen(subscriptionsOf(replyTo), () => {
      const isThere = this.reaches(replyTo);
      if (wasAway && isThere) this.end('lost');
      wasAway = !isThere;
    });
    this.lastReader = { replyTo, stopListening };
  }

  /** Ends the requests with `no_wait` if there is nothing more. One with an expiry waits for its first message. */
  private async endIfCaughtUp(): Promise<void> {
    this.isCheckDue = true;
    if (this.isChecking) return;
    this.isChecking = true;
    while (this.isCheckDue && this.pending === 0) {
      this.isCheckDue = false;
      const due = [...this.waiting].filter((each) => each.isNoWait && (each.hasMessages || each.endsMs === Infinity));
      if (due.length === 0) break;
      const hasMore = await this.source.hasMore().catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
      });
      if (hasMore === true || this.pending > 0) continue;
      for (const request of due) {
        const isEmpty = hasMore === false && !request.hasMessages;
        this.close(request, isEmpty ? statusMessage(404, 'No Messages') : timeoutOf(request));
      }
    }
    this.isChecking = false;
  }

  protected sendRefusal(description: string): void {
    for (const request of [...this.waiting]) this.close(request, statusWithRest(409, description, request));
  }

  /** Clients answer this status with a new consumer if theirs is ordered, whatever the reason. */
  protected finish(): void {
    for (const request of [...this.waiting]) this.close(request, consumerDeleted);
    this.inactivity?.cancel();
    this.stopListening();
    this.lastReader?.stopListening();
  }
}
