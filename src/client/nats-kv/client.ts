/**
 * The NATS API client as `ringraft/kv` uses it, with the errors that a program of `@nats-io/kv` expects. The API client
 * decides when a request is sent, batched or resent.
 *
 * Every request has its key in the subject, a form that works for any login with permission for the key.
 */
import { type Clock, emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import {
  type Abortable,
  defaultTimeoutMs,
  KeyCall,
  type Method,
  type ReadOptions,
  type ScanItem,
  type ScanOptions,
  type WriteOptions,
} from '../../protocol/calls/index.js';
import { type Bus, type BusMessage, type BusRuntime, request } from '../../protocol/transport/index.js';
import { isPart, leaderlessHeaders, orderedHeader, responseHeaders } from '../../protocol/wire/index.js';
import {
  clusterCall,
  connectRequests,
  leaderlessError,
  type Marking,
  markingOption,
  type RawRequest,
  rawCall,
  responseMarginMs,
  WatchClient,
} from '../api/index.js';
import { JetStreamApiError } from './errors.js';

/** What a node admits without queueing. */
const maxInFlight = 1024;
/** It leaves a node its default timeout, which then needs no header. */
const defaultCallTimeoutMs = defaultTimeoutMs + responseMarginMs(defaultTimeoutMs);

export type MarkedOptions = ReadOptions & WriteOptions & { readonly [markingOption]: Marking };

type KvClientDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> & {
  readonly prefix: string;
  /** Gives a timeout the class by which programs recognize it. */
  readonly toTimeoutError: (cause: RingraftError) => Promise<Error>;
};

export class KvClient {
  private readonly bus: Bus;
  readonly prefix: string;
  readonly clock: Clock;
  readonly watches: WatchClient;
  private readonly api: ReturnType<typeof connectRequests>;
  private readonly toTimeoutError: KvClientDeps['toTimeoutError'];

  constructor({ bus, clock, random, prefix, toTimeoutError }: KvClientDeps) {
    const forms = { prefersKeyForm: true };
    this.bus = bus;
    this.prefix = prefix;
    this.clock = clock;
    this.toTimeoutError = toTimeoutError;
    this.api = connectRequests(bus, { prefix, clock, random, maxInFlight }, undefined, forms);
    this.watches = new WatchClient({ bus, clock, random, prefix: async () => prefix, ...forms });
  }

  readonly rethrow = async (error: unknown): Promise<never> => {
    if (!isRingraftError(error)) throw error;
    // Without a connection, a call waits for its whole timeout.
    const isTimeout = error.code === 'TIMEOUT' || (error.code === 'UNREACHABLE' && !this.api.isConnected());
    throw isTimeout ? await this.toTimeoutError(error) : new JetStreamApiError(error);
  };

  /** Runs after the connection's earlier calls on the key. */
  call<T>(
    method: Method<T>,
    bucket: string,
    key: string,
    options: MarkedOptions,
    timeoutMs = defaultCallTimeoutMs,
    value: Buffer = emptyBytes,
  ): Promise<T> {
    return new Promise<T>((resolve, reject) =>
      this.api.intake.submit(new KeyCall(method, bucket, Buffer.from(key), value, options, timeoutMs, resolve, reject)),
    ).catch(this.rethrow);
  }

  /** Sends a request that has no place in the order of calls. */
  request(bucket: string, rawRequest: RawRequest, timeoutMs = defaultCallTimeoutMs): Promise<BusMessage> {
    const { transport } = this.api;
    return transport.exchange.request(rawCall(transport.targetOf(bucket), rawRequest), timeoutMs).catch(this.rethrow);
  }

  /** Sends a request to a subject outside the NATS API. Only a query is resent. */
  async requestFromCluster(
    subject: string,
    body: string,
    isQuery: boolean,
    timeoutMs = defaultCallTimeoutMs,
  ): Promise<Buffer> {
    const payload = Buffer.from(body);
    try {
      const first = await this.api.transport.exchange.request(clusterCall(subject, payload, isQuery), timeoutMs);
      if (!isQuery || !isPart(first)) return first;
      // The response is larger than a message, so its parts need a subscription of their own.
      const whole = await request(this.bus, this.clock, { subject, payload, timeoutMs, joinsParts: true });
      if (whole !== undefined) return whole;
      throw new RingraftError(
        'TIMEOUT',
        `parts of the response on ${subject} did not arrive within ${timeoutMs} ms; retry, or raise the timeout`,
      );
    } catch (error) {
      return this.rethrow(error);
    }
  }

  /** Rejects if the bucket does not exist or is leaderless, and so has no revisions. */
  async probe(
    bucket: string,
    key: string,
    timeoutMs: number | undefined,
  ): Promise<{ readonly isOrdered: boolean; readonly hasKey: boolean }> {
    const { headers = {} } = await this.request(bucket, { operation: 'exists', key }, timeoutMs);
    if (leaderlessHeaders.context in headers) throw new JetStreamApiError(leaderlessError(bucket));
    return { isOrdered: orderedHeader in headers, hasKey: headers[responseHeaders.found] === 'true' };
  }

  /** The caller must pass its errors to `rethrow`. */
  scanKeys(bucket: string, options: ScanOptions & Abortable): AsyncIterable<ScanItem> {
    return this.api.scan(bucket, { ...options, keysOnly: true });
  }

  /** What to wait for before the connection is closed, if anything. */
  waitForUnsentWrites(): Promise<void> | undefined {
    return this.api.intake.scheduler.waitForUnsentWrites(this.api.transport.exchange.hasHeldWrite);
  }

  /** Fails all calls with CLOSED and ends all watches. The connection has ended, so it does not wait for unsent writes. */
  close(): void {
    this.api.intake.scheduler.close();
    this.api.transport.exchange.close();
    this.watches.close();
  }
}
