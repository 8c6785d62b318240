/**
 * Requests to the NATS API (docs/api.md) with the key in the subject, a form that works for any user with permission
 * for the key.
 */
import { type Clock, type Random, systemClock, systemRandom } from '../../base/index.js';
import {
  errorHeaders,
  keepsOrderHeader,
  markerHeaders,
  mergedHeaders,
  nodeHeader,
  orderedHeader,
  rawBatchHeader,
  requestHeaders,
} from '../../protocol/wire/index.js';
import type { Payload } from './codecs.js';
import { errorOf, refused } from './errors.js';
import { type BlockingWrite, Resender } from './resending.js';
import type { NatsConnection, NatsHeaders } from './types.js';

/** A node's default timeout. */
export const usualTimeoutMs = 5000;
/** The client waits this many times the node's timeout, so that the node's own error can arrive. */
export const timeoutFactor = 1.15;
const discoveryMs = 250;
const maxSpareHeaders = 16;
const writes: readonly string[] = ['put', 'del', 'txn'];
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
  readonly lateMs?: number;
  /** The node to address, for an operation that supports it. */
  readonly node?: string | undefined;
  /** An empty object for the headers. With it, the request is sent without a wait. */
  readonly headers?: NatsHeaders;
  readonly write?: BlockingWrite | undefined;
};

export type BucketKind = { readonly isOrdered: boolean; readonly keepsCallOrder: boolean };

/** The connections of `nats` 2 and 3 have these members too, but a program may pass a wrapper that lacks them. */
type Connection = NatsConnection & {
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
export type Information = {
  readonly metadata?: { readonly cluster?: string; readonly node?: string };
  readonly endpoints?: readonly { readonly name?: string; readonly subject?: string }[];
};

/** Whether the request is a long poll, for which silence is normal. Its reader retries it after a timeout. */
const waitsForChanges = ({ operation, key, options }: ApiRequest): boolean =>
  operation.startsWith('watch') && (key === undefined || options?.[requestHeaders.since] !== undefined);

export type Answer = { readonly data: Uint8Array; readonly headers: ReadonlyMap<string, string> };

/** Sends a request for one fixed bucket. */
export type SendRequest = (question: Omit<ApiRequest, 'bucket'>) => Promise<Answer>;

/**
 * Sends requests over the program's own NATS connection. Only that connection's package can create header objects, and
 * this module does not know which package it is. So it takes their class from a response. If they are plain objects, it
 * clears and reuses those of responses, which the program never sees. No object is used by two requests at once.
 */
export class Requester {
  readonly resender: Resender;
  private readonly spareHeaders: NatsHeaders[] = [];
  private headersClass: (new () => NatsHeaders) | undefined;

  constructor(
    readonly connection: Connection,
    readonly prefix: string,
    readonly clock: Clock = systemClock,
    readonly random: Random = systemRandom,
  ) {
    this.resender = new Resender(clock, random, async () => connection.flush?.());
  }

  /**
   * Rejects with a `JetStreamApiError` for an error from the store, and with the NATS client's own errors otherwise.
   * `waitMs` limits the wait without sending a timeout header. `keep` gets the header object of the response.
   */
  async ask(question: ApiRequest, waitMs = question.timeoutMs, keep = this.keepSpare): Promise<Answer> {
    const { operation, bucket, key, payload = '', options = {}, timeoutMs, lateMs = 0, node } = question;
    // The request id and the timeout are headers only if the key is in the subject. In a body they are fields.
    const isWrite = writes.includes(operation);
    // Dropping versions takes no request id, and a second copy would find none to count.
    const hasId =
      isWrite && key !== undefined && options[markerHeaders.dropBelow] === undefined && !options[rawBatchHeader];
    const requestId = hasId ? this.resender.requestId() : undefined;
    const all =
      key === undefined
        ? {}
        : { [requestHeaders.requestId]: requestId, [requestHeaders.timeoutMs]: timeoutMs, ...options };
    const given = headerEntries({ ...all, [nodeHeader]: node });
    const headers =
      given.length === 0 ? undefined : (question.headers ?? this.newHeaders() ?? (await this.fetchHeaders(question)));
    for (const [name, value] of given) headers?.set(name, value);
    const subject = [this.prefix, operation, bucket, ...(key === undefined ? [] : [key])].join('.');
    const timeout = (waitMs ?? usualTimeoutMs) * timeoutFactor + lateMs;
    let copies = 0;
    const send = (leftMs: number) => {
      copies++;
      return this.connection.request(subject, payload, { timeout: leftMs, ...(headers && { headers }) });
    };
    const isRepeatable = !isWrite || requestId !== undefined;
    const message = await (waitsForChanges(question)
      ? send(timeout)
      : this.resender.send(send, timeout, isRepeatable, timeoutFactors[operation], question.write));
    const answer = { data: message.data, headers: this.taken(message.headers, keep) };
    if (!answer.headers.has(errorHeaders.errorCode)) return answer;
    const { error } = JSON.parse(textOf(answer.data)) as { readonly error: { readonly code?: unknown } };
    // If a write was sent several times, another copy may have taken effect. Only a CONFLICT is certain to be the
    // outcome that the shard recorded.
    throw errorOf(isWrite && copies > 1 && error.code !== 'CONFLICT' ? { ...error, happened: 'unknown' } : error);
  }

  /**
   * The first node to respond to service discovery; undefined if none responds soon or it belongs to another cluster.
   */
  async liveNode(): Promise<string | undefined> {
    try {
      const { data } = await this.connection.request('$SRV.INFO.ringraft', '', { timeout: discoveryMs });
      const { metadata, endpoints = [] } = JSON.parse(textOf(data)) as Information;
      return endpoints.some(({ subject }) => subject === `${this.prefix}.watch-at.>`) ? metadata?.node : undefined;
    } catch {
      // The caller's next request goes to any node, and reports what is wrong with the connection.
      return undefined;
    }
  }

  /** Rejects if the bucket does not exist or is leaderless, and so has no revisions. */
  async checkBucket(bucket: string, key: string, timeoutMs: number | undefined): Promise<BucketKind> {
    const { headers } = await this.ask({ operation: 'exists', bucket, key }, timeoutMs);
    if (!headers.has(mergedHeaders.context))
      return { isOrdered: headers.has(orderedHeader), keepsCallOrder: headers.has(keepsOrderHeader) };
    throw refused(
      `ringraft/kv cannot open bucket ${bucket}, which is leaderless and has no revisions; use connect from ringraft instead`,
    );
  }

  private readonly keepSpare = (headers: NatsHeaders): void => {
    // `Object` declares a parameter, as does any class that needs one.
    if (headers.constructor?.length === 0) this.headersClass = headers.constructor as new () => NatsHeaders;
    else if (this.spareHeaders.length < maxSpareHeaders) this.spareHeaders.push(headers);
  };

  private taken(headers: NatsHeaders | undefined, keep: (headers: NatsHeaders) => void): ReadonlyMap<string, string> {
    if (headers === undefined) return new Map();
    const found = new Map(headers.keys().map((name) => [name, headers.get(name)]));
    keep(headers);
    return found;
  }

  /** An empty header object, if one is available without a request. */
  newHeaders(): NatsHeaders | undefined {
    if (this.headersClass !== undefined) return new this.headersClass();
    const spare = this.spareHeaders.pop();
    return spare && cleared(spare);
  }

  async fetchHeaders({
    bucket,
    key,
    timeoutMs,
  }: Pick<ApiRequest, 'bucket' | 'key' | 'timeoutMs'>): Promise<NatsHeaders> {
    let headers: NatsHeaders | undefined;
    await this.ask({ operation: 'exists', bucket, key: oneKeyOf(key) }, timeoutMs, (received) => {
      headers = received;
    });
    if (headers === undefined)
      throw refused(
        `received a response without headers; check that no JetStream stream captures the subjects ${this.prefix}.>`,
      );
    return cleared(headers);
  }
}

function cleared(headers: NatsHeaders): NatsHeaders {
  for (const name of headers.keys()) headers.delete(name);
  return headers;
}

/** A concrete key that matches the pattern, so that a user with permission for the pattern may request it. */
export const oneKeyOf = (key = '>'): string => (/(?:^|\.)>$/.test(key) ? `${key.slice(0, -1)}a` : key);
