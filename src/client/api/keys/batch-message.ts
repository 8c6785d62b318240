/** What all messages with several single-key operations share: their size limits, and the reading of their results. */
import { RingraftError } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { maxPublicBatchOperations, type PublicSingleKeyResponse } from '../../../protocol/wire/index.js';
import type { ClientSession } from '../../core/index.js';
import { isProtobuf } from '../dual-form-call.js';
import type { RequestAttempt } from '../exchange/attempt.js';
import type { Exchange } from '../exchange/exchange.js';
import type { PendingKeyRequest } from '../exchange/pending-request.js';
import { ReadWindow } from '../exchange/request-windows.js';
import { decodeResponse, parseError, toRingraftError } from '../responses.js';
import { nodeTimeoutMs } from '../timeouts.js';

/** The overhead of a message beyond its operations, and the space that a node reserves for each result. */
const messageOverheadBytes = 1024;
const resultReserveBytes = 256;
/** The order header must leave space for the others within `maxHeaderBytes`. */
const maxOrderHeaderLength = 6000;

/** The requests of one message. */
export class BatchContents {
  readonly requests: PendingKeyRequest[] = [];
  private bytes = 0;
  private resultBytes = 0;
  private orderHeaderLength = 0;
  private lastSequence = 0;
  private session: ClientSession | undefined;
  private isFull = false;
  private readonly capacityBytes: number;

  constructor(
    maxPayloadBytes: number,
    private readonly maxRequests = maxPublicBatchOperations,
    private readonly maxBytes = 512 * 1024,
  ) {
    this.capacityBytes = maxPayloadBytes - messageOverheadBytes;
  }

  /** Returns false if the message is full, which it then remains. The first request always fits. */
  add(pending: PendingKeyRequest): boolean {
    const { requests } = this;
    const { apiCall, call, window, session } = pending;
    this.session ??= session;
    this.bytes += apiCall.bytes;
    this.resultBytes += Math.max(resultReserveBytes, window instanceof ReadWindow ? window.estimatedResultBytes : 0);
    this.orderHeaderLength += String(call.sequence - this.lastSequence).length + 2;
    this.lastSequence = call.sequence;
    const fits =
      !this.isFull &&
      (session === undefined || session === this.session) &&
      requests.length < this.maxRequests &&
      this.bytes <= Math.min(this.maxBytes, this.capacityBytes) &&
      this.resultBytes <= this.capacityBytes &&
      this.orderHeaderLength <= maxOrderHeaderLength;
    this.isFull = !fits;
    if (!fits && requests.length > 0) return false;
    requests.push(pending);
    return true;
  }

  /** Adds all of the requests, or none. */
  addAll(requests: readonly PendingKeyRequest[]): boolean {
    const { length } = this.requests;
    if (requests.every((pending) => this.add(pending))) return true;
    this.requests.length = length;
    return false;
  }
}

/** The body of a batch. */
export function batchFieldsOf(requests: readonly PendingKeyRequest[], nowMs: number) {
  const session = requests.find((pending) => pending.session !== undefined)?.session;
  return {
    ops: requests.map(({ apiCall, deadlineMs }) => apiCall.toBatchOperation(nodeTimeoutMs(deadlineMs - nowMs))),
    session: session?.format(requests.map(({ sequence }) => sequence)) ?? null,
  };
}

export type BatchResponse = ReturnType<typeof decodeResponse<'KvBatchAnswer'>>;

/** Returns an error if the batch has failed as a whole. */
export function parseBatchResponse(
  message: BusMessage,
  subject: string,
  bucket: string,
): BatchResponse | RingraftError {
  try {
    const refusal = isProtobuf(message) ? undefined : parseError(message);
    const response = refusal ? { error: refusal } : decodeResponse('KvBatchAnswer', message, subject, true);
    return response.error ? toRingraftError(response.error, bucket) : response;
  } catch (error) {
    if (!(error instanceof RingraftError)) throw error;
    return error;
  }
}

/** Gives a request its result. If its value did not fit into the response, it is sent again. */
export function deliverResult(
  exchange: Exchange,
  attempt: RequestAttempt,
  index: number,
  result: PublicSingleKeyResponse,
): void {
  const pending = attempt.requests[index] as PendingKeyRequest | undefined;
  if (pending?.isSettled && result.error?.happened === 'no') pending.endAttempt(attempt.id, 'no');
  if (pending === undefined || pending.isSettled) return;
  // A late refusal does not end a write that was resent, so the reads after it wait for their own resend.
  if (pending.attemptId !== attempt.id && pending.batcher?.isReadAfterOpenWrite?.(pending)) return;
  const { apiCall, window } = pending;
  if (result.error?.code !== 'TOO_LARGE' || !apiCall.returnsValue) {
    exchange.onResult(pending, attempt, () => apiCall.parseResult(result));
  } else if (pending.attemptId === attempt.id) {
    const error = toRingraftError(result.error, apiCall.target.bucket);
    if (!apiCall.isWrite && pending.session !== undefined)
      pending.batcher?.onReadTooLarge?.(pending, result.error.option === 'session');
    else pending.markOverflowed(error.happened);
    if (window instanceof ReadWindow) window.onOverflow(pending);
    exchange.resendNow(pending, attempt, error);
  }
}
