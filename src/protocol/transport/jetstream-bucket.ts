/** Reads a JetStream key-value bucket, for migration to Ringraft. */
import { messageOf, messageTtlOf, RingraftError } from '../../base/index.js';
import type { BusMessage } from './bus.js';
import { type ApiError, deliveryOf, JetStreamRequests, nanosPerMs, streamNotFound } from './jetstream-requests.js';
import { connectNats } from './nats-bus.js';
import type { NatsOptions } from './nats-options.js';

export type JetStreamEntry = {
  readonly key: Buffer;
  readonly value: Buffer;
  /** In milliseconds since 1970. Undefined if the entry never expires. */
  readonly expiresAtMs: number | undefined;
};

const fetchTimeoutMs = 5000;
/** The fetch size. It is small because each message may be a mebibyte. */
const messagesPerPage = 64;
/** The server deletes a consumer that has been inactive for this long. */
const consumerIdleMs = 60_000;

type StreamInfo = {
  readonly config: { readonly subjects?: readonly string[]; readonly max_age: number };
  readonly state: { readonly messages: number };
};

/** Parses a per-message TTL (NATS 2.11 and later), which is a duration or seconds. */
function messageTtlMs(text: string | undefined): number | undefined {
  if (text === undefined || text === '' || text === 'never') return undefined;
  return messageTtlOf(text);
}

async function call<Answer>(requests: JetStreamRequests, subject: string, request: object): Promise<Answer> {
  const [response] = await requests.gather(subject, request, 2 * fetchTimeoutMs, () => true);
  if (response === undefined) throw new Error(`no response to $JS.API.${subject}`);
  if (response.noResponders) throw new Error('the server or the account has no JetStream');
  const answer = JSON.parse(response.payload.toString()) as Answer & { readonly error?: ApiError };
  if (answer.error !== undefined) throw Object.assign(new Error(answer.error.description), answer.error);
  return answer;
}

async function* entriesOf(requests: JetStreamRequests, bucket: string): AsyncGenerator<JetStreamEntry> {
  const stream = `KV_${bucket}`;
  const { config, state } = await call<StreamInfo>(requests, `STREAM.INFO.${stream}`, {});
  if (state.messages === 0) return;
  const { name } = await call<{ readonly name: string }>(requests, `CONSUMER.CREATE.${stream}`, {
    stream_name: stream,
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
  const next = `CONSUMER.MSG.NEXT.${stream}.${name}`;
  const pull = { batch: messagesPerPage, expires: fetchTimeoutMs * nanosPerMs };
  const endsPage = (message: BusMessage, count: number): boolean =>
    count === messagesPerPage || (deliveryOf(message)?.pending ?? 0) === 0;
  for (let sequence = 0; ; ) {
    let count = 0;
    for (const message of await requests.gather(next, pull, 2 * fetchTimeoutMs, endsPage)) {
      const delivery = deliveryOf(message);
      if (delivery === undefined) continue;
      count++;
      // The consumer resends nothing that was lost with a connection, or arrived after its page had timed out.
      if (delivery.sequence !== ++sequence) throw new Error('messages were lost on the way, so keys would be missing');
      const { subject, payload, headers = {}, hasBadHeaders } = message;
      if (hasBadHeaders === true) throw new Error(`the headers of ${subject} are malformed or too long`);
      if (!headers['KV-Operation'] && !headers['Nats-Marker-Reason']) {
        const ttlMs =
          messageTtlMs(headers['Nats-TTL']) ?? (config.max_age > 0 ? config.max_age / nanosPerMs : undefined);
        yield {
          key: Buffer.from(subject.replace(/^\$KV\.[^.]+\./, '')),
          value: Buffer.from(payload),
          expiresAtMs: ttlMs === undefined ? undefined : Math.ceil(delivery.storedAtMs + ttlMs),
        };
      }
      if (delivery.pending === 0) return;
    }
    if (count === 0) throw new RingraftError('TIMEOUT', `JetStream sends nothing more of ${bucket}`);
  }
}

/** Yields every key with its latest value. A key that changes meanwhile has either its old or its new value. */
export async function* readJetStreamBucket(options: NatsOptions, bucket: string): AsyncGenerator<JetStreamEntry> {
  if (!/^[-\w]+$/.test(bucket)) throw new RingraftError('BAD_REQUEST', `no bucket of JetStream is called ${bucket}`);
  const bus = await connectNats(options, ['client']);
  try {
    yield* entriesOf(new JetStreamRequests(bus), bucket);
  } catch (cause) {
    if (cause instanceof RingraftError) throw cause;
    const isMissing = (cause as ApiError).err_code === streamNotFound;
    const what = isMissing ? 'there is no such bucket' : messageOf(cause);
    throw new RingraftError(isMissing ? 'NOT_FOUND' : 'UNREACHABLE', `JetStream, bucket ${bucket}: ${what}`, { cause });
  } finally {
    await bus.close();
  }
}
