/**
 * Reads the current values of a JetStream key-value bucket, for migration to Ringraft.
 *
 * A consumer of each key's last message does most of the work, but it cannot tell when it is done. Once messages have expired or
 * were removed, its count of pending messages can be too low or too high, and it can stall at each of them. So whatever the
 * stream has after the consumer's last delivery is read in order.
 */
import { isRingraftError, messageOf, RingraftError } from '../../../base/index.js';
import type { Bus, BusMessage } from '../bus.js';
import { connectNats } from '../nats-bus.js';
import type { NatsOptions } from '../nats-options.js';
import { isMarkerMessage, lifetimeMsOf, type StreamTtl } from './jetstream-messages.js';
import {
  type ApiError,
  JetStreamRequests,
  nanosPerMs,
  parseDelivery,
  type StreamMessage,
  streamNotFoundCode,
  toStreamMessage,
} from './jetstream-requests.js';
import { JetStreamReader, readNextPage } from './jetstream-stream.js';

export type JetStreamEntry = {
  readonly key: Buffer;
  readonly value: Buffer;
  /** In milliseconds since 1970. Undefined if the entry never expires. */
  readonly expiresAtMs: number | undefined;
};

const timeoutMs = 10_000;
/** How long a pull waits if the messages that it expects have been removed. */
const pullWaitMs = 1000;
/** The fetch size. It is small because each message may be a mebibyte. */
const messagesPerPage = 64;
/** The server deletes a consumer that has been inactive for this long. */
const consumerIdleMs = 60_000;

type StreamConfig = {
  readonly subjects?: readonly string[];
  readonly max_age: number;
  readonly max_msgs_per_subject: number;
  readonly allow_msg_ttl?: boolean;
};
type ConsumerInfo = { readonly name: string; readonly ts?: string; readonly num_pending: number };

async function callApi<ResponseBody>(
  requests: JetStreamRequests,
  subject: string,
  request: object,
): Promise<ResponseBody> {
  const [response] = await requests.gather(subject, request, timeoutMs, () => true);
  if (response === undefined) throw new Error(`no response to $JS.API.${subject}`);
  if (response.noResponders) throw new Error('JetStream is not enabled for this server or account');
  const body = JSON.parse(response.payload.toString()) as ResponseBody & { readonly error?: ApiError };
  if (body.error !== undefined) throw Object.assign(new Error(body.error.description), body.error);
  return body;
}

/** Ends once it has caught up with the stream. */
async function* messagesAfter(stream: JetStreamReader, startSequence: number): AsyncGenerator<StreamMessage> {
  for (let afterSequence = startSequence; ;) {
    const { last_seq: lastSequence } = (await stream.info()).state;
    if (afterSequence >= lastSequence) return;
    const { messages, upTo } = await readNextPage(stream, afterSequence);
    yield* messages;
    if (upTo >= lastSequence) return;
    afterSequence = upTo;
  }
}

/** The first pass finds the last message of each key, so that no value is held. */
async function* lastMessagesAfter(stream: JetStreamReader, afterSequence: number): AsyncGenerator<StreamMessage> {
  const lastSequenceBySubject = new Map<string, number>();
  for await (const { subject, sequence } of messagesAfter(stream, afterSequence))
    lastSequenceBySubject.set(subject, sequence);
  if (lastSequenceBySubject.size === 0) return;
  for await (const message of messagesAfter(stream, afterSequence))
    if (message.sequence >= (lastSequenceBySubject.get(message.subject) ?? 0)) yield message;
}

async function* lastMessages(
  requests: JetStreamRequests,
  stream: JetStreamReader,
  config: StreamConfig,
): AsyncGenerator<StreamMessage> {
  const { isRingraft, state } = await stream.info();
  const {
    name,
    ts,
    num_pending: pending,
  } = await callApi<ConsumerInfo>(requests, `CONSUMER.CREATE.${stream.name}`, {
    stream_name: stream.name,
    config: {
      deliver_policy: 'last_per_subject',
      ack_policy: 'none',
      // A JetStream mirror stream has no subjects of its own.
      filter_subject: config.subjects?.[0] ?? '>',
      inactive_threshold: consumerIdleMs * nanosPerMs,
      mem_storage: true,
      num_replicas: 1,
    },
  });
  const pullSubject = `CONSUMER.MSG.NEXT.${stream.name}.${name}`;
  const pullRequest = { batch: messagesPerPage, expires: (isRingraft ? timeoutMs / 2 : pullWaitMs) * nanosPerMs };
  const isLastOfPage = (message: BusMessage, count: number): boolean =>
    count === messagesPerPage || (parseDelivery(message)?.pending ?? 0) === 0;
  // In place of a removed message, nats-server 2.9 delivers the next one, which may be an old value of a deleted key. Later
  // servers are known by `ts`.
  const mayDeliverStaleValue = ts === undefined && !isRingraft && config.max_msgs_per_subject !== 1;
  const hasChanged = (currentState: typeof state): boolean =>
    currentState.last_seq !== state.last_seq || currentState.messages !== state.messages;
  let lastDelivery = { sequence: 0, streamSequence: 0, pending };
  for (let previousSequence = -1; lastDelivery.pending > 0 && lastDelivery.sequence > previousSequence;) {
    previousSequence = lastDelivery.sequence;
    const page = await requests.gather(pullSubject, pullRequest, timeoutMs, isLastOfPage);
    if (mayDeliverStaleValue && hasChanged((await stream.info()).state)) break;
    for (const message of page) {
      const delivery = parseDelivery(message);
      if (delivery === undefined) continue;
      // The consumer resends nothing that was lost with a connection, or arrived after its page had timed out.
      if (delivery.sequence !== lastDelivery.sequence + 1)
        throw new Error('messages were lost in transit, so keys would be missing; try again');
      lastDelivery = delivery;
      yield toStreamMessage(message, delivery);
    }
  }
  // Ringraft's count is reliable, but the revisions of a sharded bucket have no order to go on in.
  if (isRingraft) {
    if (lastDelivery.pending === 0) return;
    throw new RingraftError(
      'TIMEOUT',
      `timed out waiting for the remaining messages of ${stream.name} from Ringraft; try again`,
    );
  }
  try {
    yield* lastMessagesAfter(stream, lastDelivery.streamSequence);
  } catch (error) {
    // A login that may only create a consumer and pull from it has to rely on the count.
    if (lastDelivery.pending > 0 || !isRingraftError(error, 'DENIED')) throw error;
  }
}

async function* entriesOf(bus: Bus, stream: JetStreamReader): AsyncGenerator<JetStreamEntry> {
  const requests = new JetStreamRequests(bus);
  const { config } = await callApi<{ readonly config: StreamConfig }>(requests, `STREAM.INFO.${stream.name}`, {});
  const ttl: StreamTtl = { ttlMs: config.max_age / nanosPerMs, allowsTtl: config.allow_msg_ttl === true };
  for await (const { subject, payload, headers, storedAtMs } of lastMessages(requests, stream, config)) {
    if (headers === undefined) throw new Error(`the headers of ${subject} are malformed or too long`);
    if (isMarkerMessage(headers)) continue;
    const ttlMs = lifetimeMsOf(headers, ttl);
    yield {
      key: Buffer.from(subject.replace(/^\$KV\.[^.]+\./, '')),
      value: Buffer.from(payload),
      expiresAtMs: ttlMs === 0 ? undefined : Math.ceil(storedAtMs + ttlMs),
    };
  }
}

/** Yields every key with its latest value. A key that changes meanwhile has either its old or its new value. */
export async function* readJetStreamBucket(options: NatsOptions, bucket: string): AsyncGenerator<JetStreamEntry> {
  if (!/^[-\w]+$/.test(bucket))
    throw new RingraftError('BAD_REQUEST', `invalid JetStream bucket name ${JSON.stringify(bucket)}`);
  const bus = await connectNats(options, ['client']);
  const stream = new JetStreamReader(bus, `KV_${bucket}`, undefined, timeoutMs);
  try {
    yield* entriesOf(bus, stream);
  } catch (cause) {
    if (cause instanceof RingraftError) throw cause;
    const isStreamMissing = (cause as ApiError).err_code === streamNotFoundCode;
    const reason = isStreamMissing ? 'not found' : messageOf(cause);
    throw new RingraftError(
      isStreamMissing ? 'NOT_FOUND' : 'UNREACHABLE',
      `cannot read JetStream bucket ${bucket}: ${reason}`,
      { cause },
    );
  } finally {
    await stream.close();
  }
}
