/**
 * What push and pull consumers share: the page of entries that is being delivered, and its JetStream messages.
 *
 * Invariants:
 * 1. Messages have consecutive consumer sequences, by which a client detects a loss.
 * 2. A consumer holds one page, and at most one window of its messages is unread by the server.
 * 3. If messages may have been lost and no redelivery covers them, the consumer ends, and tells the client.
 */
import { emptyBytes, hasCode, isRingraftError, pause, type Runtime, unavailableCodes } from '../../../base/index.js';
import type { Bus, BusHeaders, LeafPort, PublishOptions } from '../../../protocol/transport/index.js';
import { natsServerHeaders, valueTooLargeMessage, withGapHeader } from '../messages.js';
import { statusLineOf } from '../responses.js';
import { formatTime, nanosecondsAt, placeholderTime, streamNameOf, subjectOf } from '../streams.js';
import { AcknowledgedSource } from './acknowledged-source.js';
import type { ConsumerSource } from './base-source.js';
import type { ConsumerEntry } from './entries.js';
import type { InterestTracker } from './interest.js';
import type { ConsumerSettings } from './settings.js';

export type ConsumerDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'publish'>;
  readonly leaf: LeafPort;
  readonly interest: InterestTracker;
  readonly onEnd: () => void;
};

/** `lost`: the client is to continue with a new consumer. `bucketRemoved`: it cannot. */
export type ConsumerEndReason = 'deleted' | 'lost' | 'bucketRemoved';

export type ConsumerMessage = { readonly payload: Buffer; readonly options: PublishOptions };

const windowBytes = 256 * 1024;
/** The size of a message's subjects and headers, roughly. */
const messageOverheadBytes = 128;
const retryMs = 250;
const placeholderMs = Date.parse(placeholderTime);
/** The time that a client has to subscribe, to pull, or to answer flow control, before others come first. */
export const clientGraceMs = 2000;

const markerHeaders: Readonly<Record<ConsumerEntry['op'], BusHeaders>> = {
  put: {},
  del: { 'KV-Operation': 'DEL' },
  expire: { 'KV-Operation': 'PURGE', 'Nats-Marker-Reason': 'MaxAge' },
};

export const statusMessage = (code: number, description: string, headers: BusHeaders = {}): ConsumerMessage => ({
  payload: emptyBytes,
  options: { status: { code, description }, headers },
});

export const flowControlRequest = (replyTo: string): ConsumerMessage => ({
  payload: emptyBytes,
  options: { replyTo, status: { code: 100, description: 'FlowControl Request' } },
});

export const consumerDeleted = statusMessage(409, 'Consumer Deleted');

export abstract class Consumer {
  protected readonly stream: string;
  protected sequence = 0;
  protected hasEnded = false;
  protected wake: () => void = () => {};
  private readonly createdMs: number;
  private revision = 0;
  /** The entries that were taken from the source and are not delivered yet, the next one last. */
  private page: ConsumerEntry[] = [];
  /** The source's `pending` when it returned the page. */
  private unfetchedCount: number;
  private isListingDone: boolean;
  private windowUsedBytes = 0;

  constructor(
    protected readonly deps: ConsumerDeps,
    private readonly bucket: string,
    private readonly settings: ConsumerSettings,
    protected readonly source: ConsumerSource,
  ) {
    this.stream = streamNameOf(bucket);
    this.unfetchedCount = source.pending;
    this.isListingDone = source.pending === 0;
    this.createdMs = deps.clock.wallMs();
  }

  /** Whether no client reads from it, or is about to. */
  abstract get isIdle(): boolean;
  /** Whether its client is there, but has stopped taking messages. */
  protected abstract get isStalled(): boolean;
  /** The fields of `info` that depend on the kind of consumer. */
  protected abstract get kindSpecificInfo(): object;
  abstract start(): void;
  /** Sends status 409 with this description to every reader. The consumer ends next. */
  protected abstract sendRefusal(description: string): void;
  /** Tells the client, and releases timers and subscriptions. Called once. */
  protected abstract onEnded(endReason: ConsumerEndReason): void;

  /** Whether it holds a page that its client does not take. */
  get isStuck(): boolean {
    return this.source.chargedBytes > 0 && (this.isStalled || this.isIdle);
  }

  /** Whether a client is waiting for the rest of its listing. */
  get isListing(): boolean {
    return !this.isListingDone && !this.isIdle && !this.isStuck;
  }

  /** JetStream's `ConsumerInfo`. */
  get info(): object {
    const { name, config } = this.settings;
    const delivered = { consumer_seq: this.sequence, stream_seq: this.clientRevision };
    return {
      stream_name: this.stream,
      name,
      created: new Date(this.createdMs).toISOString(),
      config,
      delivered,
      ack_floor: delivered,
      num_ack_pending: 0,
      num_redelivered: 0,
      num_pending: this.pending,
      ...this.kindSpecificInfo,
      ...this.acks?.info,
      ts: formatTime(this.deps.clock.wallMs()),
    };
  }

  get acks(): AcknowledgedSource | undefined {
    return this.source instanceof AcknowledgedSource ? this.source : undefined;
  }

  protected get pending(): number {
    return this.page.length + this.unfetchedCount;
  }

  /** The last revision that the client has got, from this consumer or the one that it continues. */
  private get clientRevision(): number {
    return this.revision || Math.max(0, this.settings.startRevision - 1);
  }

  /** Unlike JetStream's sequences, revisions can fall: between the keys of a sharded bucket, and after a restore. */
  protected get isNextRevisionFalling(): boolean {
    return (this.page.at(-1) as ConsumerEntry).revision <= this.clientRevision;
  }

  protected get needsPage(): boolean {
    return this.page.length === 0;
  }

  protected get isWindowFull(): boolean {
    return this.windowUsedBytes >= windowBytes;
  }

  protected async flushWindow(): Promise<void> {
    this.windowUsedBytes = 0;
    await this.deps.leaf.flush();
  }

  protected async waitUntil(condition: () => boolean): Promise<void> {
    while (!this.hasEnded && !condition()) {
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
  }

  /** The page may still be empty afterwards. */
  protected async fetchPage(): Promise<void> {
    const entries = await this.readFromSource();
    this.page = entries.toReversed();
    if (entries.length > 0 || this.source.pending === 0) this.unfetchedCount = this.source.pending;
  }

  /** Only operating errors end the consumer. Any other error is a bug, and stops the node. */
  private async readFromSource(): Promise<readonly ConsumerEntry[]> {
    try {
      const entries = await this.source.next();
      if (entries === undefined) this.end('lost');
      return entries ?? [];
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (hasCode(error, unavailableCodes) && !this.hasEnded) await pause(this.deps.clock, retryMs);
      else if (error.code === 'NOT_FOUND') this.end('bucketRemoved');
      else if (error.code === 'TOO_LARGE') this.endAsTooLarge(error.message);
      else if (!this.hasEnded) {
        this.deps.logger.warn(
          { bucket: this.bucket, error: error.message },
          'a JetStream consumer has failed: its client must create a new one',
        );
        this.end('lost');
      }
      return [];
    }
  }

  /** The message of the page's next entry. It stays the next one until `deliver` is called. */
  protected nextMessage(): ConsumerMessage {
    const entry = this.page.at(-1) as ConsumerEntry;
    const { op, key, revision, value, writtenAtMs = placeholderMs } = entry;
    const entryHeaders = entry.headers ?? withGapHeader(markerHeaders[op], entry.afterGap);
    const effectiveHeaders = this.acks === undefined ? entryHeaders : natsServerHeaders(entryHeaders);
    const { name, isHeadersOnly } = this.settings;
    const deliveries = (this.acks?.deliveriesOf(entry) ?? 0) + 1;
    const ackTokens = `${deliveries}.${revision}.${this.sequence + 1}.${nanosecondsAt(writtenAtMs)}.${this.pending - 1}`;
    const replyTo = `$JS.ACK.${this.stream}.${name}.${ackTokens}@${subjectOf(this.bucket, key)}`;
    const headers = isHeadersOnly
      ? { ...effectiveHeaders, 'Nats-Msg-Size': String(entry.valueBytes) }
      : effectiveHeaders;
    const payload = isHeadersOnly || op !== 'put' ? emptyBytes : (value ?? emptyBytes);
    return { payload, options: { replyTo, headers } };
  }

  /** Sends the result of `nextMessage` to a subject with a subscriber. Returns false if it is too large, which ends the consumer. */
  protected deliver(subject: string, { payload, options }: ConsumerMessage): boolean {
    const entry = this.page.pop() as ConsumerEntry;
    const { op, key, revision, valueBytes } = entry;
    this.isListingDone ||= this.pending === 0;
    const hasFullValue = this.settings.isHeadersOnly || op !== 'put' || payload.length === valueBytes;
    if (!hasFullValue || !this.deps.leaf.publish(subject, payload, options)) {
      this.endAsTooLarge(valueTooLargeMessage(valueBytes));
      return false;
    }
    this.sequence++;
    this.acks?.onDelivered(entry, this.sequence);
    this.revision = revision;
    this.windowUsedBytes += messageOverheadBytes + key.length + payload.length;
    return true;
  }

  protected heartbeatMessage(sequence = this.sequence): ConsumerMessage {
    const headers = { 'Nats-Last-Consumer': String(sequence), 'Nats-Last-Stream': String(this.revision) };
    return statusMessage(100, 'Idle Heartbeat', headers);
  }

  /** Tells the client why, because it would otherwise miss the value or wait for it. The status is JetStream's for that case. */
  private endAsTooLarge(reason: string): void {
    if (this.hasEnded) return;
    this.deps.logger.warn(
      { bucket: this.bucket, error: reason },
      'a JetStream consumer has failed: a message is too large to deliver. Raise max_payload of NATS, or store a smaller value; then its client must create a new consumer',
    );
    this.sendRefusal(statusLineOf(`Message Size Exceeds MaxBytes: ${reason}`));
    this.end('deleted');
  }

  /** Idempotent. */
  end(endReason: ConsumerEndReason): void {
    if (this.hasEnded) return;
    this.hasEnded = true;
    this.onEnded(endReason);
    this.source.close();
    this.wake();
    this.deps.onEnd();
  }
}
