/**
 * Requests to the NATS API (docs/api.md) with the key in the subject, a form that works for any user with permission
 * for the key.
 */
import { type Clock, type Random, systemClock, systemRandom } from '../../base/index.js';
import {
  errorHeaders,
  leaderlessHeaders,
  nodeHeader,
  orderedHeader,
  rawBatchHeader,
  requestHeaders,
} from '../../protocol/wire/index.js';
import type { Payload } from './codecs.js';
import { badRequestError, errorOfWrite, maySucceedElsewhere, withTimeoutCause } from './errors.js';
import { RequestCarrier } from './request-carrier.js';
import type { NatsConnection, NatsHeaders } from './types.js';

/** A node's default timeout. */
export const defaultTimeoutMs = 5000;
/** The client waits this many times the node's timeout, so that the node's own error can arrive. */
export const timeoutFactor = 1.15;
const discoveryTimeoutMs = 250;
const maxSpareHeaders = 16;
const writeOperations: readonly string[] = ['put', 'del', 'txn'];
/** How many times longer than a single-key request each of these operations may take. */
const timeoutFactors: Readonly<Record<string, number>> = { scan: 2, watch: 2, count: 4 };

const decoder = new TextDecoder();
export const textOf = (bytes: Uint8Array): string => decoder.decode(bytes);

export type ApiRequest = {
  readonly operation: string;
  readonly bucket: string;
  /** A key or a key prefix for the subject; undefined if the body holds the whole request. */
  readonly key: string | undefined;
  readonly payload?: Payload | undefined;
  /** The request headers. Undefined values are omitted. */
  readonly options?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
  readonly timeoutMs?: number | undefined;
  /** Extra time to wait for the response after the timeout. */
  readonly graceMs?: number;
  /** The node to address, for an operation that supports it. */
  readonly node?: string | undefined;
  /** An empty object for the headers. With it, the request is sent without a wait. */
  readonly headers?: NatsHeaders;
  /** Whether each of its writes has the header `Kv-Session`. */
  readonly hasSession?: boolean;
};

export type BucketKind = { readonly isOrdered: boolean };

/** The connections of `nats` 2 and 3 have these members too, but a program may pass a wrapper that lacks them. */
type ExtendedConnection = NatsConnection & {
  readonly info?: { readonly max_payload: number } | undefined;
  flush?(): Promise<void>;
  closed?(): Promise<unknown>;
  isClosed?(): boolean;
};

export function headerEntries(options: NonNullable<ApiRequest['options']>): [string, string][] {
  const entries: [string, string][] = [];
  for (const name in options) if (options[name] !== undefined) entries.push([name, String(options[name])]);
  return entries;
}

/** A node's response to service discovery. */
export type ServiceInfo = {
  readonly metadata?: { readonly cluster?: string; readonly node?: string };
  readonly endpoints?: readonly { readonly name?: string; readonly subject?: string }[];
};

/** Whether the request is a long poll, for which silence is normal. Its reader retries it after a timeout. */
const isLongPoll = ({ operation, key, options }: ApiRequest): boolean =>
  operation.startsWith('watch') && (key === undefined || options?.[requestHeaders.since] !== undefined);

type NatsResponse = Awaited<ReturnType<NatsConnection['request']>>;

/** Whether the response refuses a write, or all writes of a raw batch, which another node may accept. */
function isTransientRefusal({ options }: ApiRequest, { data, headers }: NatsResponse): boolean {
  if (!options?.[rawBatchHeader] && !headers?.get(errorHeaders.errorCode)) return false;
  return [JSON.parse(textOf(data))].flat().every(({ error }) => error !== undefined && maySucceedElsewhere(error));
}

export type KvResponse = {
  readonly data: Uint8Array;
  readonly headers: ReadonlyMap<string, string>;
  readonly isResent?: boolean;
};

/** Sends a request for one fixed bucket. */
export type SendRequest = (request: Omit<ApiRequest, 'bucket'>) => Promise<KvResponse>;

/**
 * Sends requests over the program's own NATS connection. Only that connection's package can create header objects, and
 * this module does not know which package it is. So it takes their class from a response. If they are plain objects, it
 * clears and reuses those of responses, which the program never sees. No object is used by two requests at once.
 */
export class Requester {
  readonly carrier: RequestCarrier;
  private readonly spareHeaders: NatsHeaders[] = [];
  private headersClass: (new () => NatsHeaders) | undefined;

  /** It holds the login. `util.inspect` and loggers cannot see a private field. */
  readonly #connection: ExtendedConnection;

  constructor(
    connection: ExtendedConnection,
    readonly prefix: string,
    readonly clock: Clock = systemClock,
    readonly random: Random = systemRandom,
  ) {
    this.#connection = connection;
    this.carrier = new RequestCarrier(clock, random, async () => connection.flush?.());
  }

  get connection(): ExtendedConnection {
    return this.#connection;
  }

  /**
   * Rejects with a `JetStreamApiError` for an error from the store, and with the NATS client's own errors otherwise.
   * `waitMs` limits the wait without sending a timeout header. `onResponseHeaders` gets the header object of the response.
   */
  async request(
    request: ApiRequest,
    waitMs = request.timeoutMs,
    onResponseHeaders = this.recycleHeaders,
  ): Promise<KvResponse> {
    const {
      operation,
      bucket,
      key,
      payload = '',
      options = {},
      timeoutMs,
      graceMs = 0,
      node,
      hasSession = false,
    } = request;
    const isWrite = writeOperations.includes(operation);
    // The timeout is a header only if the key is in the subject. In a body it is a field.
    const headerValues = key === undefined ? {} : { [requestHeaders.timeoutMs]: timeoutMs, ...options };
    const headerPairs = headerEntries({ ...headerValues, [nodeHeader]: node });
    const headers =
      headerPairs.length === 0
        ? undefined
        : (request.headers ?? this.newHeaders() ?? (await this.fetchEmptyHeaders(request)));
    for (const [name, value] of headerPairs) headers?.set(name, value);
    const subject = [this.prefix, operation, bucket, ...(key === undefined ? [] : [key])].join('.');
    const timeout = (waitMs ?? defaultTimeoutMs) * timeoutFactor + graceMs;
    let isResent = false;
    const send = (remainingMs: number, isCopy = false) => {
      isResent = isCopy;
      return this.connection.request(subject, payload, { timeout: remainingMs, ...(headers && { headers }) });
    };
    const isRepeatable = !isWrite || hasSession;
    const isRefusal = (response: NatsResponse): boolean => isWrite && isTransientRefusal(request, response);
    let message: NatsResponse;
    try {
      message = await (isLongPoll(request)
        ? send(timeout)
        : this.carrier.send(send, timeout, isRepeatable, timeoutFactors[operation], isRefusal));
    } catch (error) {
      throw withTimeoutCause(error, subject, isWrite ? 'unknown' : 'no');
    }
    const response = { data: message.data, headers: this.copyHeaders(message.headers, onResponseHeaders), isResent };
    if (!response.headers.has(errorHeaders.errorCode)) return response;
    const { error } = JSON.parse(textOf(response.data)) as { readonly error: { readonly code?: unknown } };
    throw errorOfWrite(error, isWrite && isResent);
  }

  /**
   * The first node to respond to service discovery; undefined if none responds soon or it belongs to another cluster.
   */
  async findLiveNode(): Promise<string | undefined> {
    try {
      const { data } = await this.connection.request('$SRV.INFO.ringraft', '', { timeout: discoveryTimeoutMs });
      const { metadata, endpoints = [] } = JSON.parse(textOf(data)) as ServiceInfo;
      return endpoints.some(({ subject }) => subject === `${this.prefix}.watch-at.>`) ? metadata?.node : undefined;
    } catch {
      // The caller's next request goes to any node, and reports what is wrong with the connection.
      return undefined;
    }
  }

  /** Rejects if the bucket does not exist or is leaderless, and so has no revisions. */
  async fetchBucketKind(bucket: string, key: string, timeoutMs: number | undefined): Promise<BucketKind> {
    const { headers } = await this.request({ operation: 'exists', bucket, key }, timeoutMs);
    if (!headers.has(leaderlessHeaders.context)) return { isOrdered: headers.has(orderedHeader) };
    throw badRequestError(
      `ringraft/kv cannot open bucket ${bucket}, which is leaderless and has no revisions; use connect from ringraft instead`,
    );
  }

  private readonly recycleHeaders = (headers: NatsHeaders): void => {
    // `Object` declares a parameter, as does any class that needs one.
    if (headers.constructor?.length === 0) this.headersClass = headers.constructor as new () => NatsHeaders;
    else if (this.spareHeaders.length < maxSpareHeaders) this.spareHeaders.push(headers);
  };

  private copyHeaders(
    headers: NatsHeaders | undefined,
    onResponseHeaders: (headers: NatsHeaders) => void,
  ): ReadonlyMap<string, string> {
    if (headers === undefined) return new Map();
    const headerMap = new Map(headers.keys().map((name) => [name, headers.get(name)]));
    onResponseHeaders(headers);
    return headerMap;
  }

  /** An empty header object, if one is available without a request. */
  newHeaders(): NatsHeaders | undefined {
    if (this.headersClass !== undefined) return new this.headersClass();
    const spareHeader = this.spareHeaders.pop();
    return spareHeader && clearHeaders(spareHeader);
  }

  async fetchEmptyHeaders({
    bucket,
    key,
    timeoutMs,
  }: Pick<ApiRequest, 'bucket' | 'key' | 'timeoutMs'>): Promise<NatsHeaders> {
    let headers: NatsHeaders | undefined;
    await this.request({ operation: 'exists', bucket, key: sampleKeyOf(key) }, timeoutMs, (received) => {
      headers = received;
    });
    if (headers === undefined)
      throw badRequestError(
        `received a response without headers; check that no JetStream stream captures the subjects ${this.prefix}.>`,
      );
    return clearHeaders(headers);
  }
}

function clearHeaders(headers: NatsHeaders): NatsHeaders {
  for (const name of headers.keys()) headers.delete(name);
  return headers;
}

/** A concrete key that matches the pattern, so that a user with permission for the pattern may request it. */
export const sampleKeyOf = (key = '>'): string => (/(?:^|\.)>$/.test(key) ? `${key.slice(0, -1)}a` : key);
