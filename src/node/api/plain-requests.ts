/**
 * The fast path of the NATS API: `get`, `put` and `del` with the key in the subject and no header but that of
 * their order. Such a request has no options to parse, and its usual response has a fixed set of headers.
 *
 * Invariant: a caller cannot tell this path from the general one. Anything unusual in a request is left to the general
 * path before any work is done, and any unusual outcome is rendered by the general path's code.
 */
import { type Clock, emptyBytes, RingraftError } from '../../base/index.js';
import {
  type BatchResult,
  callOrder,
  type DeleteResult,
  type LookUpResult,
  noOptions,
  type PutResult,
  type RingraftClient,
  type WriteOptions,
} from '../../client/core/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  missingKeyMessage,
  orderHeader,
  parseOrder,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import type { Ticket } from './admission.js';
import type { Received, Served } from './long-request.js';
import { type KeyOperation, keyOperations } from './operations.js';
import type { Responder } from './responder.js';
import { type Answer, errorAnswer, keyAnswer } from './response.js';

export type PlainRequestsParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly responder: Responder;
  /** Sends the response or the error as the general path does, and ends the request. */
  readonly settle: (received: Received, ticket: Ticket, answer: Promise<Answer>) => Promise<void>;
  /** Ends a request whose response this path has sent. */
  readonly finish: (received: Received, error?: string) => void;
};

type PlainName = 'get' | 'put' | 'del';

/** Covers the headers of every usual response. */
const headerReserveBytes = 256;
const { revision: revisionHeader, consistency: consistencyHeader, stale: staleHeader } = answerHeaders;

/** Prepared once, because a miss is common and an Error with its stack trace costs more than the read. */
const notFound = errorAnswer(
  'raw',
  new RingraftError('NOT_FOUND', missingKeyMessage, {
    fields: { served: { consistency: 'linearizable', stale: false } },
  }),
);

/** Undefined if there is another header, or the order is invalid. */
function orderIn(headers: BusHeaders): WriteOptions | undefined {
  for (const name in headers) if (name !== orderHeader) return undefined;
  try {
    return { [callOrder]: parseOrder(headers[orderHeader] ?? '', 1)[0] } as WriteOptions;
  } catch {
    return undefined;
  }
}

export class PlainRequests {
  constructor(private readonly parts: PlainRequestsParts) {}

  /** Starts the request and returns true, or returns false without any effect if it is not a plain request. */
  begin(
    served: Served,
    { subject, payload, replyTo, headers, hasBadHeaders }: BusMessage,
    ticket: Ticket,
    beganMs: number,
  ): boolean {
    const { name } = served.endpoint;
    if (hasBadHeaders === true) return false;
    if (name !== 'put' && !((name === 'get' || name === 'del') && payload.length === 0)) return false;
    const bucketAt = served.subjectRoot.length;
    const dotAt = subject.indexOf('.', bucketAt);
    if (dotAt < 0) return false;
    const key = subject.slice(dotAt + 1);
    if (unfitForSubject(key) !== undefined) return false;
    const options = headers === undefined ? noOptions : orderIn(headers);
    if (options === undefined) return false;
    const { client, settle } = this.parts;
    const bucket = subject.slice(bucketAt, dotAt);
    const received: Received = { served, replyTo, form: 'raw', beganMs, subject };
    const fail = (error: unknown): Promise<void> => settle(received, ticket, Promise.reject(error));
    if (name === 'get') void client.lookUp(bucket, key).then((found) => this.onGet(received, ticket, found), fail);
    else if (name === 'put')
      void client.put(bucket, key, payload, options).then((done) => this.onPut(received, ticket, done), fail);
    else void client.delete(bucket, key, options).then((done) => this.onDelete(received, ticket, done), fail);
    return true;
  }

  private onGet(received: Received, ticket: Ticket, served: LookUpResult): void {
    const { item } = served;
    if (
      item === undefined &&
      served.consistency === 'linearizable' &&
      !served.maybeStale &&
      served.context === undefined
    ) {
      this.respond(received, ticket, notFound.payload, notFound.headers, notFound.text);
      return;
    }
    const isUsual = item !== undefined && !item.maybeStale && item.context === undefined;
    if (!isUsual || !this.parts.responder.sendsAtOnce(item.value.length + headerReserveBytes)) {
      this.render(received, ticket, 'get', { op: 'get', result: item, served });
      return;
    }
    const headers: Record<string, string> = {
      [revisionHeader]: String(item.revision),
      [consistencyHeader]: item.consistency,
      [staleHeader]: 'false',
    };
    if (item.expiresAtMs !== undefined) headers[answerHeaders.expiresAtMs] = String(item.expiresAtMs);
    this.respond(received, ticket, item.value, headers);
  }

  private onPut(received: Received, ticket: Ticket, result: PutResult): void {
    if (result.context !== undefined) this.render(received, ticket, 'put', { op: 'put', result });
    else this.respond(received, ticket, emptyBytes, { [revisionHeader]: String(result.revision) });
  }

  private onDelete(received: Received, ticket: Ticket, result: DeleteResult): void {
    if (result.context !== undefined) {
      this.render(received, ticket, 'del', { op: 'delete', result });
      return;
    }
    const headers = { [revisionHeader]: String(result.revision), [answerHeaders.found]: String(result.found) };
    this.respond(received, ticket, emptyBytes, headers);
  }

  private respond(received: Received, ticket: Ticket, payload: Buffer, headers: BusHeaders, error?: string): void {
    ticket.leave();
    if (received.replyTo !== undefined) this.parts.responder.sendSmall(received.replyTo, payload, { headers });
    this.parts.finish(received, error);
  }

  private render(received: Received, ticket: Ticket, name: PlainName, result: BatchResult): void {
    const { show, answerBody } = keyOperations.get(name) as KeyOperation;
    // `show` throws for a missing key, which must reject the promise.
    const answer = async (): Promise<Answer> => keyAnswer('raw', show(result, this.parts.clock.wallMs()), answerBody);
    void this.parts.settle(received, ticket, answer());
  }
}
