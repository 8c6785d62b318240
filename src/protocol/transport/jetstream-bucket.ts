/** Reads a JetStream key-value bucket, for migration to Ringraft. */
import { messageOf, messageTtlOf, RingraftError } from '../../base/index.js';
import type { NatsConnection } from './nats-client.js';
import { type LaneEvents, NatsLane } from './nats-lane.js';
import type { NatsOptions } from './nats-options.js';

export type JetStreamEntry = {
  readonly key: Buffer;
  readonly value: Buffer;
  /** In milliseconds since 1970. Undefined if the entry never expires. */
  readonly expiresAtMs: number | undefined;
};

const nanosPerMs = 1_000_000;
const fetchTimeoutMs = 5000;
/** The fetch size. It is small because each message may be a mebibyte. */
const messagesPerPage = 64;
/** The server deletes a consumer that has been inactive for this long. */
const consumerIdleMs = 60_000;

const ignoredEvents: LaneEvents = { connectionChanged: () => {}, failed: () => {}, limitChanged: () => {} };

/** Parses a per-message TTL (NATS 2.11 and later), which is a duration or seconds. */
function messageTtlMs(text: string | undefined): number | undefined {
  if (text === undefined || text === '' || text === 'never') return undefined;
  return messageTtlOf(text);
}

/** Yields every key with its latest value. A key that changes meanwhile has either its old or its new value. */
export async function* readJetStreamBucket(options: NatsOptions, bucket: string): AsyncGenerator<JetStreamEntry> {
  if (!/^[-\w]+$/.test(bucket)) throw new RingraftError('BAD_REQUEST', `no bucket of JetStream is called ${bucket}`);
  const lane = new NatsLane('client', options, ignoredEvents);
  const stream = `KV_${bucket}`;
  try {
    await lane.open();
    const connection = lane.connection as NatsConnection;
    const manager = await connection.jetstreamManager();
    const { config, state } = await manager.streams.info(stream);
    if (state.messages === 0) return;
    const { name } = await manager.consumers.add(stream, {
      deliver_policy: 'last_per_subject' as never,
      ack_policy: 'none' as never,
      // A mirror has no subjects of its own.
      filter_subject: config.subjects?.[0] ?? '>',
      inactive_threshold: consumerIdleMs * nanosPerMs,
      mem_storage: true,
      num_replicas: 1,
    });
    const consumer = await connection.jetstream().consumers.get(stream, name);
    for (let pending = 1; pending > 0; ) {
      let count = 0;
      for await (const message of await consumer.fetch({ max_messages: messagesPerPage, expires: fetchTimeoutMs })) {
        count++;
        ({ pending } = message.info);
        const { headers } = message;
        const isGone = (headers?.get('KV-Operation') ?? '') !== '' || (headers?.get('Nats-Marker-Reason') ?? '') !== '';
        if (!isGone) {
          const ttlMs =
            messageTtlMs(headers?.get('Nats-TTL')) ?? (config.max_age > 0 ? config.max_age / nanosPerMs : undefined);
          const storedAtMs = message.info.timestampNanos / nanosPerMs;
          yield {
            key: Buffer.from(message.subject.replace(/^\$KV\.[^.]+\./, '')),
            value: Buffer.from(message.data),
            expiresAtMs: ttlMs === undefined ? undefined : Math.ceil(storedAtMs + ttlMs),
          };
        }
        if (pending === 0) break;
      }
      if (count === 0) throw new RingraftError('TIMEOUT', `JetStream sends nothing more of ${bucket}`);
    }
  } catch (cause) {
    if (cause instanceof RingraftError) throw cause;
    const isMissing = /stream not found/i.test(messageOf(cause));
    const what = isMissing ? 'there is no such bucket' : messageOf(cause);
    throw new RingraftError(isMissing ? 'NOT_FOUND' : 'UNREACHABLE', `JetStream, bucket ${bucket}: ${what}`, { cause });
  } finally {
    await lane.close();
  }
}
