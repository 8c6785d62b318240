/**
 * One push consumer: it delivers the entries of its source as JetStream messages, with heartbeats and flow control.
 *
 * Invariants:
 * 1. Messages have consecutive consumer sequences, by which a client detects a loss.
 * 2. At most two windows of messages are unconfirmed by a client with flow control, and one is unread by the server.
 * 3. If messages may have been lost, the consumer ends, and makes the client create a new one.
 */
import { type Clock, emptyBytes, isRingraftError, type Logger, pause, type Timer } from '../../../base/index.js';
import type { BusHeaders, LeafPort, PublishOptions } from '../../../protocol/transport/index.js';
import { isPassing } from '../../watch/index.js';
import { streamOf, subjectOf, unknownTime } from '../streams.js';
import type { Entry } from './entries.js';
import type { ConsumerSettings } from './settings.js';
import type { Source } from './source.js';

export type ConsumerParts = {
  readonly leaf: LeafPort;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The prefix of the API's subjects, with its trailing dot. */
  readonly root: string;
  readonly onEnd: (consumer: Consumer) => void;
};

/** `lost`: the client is to continue with a new consumer. `bucketRemoved`: it cannot. */
export type Ending = 'deleted' | 'lost' | 'bucketRemoved';

type Message = { readonly payload: Buffer; readonly options: PublishOptions };

const windowBytes = 256 * 1024;
/** The size of a message's subjects and headers, roughly. */
const messageOverheadBytes = 128;
/** A larger message is not kept for `askForRestart`. */
const maxKeptBytes = 4096;
const retryMs = 250;
/** The time that a client has to subscribe after the creation, or to answer flow control, before others come first. */
const graceMs = 2000;
/** A flow control request or its answer may be lost. */
const askAgainMs = 1000;

const markers: Readonly<Record<Entry['op'], BusHeaders>> = {
  put: {},
  del: { 'KV-Operation': 'DEL' },
  expire: { 'KV-Operation': 'PURGE', 'Nats-Marker-Reason': 'MaxAge' },
};

export class Consumer {
  readonly stream: string;
  private readonly createdMs: number;
  /** The number of entries in the listing. */
  private readonly listed: number;
  /** The source's `pending` when it returned the entries that are being delivered. */
  private unfetched: number;
  private isListed: boolean;
  private sequence = 0;
  private revision = 0;
  /** The entries that were taken from the source and are not delivered yet. */
  private undelivered = 0;
  private lastMessage: Message | undefined;
  private lastSentMs: number;
  private windowUsedBytes = 0;
  /** The reply subject of the flow control request that the client has not answered. */
  private unconfirmed: string | undefined;
  /** When the consumer began to wait for that answer. Undefined while it does not wait. */
  private stalledMs: number | undefined;
  private hasSubscriber = false;
  private hasEnded = false;
  private timer: Timer | undefined;
  private wake: () => void = () => {};

  constructor(
    private readonly parts: ConsumerParts,
    readonly bucket: string,
    readonly settings: ConsumerSettings,
    private readonly source: Source,
  ) {
    this.stream = streamOf(bucket);
    this.listed = source.pending;
    this.unfetched = this.listed;
    this.isListed = this.listed === 0;
    this.createdMs = parts.clock.wallMs();
    this.lastSentMs = parts.clock.nowMs();
  }

  /** Whether it has no subscriber, and is not about to get its first one. */
  get isIdle(): boolean {
    return !this.hasSubscriber && (this.sequence > 0 || this.parts.clock.nowMs() - this.lastSentMs >= graceMs);
  }

  /** Whether it holds a page that its client does not take. */
  get isStuck(): boolean {
    const isStalled = this.stalledMs !== undefined && this.parts.clock.nowMs() - this.stalledMs >= graceMs;
    return this.undelivered > 0 && (isStalled || this.isIdle);
  }

  /** Whether a client is waiting for the rest of its listing. */
  get isListing(): boolean {
    return !this.isListed && !this.isIdle && !this.isStuck;
  }

  /** JetStream's `ConsumerInfo`. */
  get info(): object {
    const { name, config } = this.settings;
    const delivered = { consumer_seq: this.sequence, stream_seq: this.revision };
    return {
      ...{ stream_name: this.stream, name, created: new Date(this.createdMs).toISOString(), config },
      ...{ delivered, ack_floor: delivered, num_ack_pending: 0, num_redelivered: 0, num_waiting: 0 },
      ...{ num_pending: this.pending, push_bound: this.hasSubscriber },
    };
  }

  private get pending(): number {
    return this.undelivered + this.unfetched;
  }

  start(): void {
    this.expireLater();
    this.onInterest();
    void this.run();
  }

  /** Called when the deliver subject may have got or lost its subscriber. */
  onInterest(): void {
    const hasSubscriber = this.parts.leaf.reaches(this.settings.deliverSubject);
    if (this.hasEnded || hasSubscriber === this.hasSubscriber) return;
    this.hasSubscriber = hasSubscriber;
    if (!hasSubscriber) this.expireLater();
    // One of the two connections was interrupted, and the last messages may be lost.
    else if (this.sequence > 0) this.end('lost');
    else {
      this.lastSentMs = this.parts.clock.nowMs();
      this.beatLater();
      this.wake();
    }
  }

  /** The client has answered the flow control request with this subject, which is given without its root. */
  onConfirmed(subject: string): void {
    if (this.parts.root + subject !== this.unconfirmed) return;
    this.unconfirmed = undefined;
    this.wake();
  }

  private expireLater(): void {
    this.timer?.cancel();
    this.timer = this.parts.clock.after(this.settings.inactiveMs, () => this.end('deleted'));
  }

  /** Keeps the client from taking silence for a failure: with a heartbeat, or with flow control while stalled. */
  private beatLater(): void {
    const { clock } = this.parts;
    const { heartbeatMs } = this.settings;
    const intervalMs = this.stalledMs === undefined ? heartbeatMs : Math.min(heartbeatMs || askAgainMs, askAgainMs);
    this.timer?.cancel();
    if (intervalMs === 0 || this.hasEnded) return;
    this.timer = clock.after(Math.max(1, this.lastSentMs + intervalMs - clock.nowMs()), () => {
      if (clock.nowMs() - this.lastSentMs >= intervalMs) {
        this.lastSentMs = clock.nowMs();
        if (this.stalledMs !== undefined) this.askForConfirmation();
        // Some clients take a heartbeat for the end of a listing.
        else if (this.pending === 0) this.beat(this.sequence);
      }
      this.beatLater();
    });
  }

  private beat(sequence: number): void {
    const headers = { 'Nats-Last-Consumer': String(sequence), 'Nats-Last-Stream': String(this.revision) };
    this.send({ payload: emptyBytes, options: { status: { code: 100, description: 'Idle Heartbeat' }, headers } });
  }

  private askForConfirmation(): void {
    const { unconfirmed: replyTo } = this;
    if (replyTo === undefined) return;
    this.send({ payload: emptyBytes, options: { replyTo, status: { code: 100, description: 'FlowControl Request' } } });
  }

  /** Returns false if the message is too large. */
  private send({ payload, options }: Message): boolean {
    const { leaf, clock } = this.parts;
    const { deliverSubject } = this.settings;
    this.lastSentMs = clock.nowMs();
    return !leaf.reaches(deliverSubject) || leaf.publish(deliverSubject, payload, options);
  }

  private async until(isSo: () => boolean): Promise<void> {
    while (!this.hasEnded && !isSo()) {
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
  }

  private async run(): Promise<void> {
    while (!this.hasEnded) {
      await this.until(() => this.hasSubscriber);
      const entries = this.hasEnded ? [] : await this.fetch();
      this.undelivered = entries.length;
      if (entries.length > 0 || this.source.pending === 0) this.unfetched = this.source.pending;
      for (const entry of entries) {
        if (this.windowUsedBytes >= windowBytes) await this.nextWindow();
        if (!this.hasSubscriber) await this.until(() => this.hasSubscriber);
        if (this.hasEnded) return;
        this.deliver(entry);
      }
    }
  }

  /** Only operating errors end the consumer. Any other error is a bug, and stops the node. */
  private async fetch(): Promise<readonly Entry[]> {
    try {
      const entries = await this.source.next();
      if (entries === undefined) this.end('lost');
      return entries ?? [];
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (isPassing(error) && !this.hasEnded) await pause(this.parts.clock, retryMs);
      else if (error.code === 'NOT_FOUND') this.end('bucketRemoved');
      else if (!this.hasEnded) {
        this.parts.logger.warn({ bucket: this.bucket, error: error.message }, 'a JetStream consumer has failed');
        this.end('lost');
      }
      return [];
    }
  }

  private async nextWindow(): Promise<void> {
    const { leaf, root, clock } = this.parts;
    if (this.unconfirmed !== undefined) {
      this.stalledMs = clock.nowMs();
      if (this.hasSubscriber) this.beatLater();
      await this.until(() => this.unconfirmed === undefined);
      this.stalledMs = undefined;
    }
    if (this.hasEnded) return;
    if (this.settings.hasFlowControl) {
      this.unconfirmed = `${root}CONSUMER.FLOW.${this.stream}.${this.settings.name}.${this.sequence}`;
      this.askForConfirmation();
    }
    this.windowUsedBytes = 0;
    await leaf.flush();
  }

  private deliver(entry: Entry): void {
    const {
      op,
      key,
      revision,
      value,
      valueBytes,
      writtenAtMs = Date.parse(unknownTime),
      headers: own = markers[op],
    } = entry;
    const { name, isHeadersOnly } = this.settings;
    this.undelivered--;
    this.isListed ||= this.pending === 0;
    const numbers = `1.${revision}.${this.sequence + 1}.${writtenAtMs}000000.${this.pending}`;
    const replyTo = `$JS.ACK.${this.stream}.${name}.${numbers}@${subjectOf(this.bucket, key)}`;
    const headers = isHeadersOnly ? { ...own, 'Nats-Msg-Size': String(valueBytes) } : own;
    const payload = isHeadersOnly || op !== 'put' ? emptyBytes : (value ?? emptyBytes);
    if (!this.send({ payload, options: { replyTo, headers } })) {
      this.source.leaveOut(key);
      return;
    }
    this.sequence++;
    this.revision = revision;
    this.windowUsedBytes += messageOverheadBytes + key.length + payload.length;
    this.lastMessage =
      payload.length > maxKeptBytes ? undefined : { payload: Buffer.from(payload), options: { replyTo, headers } };
  }

  /**
   * Makes a client recreate its consumer at once, instead of after missed heartbeats. All clients do so for a message
   * that is out of sequence, and most for a heartbeat that is.
   */
  private askForRestart(): void {
    // Twice, because the first copy is in sequence for a client that lost the original.
    if (this.lastMessage !== undefined) for (let copy = 0; copy < 2; copy++) this.send(this.lastMessage);
    else if (this.settings.heartbeatMs > 0 && this.listed === 0) this.beat(this.sequence + 1);
  }

  /** Idempotent. */
  end(ending: Ending): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    if (ending === 'lost') this.askForRestart();
    if (ending === 'bucketRemoved')
      this.send({ payload: emptyBytes, options: { status: { code: 409, description: 'Consumer Deleted' } } });
    this.timer?.cancel();
    this.source.close();
    this.wake();
    this.parts.onEnd(this);
  }
}
