/**
 * Reads all messages of a stream of real JetStream in order, through pull consumers that leave the stream unchanged.
 *
 * Invariants:
 * 1. A page has every message that the stream held in its range during the whole read. A message that is lost on the way
 *    shows as a gap in the consumer's deliveries, and then a new consumer starts after the last message that arrived.
 *    Before 2.9.12, a purge of one subject moves a consumer past the messages of all others. For a server that may be
 *    that old, the stream is asked about every sequence range that the consumer has skipped.
 * 2. Every consumer reads the stream that the first `info` described, not a later one of the same name.
 */
import { isRingraftError, RingraftError, systemClock } from '../../../base/index.js';
import { ringraftHeader } from '../../wire/index.js';
import type { Bus, BusMessage } from '../bus.js';
import { connectNats } from '../nats-bus.js';
import type { NatsOptions } from '../nats-options.js';
import {
  type ApiError,
  JetStreamRequests,
  nanosPerMs,
  parseDelivery,
  type StreamMessage,
  streamNotFoundCode,
  toStreamMessage,
} from './jetstream-requests.js';

export type JetStreamInfo = {
  readonly config: Readonly<Record<string, unknown>>;
  readonly created: string;
  readonly state: { readonly messages: number; readonly last_seq: number };
  /** A Ringraft cluster has answered in the place of JetStream. */
  readonly isRingraft: boolean;
};

/** The page covers the sequences up to `upTo`, which may lie beyond its last message. */
export type StreamPage = { readonly messages: readonly StreamMessage[]; readonly upTo: number };

export type JetStreamStream = Pick<JetStreamReader, 'name' | 'info' | 'read' | 'emptyUpTo' | 'close'>;

type ReaderConsumer = {
  readonly name: string;
  readonly maxBatch: number;
  readonly maySkipMessages: boolean;
  deliveryCount: number;
  upTo: number;
};
type ConsumerInfo = {
  readonly name: string;
  /** Servers report this since 2.10. */
  readonly ts?: string;
  readonly config: { readonly max_batch?: number };
  readonly delivered: { readonly consumer_seq: number; readonly stream_seq: number };
};

const maxPageMessages = 2048;
const maxPageBytes = 4 * 1024 * 1024;
/** The server deletes a consumer that has been inactive for this long, such as that of a killed process. */
const consumerIdleMs = 60_000;
/** nats-server 2.9 sends no status message if a pull expires between two deliveries. A pause this long ends the page. */
const idleTimeoutMs = 1000;
/** How long a read waits if the messages that it expects have been removed. */
const removedMessagesWaitMs = 500;
const maxEmptyReads = 5;
const maxConcurrentProbes = 32;
const consumerNotFoundCode = 10014;
const messageNotFoundCode = 10037;

class JetStreamReader {
  private readonly requests: JetStreamRequests;
  private consumer: ReaderConsumer | undefined;
  private createdMs: number | undefined;

  constructor(
    private readonly bus: Bus,
    readonly name: string,
    domain: string | undefined,
    private readonly timeoutMs: number,
  ) {
    this.requests = new JetStreamRequests(bus, domain);
    bus.onConnectionChange(() => this.requests.abortAll());
  }

  /** A request without a connection would be dropped, and wait for its timeout. */
  private checkConnected(): void {
    if (!this.bus.isConnected('client'))
      throw new RingraftError('UNREACHABLE', 'not connected to the NATS server of the source');
  }

  private async callApi<ResponseBody>(
    subject: string,
    request?: object,
  ): Promise<ResponseBody & Pick<JetStreamInfo, 'isRingraft'>> {
    this.checkConnected();
    const [response] = await this.requests.gather(subject, request, this.timeoutMs, () => true);
    const fullSubject = `${this.requests.prefix}.${subject}`;
    if (response === undefined) throw new RingraftError('TIMEOUT', `JetStream does not respond on ${fullSubject}`);
    if (response.noResponders)
      throw new RingraftError(
        'UNREACHABLE',
        `no responders on ${fullSubject}; check that JetStream is enabled for this account and domain`,
      );
    let body: ResponseBody & { readonly error?: ApiError };
    try {
      body = { ...JSON.parse(response.payload.toString()) };
    } catch (cause) {
      throw new RingraftError('BAD_REQUEST', `the response on ${fullSubject} is not JSON`, { cause });
    }
    const isRingraft = response.headers?.[ringraftHeader] !== undefined;
    if (body.error === undefined) return { ...body, isRingraft };
    const { code, err_code: apiCode, description } = body.error;
    if (apiCode === streamNotFoundCode) throw new RingraftError('NOT_FOUND', `JetStream has no stream ${this.name}`);
    const message = `JetStream refused ${fullSubject}: ${description}`;
    throw new RingraftError(code >= 500 ? 'UNREACHABLE' : 'BAD_REQUEST', message, { fields: { apiCode } });
  }

  /** Rejects with CONFLICT if the stream was deleted and created again since the first call. */
  async info(): Promise<JetStreamInfo> {
    const info = await this.callApi<JetStreamInfo>(`STREAM.INFO.${this.name}`, {});
    const createdMs = Date.parse(info.created);
    if (Number.isNaN(createdMs))
      throw new RingraftError('BAD_REQUEST', `stream ${this.name} has no valid creation time`);
    this.createdMs ??= createdMs;
    if (createdMs === this.createdMs) return info;
    throw new RingraftError(
      'CONFLICT',
      `JetStream stream ${this.name} was deleted and recreated while it was being read`,
    );
  }

  /** The next messages after a sequence. If there are none, it waits for up to `waitMs`. A read that fails, or that makes no progress, may be retried. */
  async read(afterSequence: number, waitMs: number): Promise<StreamPage> {
    if (this.consumer?.upTo !== afterSequence) await this.startConsumer(afterSequence);
    const consumer = this.consumer as ReaderConsumer;
    // A consumer whose page fails is not used again.
    consumer.upTo = Number.NaN;
    const pulledMessages = await this.pull(consumer, waitMs);
    const reachedSequence = pulledMessages.at(-1)?.sequence ?? (await this.deliveredSequenceOf(consumer));
    if (reachedSequence === undefined) return { messages: [], upTo: afterSequence };
    // A consumer starts earlier than requested if its server's replica of the stream is behind.
    const page = {
      messages: pulledMessages.filter(({ sequence }) => sequence > afterSequence),
      upTo: Math.max(afterSequence, reachedSequence),
    };
    const skippedSequence = consumer.maySkipMessages ? await this.firstSkippedSequence(afterSequence, page) : undefined;
    if (skippedSequence !== undefined)
      return {
        messages: page.messages.filter(({ sequence }) => sequence < skippedSequence),
        upTo: skippedSequence - 1,
      };
    consumer.upTo = page.upTo;
    return page;
  }

  /**
   * The stream has no message from `after + 1` up to the returned sequence, and will never have one. Newer servers do not
   * report that a consumer has passed removed messages at the end of the stream. Nor does an idle consumer prove that, since
   * its replica may be behind, so the stream's leader is asked.
   */
  async emptyUpTo(afterSequence: number): Promise<number> {
    // A message that is written between the two requests must lie beyond the result.
    const { last_seq: lastSequence } = (await this.info()).state;
    return Math.min(lastSequence, (await this.firstSequenceFrom(afterSequence + 1)) - 1);
  }

  /** The first message in the page's range that the stream has and the page lacks. */
  private async firstSkippedSequence(
    afterSequence: number,
    { messages, upTo }: StreamPage,
  ): Promise<number | undefined> {
    const gapEnds = [...messages.map(({ sequence }) => sequence), upTo + 1];
    const gaps = gapEnds
      .map((end, index) => ({ start: (gapEnds[index - 1] ?? afterSequence) + 1, end }))
      .filter(({ start, end }) => start < end);
    for (let index = 0; index < gaps.length; index += maxConcurrentProbes) {
      const probes = gaps.slice(index, index + maxConcurrentProbes).map(async ({ start, end }) => {
        const nextSequence = await this.firstSequenceFrom(start);
        return nextSequence < end ? [nextSequence] : [];
      });
      const [skippedSequence] = (await Promise.all(probes)).flat();
      if (skippedSequence !== undefined) return skippedSequence;
    }
    return undefined;
  }

  /** The lowest sequence from `start` on that has a message. Infinite if there is none. */
  private async firstSequenceFrom(start: number): Promise<number> {
    try {
      const request = { seq: start, next_by_subj: '>' };
      return (await this.callApi<{ message: { seq: number } }>(`STREAM.MSG.GET.${this.name}`, request)).message.seq;
    } catch (error) {
      if (isRingraftError(error) && error.fields.apiCode === messageNotFoundCode) return Number.POSITIVE_INFINITY;
      throw error;
    }
  }

  private async startConsumer(afterSequence: number): Promise<void> {
    await this.stopConsumer();
    const { name, config, ts } = await this.callApi<ConsumerInfo>(`CONSUMER.CREATE.${this.name}`, {
      stream_name: this.name,
      config: {
        deliver_policy: 'by_start_sequence',
        opt_start_seq: afterSequence + 1,
        ack_policy: 'none',
        inactive_threshold: consumerIdleMs * nanosPerMs,
        mem_storage: true,
        num_replicas: 1,
      },
    });
    const maxBatch = Math.min(config.max_batch || maxPageMessages, maxPageMessages);
    this.consumer = { name, maxBatch, maySkipMessages: ts === undefined, deliveryCount: 0, upTo: Number.NaN };
    await this.info();
    this.consumer.upTo = afterSequence;
  }

  /** Returns the messages up to the first gap. A gap leaves later pulls empty, until `deliveredSequenceOf` has noticed it. */
  private async pull(consumer: ReaderConsumer, waitMs: number): Promise<readonly StreamMessage[]> {
    this.checkConnected();
    const { name, maxBatch: batch } = consumer;
    const maxBytes = Math.max(maxPageBytes, 2 * this.bus.maxPayloadBytes);
    const request = { batch, max_bytes: maxBytes, no_wait: true, expires: waitMs * nanosPerMs };
    // The server ends a shorter page with a status message.
    const isLast = (message: BusMessage, count: number): boolean =>
      count === batch || parseDelivery(message) === undefined;
    const subject = `CONSUMER.MSG.NEXT.${this.name}.${name}`;
    const messages: StreamMessage[] = [];
    const pendingPull = this.requests.gather(subject, request, waitMs + this.timeoutMs, isLast, idleTimeoutMs);
    for (const message of await pendingPull.finally(this.abortIfConsumerGone(consumer, waitMs + idleTimeoutMs))) {
      const delivery = parseDelivery(message);
      if (delivery?.sequence !== consumer.deliveryCount + 1) break;
      consumer.deliveryCount++;
      messages.push(toStreamMessage(message, delivery));
    }
    return messages;
  }

  /**
   * nats-server 2.9 does not respond to a pull for a consumer that no longer exists, so an overdue pull is abandoned unless
   * the server confirms its consumer. Returns a function that cancels the check.
   */
  private abortIfConsumerGone({ name }: ReaderConsumer, afterMs: number): () => void {
    let isCancelled = false;
    const timer = systemClock.after(afterMs, () => {
      this.callApi(`CONSUMER.INFO.${this.name}.${name}`).catch((error: unknown) => {
        // On a slow link, the response may wait behind the page.
        if (!isCancelled && !isRingraftError(error, 'TIMEOUT')) this.requests.abortAll();
      });
    });
    return () => {
      isCancelled = true;
      timer.cancel();
    };
  }

  /** The last sequence that the consumer reports as delivered or removed. Undefined if it is gone, or a delivery was lost. */
  private async deliveredSequenceOf({ name, deliveryCount }: ReaderConsumer): Promise<number | undefined> {
    try {
      const { delivered } = await this.callApi<ConsumerInfo>(`CONSUMER.INFO.${this.name}.${name}`);
      return delivered.consumer_seq === deliveryCount ? delivered.stream_seq : undefined;
    } catch (error) {
      if (isRingraftError(error) && error.fields.apiCode === consumerNotFoundCode) return undefined;
      throw error;
    }
  }

  /** If the deletion fails, the consumer expires. */
  private async stopConsumer(): Promise<void> {
    const { consumer } = this;
    this.consumer = undefined;
    if (consumer === undefined || !this.bus.isConnected('client')) return;
    await this.callApi(`CONSUMER.DELETE.${this.name}.${consumer.name}`).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
    });
  }

  async close(): Promise<void> {
    await this.stopConsumer();
    await this.bus.close();
  }
}

/** For a stream whose last sequence is known to be above `after`. The page's `upTo` is above it too. */
export async function readNextPage(stream: JetStreamStream, afterSequence: number): Promise<StreamPage> {
  let denial: unknown;
  // After a lost or skipped message, the next read has a new consumer.
  for (let attempt = 0; attempt < maxEmptyReads; attempt++) {
    const page = await stream.read(afterSequence, removedMessagesWaitMs);
    if (page.upTo > afterSequence) return page;
    try {
      const upTo = await stream.emptyUpTo(afterSequence);
      if (upTo > afterSequence) return { messages: [], upTo };
    } catch (error) {
      // A login without this permission is enough if the next read succeeds.
      if (!isRingraftError(error, 'DENIED')) throw error;
      denial = error;
    }
  }
  throw (
    denial ??
    new RingraftError(
      'TIMEOUT',
      `timed out waiting for messages of JetStream stream ${stream.name} after revision ${afterSequence}`,
    )
  );
}

export type StreamAddress = { readonly bucket: string; readonly domain: string | undefined };

/** Connects to the stream of a key-value bucket. `timeoutMs` applies to each request. */
export async function openJetStreamStream(
  options: NatsOptions,
  { bucket, domain }: StreamAddress,
  timeoutMs: number,
): Promise<JetStreamStream> {
  if (!/^[-\w]+$/.test(bucket))
    throw new RingraftError('BAD_REQUEST', `invalid JetStream bucket name ${JSON.stringify(bucket)}`);
  if (domain !== undefined && !/^[^\s.*>]+$/.test(domain))
    throw new RingraftError(
      'BAD_REQUEST',
      `the JetStream domain must be a single subject token, not ${JSON.stringify(domain)}`,
    );
  return new JetStreamReader(await connectNats(options, ['client']), `KV_${bucket}`, domain, timeoutMs);
}
