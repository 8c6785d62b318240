/**
 * A push consumer: it delivers to one subject, with heartbeats and flow control.
 *
 * Invariant: at most two windows of messages are unconfirmed by a client with flow control.
 */
import type { Timer } from '../../../base/index.js';
import type { Source } from './base-source.js';
import {
  Consumer,
  type ConsumerParts,
  consumerDeleted,
  type Ending,
  flowControlRequest,
  graceMs,
  type Message,
  statusMessage,
} from './consumer.js';
import type { PushSettings } from './settings.js';
import { mayProbe, SubscriberProbe } from './subscriber-probe.js';

/** A larger message is not kept for `askForRestart`. */
const maxKeptBytes = 4096;
/** A flow control request or its answer may be lost. */
const askAgainMs = 1000;

export class PushConsumer extends Consumer {
  private readonly hasListing: boolean;
  private lastMessage: Message | undefined;
  private lastSentMs: number;
  /** The reply subject of the flow control request that the client has not answered. */
  private unconfirmed: string | undefined;
  /** When the consumer began to wait for that answer. Undefined while it does not wait. */
  private stalledMs: number | undefined;
  private hasSubscriber = false;
  /** Runs until the server announces a subscriber. */
  private probe: SubscriberProbe | undefined;
  private timer: Timer | undefined;
  private stopListening = (): void => {};

  /** `flowRoot` is the prefix of the client's answers to flow control, with its trailing dot. */
  constructor(
    parts: ConsumerParts,
    bucket: string,
    private readonly push: PushSettings,
    source: Source,
    private readonly flowRoot: string,
  ) {
    super(parts, bucket, push, source);
    this.hasListing = source.pending > 0;
    this.lastSentMs = parts.clock.nowMs();
  }

  get isIdle(): boolean {
    if (this.probe?.isOverdue) return true;
    return !this.hasSubscriber && (this.sequence > 0 || this.parts.clock.nowMs() - this.lastSentMs >= graceMs);
  }

  protected get isStalled(): boolean {
    const sinceMs = this.stalledMs ?? this.acks?.blockedMs;
    return sinceMs !== undefined && this.parts.clock.nowMs() - sinceMs >= graceMs;
  }

  protected get ownInfo(): object {
    return { num_waiting: 0, ...(this.hasSubscriber && { push_bound: true }) };
  }

  start(): void {
    this.stopListening = this.parts.interest.listen([this.push.deliverSubject], () => this.onInterest());
    if (mayProbe(this.push)) {
      this.probe = new SubscriberProbe(this.parts, this.push.deliverSubject, this.replyRoot, {
        onFound: () => this.onInterest(),
        onGone: () => this.end('lost'),
      });
    }
    this.expireLater();
    this.onInterest();
    void this.run();
  }

  private get replyRoot(): string {
    return `${this.flowRoot}${this.stream}.${this.push.name}.`;
  }

  private get isReachable(): boolean {
    return this.parts.leaf.reaches(this.push.deliverSubject) || this.probe?.reaches === true;
  }

  private onInterest(): void {
    if (this.parts.leaf.reaches(this.push.deliverSubject)) this.probe?.stop();
    const hasSubscriber = this.isReachable;
    if (this.hasEnded || hasSubscriber === this.hasSubscriber) return;
    this.hasSubscriber = hasSubscriber;
    if (!hasSubscriber) this.expireLater();
    // One of the two connections was interrupted, and the last messages may be lost.
    else if (this.sequence > 0 && this.acks === undefined) this.end('lost');
    else {
      this.lastSentMs = this.parts.clock.nowMs();
      this.beatLater();
      this.wake();
    }
  }

  /** The client has answered the flow control request with this subject, which is given without its root. */
  onConfirmed(subject: string): void {
    this.probe?.onAnswer(this.flowRoot + subject);
    if (this.flowRoot + subject !== this.unconfirmed) return;
    this.unconfirmed = undefined;
    this.wake();
  }

  private expireLater(): void {
    this.timer?.cancel();
    this.timer = this.parts.clock.after(this.push.inactiveMs, () => this.end('deleted'));
  }

  /** Keeps the client from taking silence for a failure: with a heartbeat, or with flow control while stalled. */
  private beatLater(): void {
    const { clock } = this.parts;
    const { heartbeatMs } = this.push;
    const intervalMs = this.stalledMs === undefined ? heartbeatMs : Math.min(heartbeatMs || askAgainMs, askAgainMs);
    this.timer?.cancel();
    if (intervalMs === 0 || this.hasEnded) return;
    this.timer = clock.after(Math.max(1, this.lastSentMs + intervalMs - clock.nowMs()), () => {
      if (clock.nowMs() - this.lastSentMs >= intervalMs) {
        this.lastSentMs = clock.nowMs();
        if (this.stalledMs !== undefined) this.askForConfirmation();
        // Some clients take a heartbeat for the end of a listing. Theirs never waits for acknowledgements.
        else if (this.pending === 0 || this.acks !== undefined) this.send(this.heartbeat());
      }
      this.beatLater();
    });
  }

  private askForConfirmation(): void {
    if (this.unconfirmed !== undefined) this.send(flowControlRequest(this.unconfirmed));
  }

  private send({ payload, options }: Message): void {
    const { leaf, clock } = this.parts;
    const { deliverSubject } = this.push;
    this.lastSentMs = clock.nowMs();
    if (this.isReachable) leaf.publish(deliverSubject, payload, options);
  }

  private async run(): Promise<void> {
    while (!this.hasEnded) {
      if (!this.hasSubscriber) await this.until(() => this.hasSubscriber);
      else if (this.needsPage) await this.fetchPage();
      else if (this.isWindowFull) await this.nextWindow();
      else this.deliverNext();
    }
  }

  private async nextWindow(): Promise<void> {
    if (this.unconfirmed !== undefined) {
      this.stalledMs = this.parts.clock.nowMs();
      this.beatLater();
      await this.until(() => this.unconfirmed === undefined);
      this.stalledMs = undefined;
    }
    if (this.hasEnded) return;
    if (this.push.hasFlowControl) {
      this.unconfirmed = this.replyRoot + this.sequence;
      this.askForConfirmation();
    }
    await this.flushWindow();
  }

  private deliverNext(): void {
    const message = this.nextMessage();
    const { payload, options } = message;
    if (!this.deliver(this.push.deliverSubject, message)) return;
    this.lastSentMs = this.parts.clock.nowMs();
    this.lastMessage = payload.length > maxKeptBytes ? undefined : { payload: Buffer.from(payload), options };
  }

  /**
   * Makes a client recreate its consumer at once, instead of after missed heartbeats. All clients do so for a message
   * that is out of sequence, and most for a heartbeat that is.
   */
  private askForRestart(): void {
    // Twice, because the first copy is in sequence for a client that lost the original.
    if (this.lastMessage !== undefined) for (let copy = 0; copy < 2; copy++) this.send(this.lastMessage);
    else if (this.push.heartbeatMs > 0 && !this.hasListing) this.send(this.heartbeat(this.sequence + 1));
  }

  protected sendRefusal(description: string): void {
    this.send(statusMessage(409, description));
  }

  protected finish(ending: Ending): void {
    // A client that acknowledges replaces no consumer by itself, and would take a repeated message for a redelivery.
    const canRestart = this.acks === undefined;
    if (ending === 'bucketRemoved' || (ending === 'lost' && !canRestart)) this.send(consumerDeleted);
    // Clients that ignore that status learn of the removal when they fail to create their next consumer.
    if (ending !== 'deleted' && canRestart) this.askForRestart();
    this.timer?.cancel();
    this.probe?.stop();
    this.stopListening();
  }
}
