/**
 * The fast path of the NATS API: `get`, `put` and `del` with the key in the subject and no headers but those of
 * their order and session. Such a request has no options to parse, and its usual response has a fixed set of headers.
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
  callOrderHeader,
  missingKeyMessage,
  parseCallOrder,
  parseSession,
  requestHeaders,
  responseHeaders,
  validateSubjectSuffix,
} from '../../protocol/wire/index.js';
import type { AdmissionTicket } from './admission/admission.js';
import { withSession } from './batches/batch-items.js';
import { type KeyOperationHandler, keyOperations } from './operations.js';
import { BucketSession } from './requests/session.js';
import type { Responder } from './responder.js';
import { type EncodedResponse, errorResponse, keyResponse } from './responses/response.js';
import type { EndpointBinding, ReceivedApiRequest } from './watch/long-poll-request.js';

export type FastPathDeps = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly responder: Responder;
  readonly sessionRefusal: (bucket: string) => RingraftError | undefined;
  /** Sends the response or the error as the general path does, and ends the request. */
  readonly sendOutcome: (
    request: ReceivedApiRequest,
    ticket: AdmissionTicket,
    responsePromise: Promise<EncodedResponse>,
  ) => Promise<void>;
  /** Ends a request whose response this path has sent. */
  readonly finish: (request: ReceivedApiRequest, error?: string) => void;
};

type FastPathOperation = 'get' | 'put' | 'del';

/** Covers the headers of every usual response. */
const headerReserveBytes = 256;
const { revision: revisionHeader, consistency: consistencyHeader, stale: staleHeader } = responseHeaders;

/** Prepared once, because a miss is common and an Error with its stack trace costs more than the read. */
const notFoundResponse = errorResponse(
  'raw',
  new RingraftError('NOT_FOUND', missingKeyMessage, {
    fields: { served: { consistency: 'linearizable', stale: false } },
  }),
);

/** Undefined if there is another header, or the order or the session is invalid. */
function parseOrderOptions(headers: BusHeaders, bucket: string): WriteOptions | undefined {
  for (const name in headers) if (name !== callOrderHeader && name !== requestHeaders.session) return undefined;
  const { [callOrderHeader]: orderText, [requestHeaders.session]: sessionText } = headers;
  try {
    const order = orderText === undefined ? undefined : parseCallOrder(orderText, 1)[0];
    const session = sessionText === undefined ? undefined : new BucketSession(parseSession(sessionText, 1), bucket);
    return { [callOrder]: withSession(order, session?.placeOf(0)) } as WriteOptions;
  } catch {
    return undefined;
  }
}

export class FastPathRequests {
  constructor(private readonly deps: FastPathDeps) {}

  /** Starts the request and returns true, or returns false without any effect if it is not a plain request. */
  tryStart(
    binding: EndpointBinding,
    { subject, payload, replyTo, headers, hasBadHeaders }: BusMessage,
    ticket: AdmissionTicket,
    startedMs: number,
  ): boolean {
    const { name } = binding.endpoint;
    if (hasBadHeaders === true) return false;
    if (name !== 'put' && !((name === 'get' || name === 'del') && payload.length === 0)) return false;
    const bucketStart = binding.subjectRoot.length;
    const dotIndex = subject.indexOf('.', bucketStart);
    if (dotIndex < 0) return false;
    const key = subject.slice(dotIndex + 1);
    if (validateSubjectSuffix(key) !== undefined) return false;
    const bucket = subject.slice(bucketStart, dotIndex);
    if (headers?.[requestHeaders.session] !== undefined && this.deps.sessionRefusal(bucket)) return false;
    const options = headers === undefined ? noOptions : parseOrderOptions(headers, bucket);
    if (options === undefined) return false;
    const { client, sendOutcome } = this.deps;
    const request: ReceivedApiRequest = { binding, replyTo, form: 'raw', startedMs, subject };
    const fail = (error: unknown): Promise<void> => sendOutcome(request, ticket, Promise.reject(error));
    if (name === 'get') void client.lookUp(bucket, key).then((lookup) => this.onGet(request, ticket, lookup), fail);
    else if (name === 'put')
      void client.put(bucket, key, payload, options).then((result) => this.onPut(request, ticket, result), fail);
    else void client.delete(bucket, key, options).then((result) => this.onDelete(request, ticket, result), fail);
    return true;
  }

  private onGet(request: ReceivedApiRequest, ticket: AdmissionTicket, lookup: LookUpResult): void {
    const { item } = lookup;
    if (
      item === undefined &&
      lookup.consistency === 'linearizable' &&
      !lookup.maybeStale &&
      lookup.context === undefined
    ) {
      this.respond(request, ticket, notFoundResponse.payload, notFoundResponse.headers, notFoundResponse.text);
      return;
    }
    const isSimpleHit = item !== undefined && !item.maybeStale && item.context === undefined;
    if (!isSimpleHit || !this.deps.responder.canSendImmediately(item.value.length + headerReserveBytes)) {
      this.respondViaGeneralPath(request, ticket, 'get', { op: 'get', result: item, served: lookup });
      return;
    }
    const headers: Record<string, string> = {
      [revisionHeader]: String(item.revision),
      [consistencyHeader]: item.consistency,
      [staleHeader]: 'false',
    };
    if (item.expiresAtMs !== undefined) headers[responseHeaders.expiresAtMs] = String(item.expiresAtMs);
    this.respond(request, ticket, item.value, headers);
  }

  private onPut(request: ReceivedApiRequest, ticket: AdmissionTicket, result: PutResult): void {
    if (result.context !== undefined) this.respondViaGeneralPath(request, ticket, 'put', { op: 'put', result });
    else this.respond(request, ticket, emptyBytes, { [revisionHeader]: String(result.revision) });
  }

  private onDelete(request: ReceivedApiRequest, ticket: AdmissionTicket, result: DeleteResult): void {
    if (result.context !== undefined) {
      this.respondViaGeneralPath(request, ticket, 'del', { op: 'delete', result });
      return;
    }
    const headers = { [revisionHeader]: String(result.revision), [responseHeaders.found]: String(result.found) };
    this.respond(request, ticket, emptyBytes, headers);
  }

  private respond(
    request: ReceivedApiRequest,
    ticket: AdmissionTicket,
    payload: Buffer,
    headers: BusHeaders,
    error?: string,
  ): void {
    ticket.release();
    if (request.replyTo !== undefined) this.deps.responder.sendSmall(request.replyTo, payload, { headers });
    this.deps.finish(request, error);
  }

  private respondViaGeneralPath(
    request: ReceivedApiRequest,
    ticket: AdmissionTicket,
    name: FastPathOperation,
    result: BatchResult,
  ): void {
    const { toResponseFields, answerBody } = keyOperations.get(name) as KeyOperationHandler;
    // `toResponseFields` throws for a missing key, which must reject the promise.
    const buildResponse = async (): Promise<EncodedResponse> =>
      keyResponse('raw', toResponseFields(result, this.deps.clock.wallMs()), answerBody);
    void this.deps.sendOutcome(request, ticket, buildResponse());
  }
}
