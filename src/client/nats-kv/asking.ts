/** Requests to the public subjects (docs/api.md) with the key in the subject: whoever may use the key may ask so. */
import { systemClock, systemRandom } from '../../base/index.js';
import { errorHeaders, mergedHeaders, nodeHeader, requestHeaders } from '../../protocol/wire/index.js';
import type { Payload } from './codecs.js';
import { errorOf, refused } from './errors.js';
import { Resender } from './resending.js';
import type { NatsConnection, NatsHeaders } from './types.js';

/** What a node takes by itself. */
export const usualTimeoutMs = 5000;
/** So much longer its answer is waited for. */
const patience = 1.15;
const discoveryMs = 250;
const maxSpareHeaders = 16;
const writes: readonly string[] = ['put', 'del'];
/** How many times longer than for one key a node may need. */
const patienceFor: Readonly<Record<string, number>> = { scan: 2, watch: 2, count: 4 };

const decoder = new TextDecoder();
export const textOf = (bytes: Uint8Array): string => decoder.decode(bytes);

export type Question = {
  readonly operation: string;
  readonly bucket: string;
  /** A key, or the beginning of keys; undefined: the body has everything. */
  readonly key: string | undefined;
  readonly payload?: Payload | undefined;
  /** Headers; undefined is none. */
  readonly options?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
  readonly timeoutMs?: number | undefined;
  /** The response is waited for so much longer than the time-out. */
  readonly lateMs?: number;
  /** The node that is to answer, of an operation that can name one. */
  readonly node?: string | undefined;
};

/** What a node answers to service discovery. */
export type Information = {
  readonly metadata?: { readonly cluster?: string; readonly node?: string };
  readonly endpoints?: readonly { readonly name?: string; readonly subject?: string }[];
};

/** Silence is normal for such a request. Its reader asks again when it times out. */
const waitsForChanges = ({ operation, key, options }: Question): boolean =>
  operation.startsWith('watch') && (key === undefined || options?.[requestHeaders.since] !== undefined);

export type Answer = { readonly data: Uint8Array; readonly headers: ReadonlyMap<string, string> };

/** About one bucket. */
export type Ask = (question: Omit<Question, 'bucket'>) => Promise<Answer>;

/**
 * Only the client's own package can make headers, and it is not known here which one that is. But every answer has some, which nobody
 * else sees: they are emptied, and used again. No object is used by two requests at the same time.
 */
export class Asker {
  private readonly spareHeaders: NatsHeaders[] = [];

  constructor(
    readonly connection: NatsConnection,
    readonly prefix: string,
    readonly resender = new Resender(systemClock, systemRandom),
  ) {}

  /**
   * Rejects with a `JetStreamApiError` for what the store says, and with the client's own errors for everything else. `waitMs` alone limits the
   * wait without sending a header.
   */
  async ask(question: Question, waitMs = question.timeoutMs): Promise<Answer> {
    const { operation, bucket, key, payload = '', options = {}, timeoutMs, lateMs = 0, node } = question;
    // In a body it is a field.
    const isWrite = writes.includes(operation);
    const requestId = isWrite && key !== undefined ? this.resender.requestId() : undefined;
    const all =
      key === undefined
        ? {}
        : { [requestHeaders.requestId]: requestId, ...options, [requestHeaders.timeoutMs]: timeoutMs };
    const given = Object.entries({ ...all, [nodeHeader]: node }).filter(([, value]) => value !== undefined);
    const headers =
      given.length === 0 ? {} : { headers: await this.headersWith(given as [string, unknown][], question) };
    const subject = [this.prefix, operation, bucket, ...(key === undefined ? [] : [key])].join('.');
    const timeout = (waitMs ?? usualTimeoutMs) * patience + lateMs;
    let copies = 0;
    const send = (leftMs: number) => {
      copies++;
      return this.connection.request(subject, payload, { timeout: leftMs, ...headers });
    };
    const isRepeatable = !isWrite || requestId !== undefined;
    const message = await (waitsForChanges(question)
      ? send(timeout)
      : this.resender.send(send, timeout, isRepeatable, patienceFor[operation]));
    const answer = { data: message.data, headers: this.taken(message.headers) };
    if (!answer.headers.has(errorHeaders.errorCode)) return answer;
    const { error } = JSON.parse(textOf(answer.data)) as { readonly error: { readonly code?: unknown } };
    // A refusal is about one copy. Only a CONFLICT is certain to be the recorded outcome.
    throw errorOf(isWrite && copies > 1 && error.code !== 'CONFLICT' ? { ...error, happened: 'unknown' } : error);
  }

  /** The node that is first to answer service discovery; undefined: none does soon, or it is of another cluster. */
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

  /** Rejects where there is no such bucket, or one without revisions. */
  async checkBucket(bucket: string, key: string, timeoutMs: number | undefined): Promise<void> {
    const { headers } = await this.ask({ operation: 'exists', bucket, key }, timeoutMs);
    if (!headers.has(mergedHeaders.context)) return;
    throw refused(`bucket ${bucket} is leaderless: its values have no revision. The client of ringraft serves it`);
  }

  private taken(headers: NatsHeaders | undefined): ReadonlyMap<string, string> {
    if (headers === undefined) return new Map();
    const found = new Map(headers.keys().map((name) => [name, headers.get(name)]));
    if (this.spareHeaders.length < maxSpareHeaders) this.spareHeaders.push(headers);
    return found;
  }

  private async headersWith(
    given: readonly [string, unknown][],
    { bucket, key, timeoutMs }: Question,
  ): Promise<NatsHeaders> {
    if (this.spareHeaders.length === 0) await this.ask({ operation: 'exists', bucket, key: oneKeyOf(key) }, timeoutMs);
    const headers = this.spareHeaders.pop();
    if (headers === undefined) throw refused(`an answer came without headers: does a stream have ${this.prefix}.>?`);
    for (const name of headers.keys()) headers.delete(name);
    for (const [name, value] of given) headers.set(name, String(value));
    return headers;
  }
}

/** Of keys that begin so: whoever may ask for all may ask for it. */
export const oneKeyOf = (key = '>'): string => (/(?:^|\.)>$/.test(key) ? `${key.slice(0, -1)}a` : key);
