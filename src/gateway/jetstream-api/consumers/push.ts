/**
 * A push consumer: it delivers to one subject, with heartbeats and flow control.
 *
 * Invariants, for a client with flow control:
 * 1. At most two windows of messages are unconfirmed.
 * 2. It gets no entry once its last answer is older than `maxPermissionAgeMs`. The answer's subject ends with the filter of the
 *    consumer's creation, so NATS denies it to a login that has lost those keys.
 */
import type { Timer } from '../../../base/index.js';
import { maxPermissionAgeMs } from '../../../protocol/wire/index.js';
import type { ConsumerSource } from './base-source.js';
import {
  Consumer,
  type ConsumerDeps,
  type ConsumerEndReason,
  type ConsumerMessage,
  clientGraceMs,
  consumerDeleted,
  flowControlRequest,
  statusMessage,
} from './consumer.js';
import type { PushSettings } from './settings.js';
import { mayProbe, SubscriberProbe } from './subscriber-probe.js';

/** A larger message is not kept for `triggerClientRestart`. */
const maxLastMessageBytes = 4096;
/** A flow control request or its answer may be lost. */
const flowControlRetryMs = 1000;
/** A client that has not shown its permission for this long is made to create a new consumer, which NATS may then deny. */
const maxPermissionWaitMs = 60_000;

export class PushConsumer extends Consumer {
  private readonly hasListing: boolean;
  private lastMessage: ConsumerMessage | undefined;
  private lastSentMs: number;
  /** The reply subject of the flow control request that the client has not answered. */
  private pendingFlowSubject: string | undefined;
  /** When the consumer began to wait for that answer. Undefined while it does not wait. */
  private stalledSinceMs: number | undefined;
  /** When the client created the consumer, or last answered flow control. */
  private permittedAtMs: number;
  private hasSubscriber = false;
  /** Runs until the server announces a subscriber. */
  private probe: SubscriberProbe | undefined;
  private timer: Timer | undefined;
  private stopListening = (): void => {};

  /** `flowControlPrefix` is the prefix of the client's answers to flow control, with its trailing dot. */
  constructor(
    deps: ConsumerDeps,
    bucket: string,
    private readonly pushSettings: PushSettings,
    source: ConsumerSource,
    private readonly flowControlPrefix: string,
  ) {
    super(deps, bucket, pushSettings, source);
    this.hasListing = source.pending > 0;
    this.lastSentMs = deps.clock.nowMs();
    this.permittedAtMs = this.lastSentMs;
  }

  get isIdle(): boolean {
    if (this.probe?.isOverdue) return true;
    return !this.hasSubscriber && (this.sequence > 0 || this.deps.clock.nowMs() - this.lastSentMs >= clientGraceMs);
  }

  protected get isStalled(): boolean {
    const sinceMs = this.stalledSinceMs ?? this.acks?.blockedSinceMs;
    return sinceMs !== undefined && this.deps.clock.nowMs() - sinceMs >= clientGraceMs;
  }

  protected get kindSpecificInfo(): object {
    return { num_waiting: 0, ...(this.hasSubscriber && { push_bound: true }) };
  }

  start(): void {
    this.stopListening = this.deps.interest.listen([this.pushSettings.deliverSubject], () => this.onInterest());
    if (mayProbe(this.pushSettings)) {
      this.probe = new SubscriberProbe(this.deps, this.pushSettings.deliverSubject, this.replyPrefix, {
        onFound: () => this.onInterest(),
        onGone: () => this.end('lost'),
      });
    }
    this.scheduleInactivityExpiry();
    this.onInterest();
    void this.run();
  }

  private get replyPrefix(): string {
    return `${this.flowControlPrefix}${this.stream}.${this.pushSettings.name}.`;
  }

  /** A client that acknowledges or names a durable consumer replaces none by itself, and would take a repeated message for a redelivery. */
  private get canRestart(): boolean {
    return this.acks === undefined && !this.pushSettings.hasDurableName;
  }

  private get isPermissionStale(): boolean {
    return this.pushSettings.hasFlowControl && this.deps.clock.nowMs() - this.permittedAtMs >= maxPermissionAgeMs;
  }

  private get isSubscriberReachable(): boolean {
    return this.deps.leaf.hasSubscriber(this.pushSettings.deliverSubject) || this.probe?.isReachable === true;
  }

  private onInterest(): void {
    if (this.deps.leaf.hasSubscriber(this.pushSettings.deliverSubject)) this.probe?.stop();
    const hasSubscriber = this.isSubscriberReachable;
    if (this.hasEnded || hasSubscriber === this.hasSubscriber) return;
    this.hasSubscriber = hasSubscriber;
    if (!hasSubscriber) this.scheduleInactivityExpiry();
    // One of the two connections was interrupted, and the last messages may be lost.
    else if (this.sequence > 0 && this.acks === undefined) this.end('lost');
    else {
      this.lastSentMs = this.deps.clock.nowMs();
      this.scheduleHeartbeat();
      this.wake();
    }
  }

  /** The client has answered the flow control request with this subject, which is given without its root. */
  onFlowControlReply(subject: string): void {
    this.probe?.onReply(this.flowControlPrefix + subject);
    if (this.flowControlPrefix + subject !== this.pendingFlowSubject) return;
    this.pendingFlowSubject = undefined;
    this.permittedAtMs = this.deps.clock.nowMs();
    this.wake();
  }

  private scheduleInactivityExpiry(): void {
    this.timer?.cancel();
    this.timer = this.deps.clock.after(this.pushSettings.inactiveMs, () => this.end('deleted'));
  }

  /** Keeps the client from taking silence for a failure: with a heartbeat, or with flow control while stalled. */
  private scheduleHeartbeat(): void {
    const { clock } = this.deps;
    const { heartbeatMs } = this.pushSettings;
    const intervalMs =
      this.stalledSinceMs === undefined ? heartbeatMs : Math.min(heartbeatMs || flowControlRetryMs, flowControlRetryMs);
    this.timer?.cancel();
    if (intervalMs === 0 || this.hasEnded) return;
    this.timer = clock.after(Math.max(1, this.lastSentMs + intervalMs - clock.nowMs()), () => {
      if (clock.nowMs() - this.lastSentMs >= intervalMs) {
        this.lastSentMs = clock.nowMs();
        if (this.stalledSinceMs !== undefined) this.sendFlowControl();
        // Some clients take a heartbeat for the end of a listing. Theirs never waits for acknowledgements.
        else if (this.pending === 0 || this.acks !== undefined) this.send(this.heartbeatMessage());
      }
      this.scheduleHeartbeat();
    });
  }

  private sendFlowControl(): void {
    if (this.pendingFlowSubject !== undefined) this.send(flowControlRequest(this.pendingFlowSubject));
  }

  private send({ payload, options }: ConsumerMessage): void {
    const { leaf, clock } = this.deps;
    const { deliverSubject } = this.pushSettings;
    this.lastSentMs = clock.nowMs();
    if (this.isSubscriberReachable) leaf.publish(deliverSubject, payload, options);
  }

  private async run(): Promise<void> {
    while (!this.hasEnded) {
      if (!this.hasSubscriber) await this.waitUntil(() => this.hasSubscriber);
      else if (this.needsPage) await this.fetchPage();
      else if (this.isWindowFull) await this.advanceFlowWindow();
      else if (this.isPermissionStale) await this.renewPermission();
      else this.deliverNext();
    }
  }

  private requestFlowControl(): void {
    this.pendingFlowSubject = `${this.replyPrefix}${this.sequence}.${this.pushSettings.permittedFilter ?? 'all'}`;
    this.sendFlowControl();
  }

  private async waitForFlowControl(): Promise<void> {
    this.stalledSinceMs = this.deps.clock.nowMs();
    this.scheduleHeartbeat();
    await this.waitUntil(() => this.pendingFlowSubject === undefined);
    this.stalledSinceMs = undefined;
  }

  private async advanceFlowWindow(): Promise<void> {
    if (this.pendingFlowSubject !== undefined) await this.waitForFlowControl();
    if (this.hasEnded) return;
    if (this.pushSettings.hasFlowControl) this.requestFlowControl();
    await this.flushWindow();
  }

  private async renewPermission(): Promise<void> {
    if (this.pendingFlowSubject === undefined) this.requestFlowControl();
    const timer = this.canRestart ? this.deps.clock.after(maxPermissionWaitMs, () => this.end('lost')) : undefined;
    await this.waitForFlowControl();
    timer?.cancel();
  }

  private deliverNext(): void {
    const message = this.nextMessage();
    const { payload, options } = message;
    if (!this.deliver(this.pushSettings.deliverSubject, message)) return;
    this.lastSentMs = this.deps.clock.nowMs();
    if (payload.length > maxLastMessageBytes) this.lastMessage = undefined;
    // A view would retain its page after the last entry.
    else this.lastMessage = this.needsPage ? { payload: Buffer.from(payload), options } : message;
  }

  /**
   * Makes a client recreate its consumer at once, instead of after missed heartbeats. All clients do so for a message
   * that is out of sequence, and most for a heartbeat that is.
   */
  private triggerClientRestart(): void {
    // Twice, because the first copy is in sequence for a client that lost the original.
    if (this.lastMessage !== undefined) for (let copy = 0; copy < 2; copy++) this.send(this.lastMessage);
    else if (this.pushSettings.heartbeatMs > 0 && !this.hasListing) this.send(this.heartbeatMessage(this.sequence + 1));
  }

  protected sendRefusal(description: string): void {
    this.send(statusMessage(409, description));
  }

  protected onEnded(endReason: ConsumerEndReason): void {
    const { hasDurableName, name } = this.pushSettings;
    const { canRestart } = this;
    if (endReason === 'lost' && hasDurableName)
      this.deps.logger.warn(
        { stream: this.stream, consumer: name },
        'a JetStream consumer with a durable name has ended: its client may not notice, and must start its watch again',
      );
    if (endReason === 'bucketRemoved' || (endReason === 'lost' && !canRestart)) this.send(consumerDeleted);
    // Clients that ignore that status learn of the removal when they fail to create their next consumer.
    if (endReason !== 'deleted' && canRestart) this.triggerClientRestart();
    this.timer?.cancel();
    this.probe?.stop();
    this.stopListening();
  }
}
