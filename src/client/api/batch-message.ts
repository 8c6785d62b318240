/** What all messages with several single-key operations share: their size limits, and the reading of their results. */
import { RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { maxPublicBatch, type PublicKeyAnswer, type PublicKeyRequest } from '../../protocol/wire/index.js';
import type { Attempt } from './attempt.js';
import type { Exchange } from './exchange.js';
import { isProtobuf } from './form-call.js';
import type { PendingKeyRequest } from './pending-request.js';
import { ReadWindow } from './request-windows.js';
import { decodeAnswer, errorIn, errorOf } from './responses.js';
import { nodeTimeMs } from './times.js';

/** The overhead of a message beyond its operations, and the space that a node reserves for each result. */
const surroundingBytes = 1024;
const outcomeBytes = 256;
/** The order header must leave space for the others within `maxHeaderBytes`. */
const maxOrderLength = 6000;

/** The requests of one message. */
export class BatchContents {
  readonly requests: PendingKeyRequest[] = [];
  private bytes = 0;
  private resultBytes = 0;
  private orderLength = 0;
  private sequence = 0;
  private readonly capacityBytes: number;

  constructor(
    maxPayloadBytes: number,
    private readonly maxRequests = maxPublicBatch,
    private readonly maxBytes = 512 * 1024,
  ) {
    this.capacityBytes = maxPayloadBytes - surroundingBytes;
  }

  /** Returns false if the message is full, which it then remains. The first request always fits. */
  add(pending: PendingKeyRequest): boolean {
    const { requests } = this;
    const { apiCall, call, window } = pending;
    this.bytes += apiCall.bytes;
    this.resultBytes += Math.max(outcomeBytes, window instanceof ReadWindow ? window.resultBytes : 0);
    this.orderLength += String(call.sequence - this.sequence).length + 2;
    this.sequence = call.sequence;
    const fits =
      requests.length < this.maxRequests &&
      this.bytes <= Math.min(this.maxBytes, this.capacityBytes) &&
      this.resultBytes <= this.capacityBytes &&
      this.orderLength <= maxOrderLength;
    if (!fits && requests.length > 0) return false;
    requests.push(pending);
    return true;
  }
}

export const operationsOf = (requests: readonly PendingKeyRequest[], nowMs: number): PublicKeyRequest[] =>
  requests.map(({ apiCall, deadlineMs }) => apiCall.operation(nodeTimeMs(deadlineMs - nowMs)));

export type BatchResponse = ReturnType<typeof decodeAnswer<'KvBatchAnswer'>>;

/** Returns an error if the batch has failed as a whole. */
export function batchResponseIn(message: BusMessage, subject: string, bucket: string): BatchResponse | RingraftError {
  try {
    const refusal = isProtobuf(message) ? undefined : errorIn(message);
    const response = refusal ? { error: refusal } : decodeAnswer('KvBatchAnswer', message, subject, true);
    return response.error ? errorOf(response.error, bucket) : response;
  } catch (error) {
    if (!(error instanceof RingraftError)) throw error;
    return error;
  }
}

/** Gives a request its result. If its value did not fit into the response, it is sent again. */
export function takeResult(exchange: Exchange, attempt: Attempt, at: number, result: PublicKeyAnswer): void {
  const pending = attempt.requests[at] as PendingKeyRequest | undefined;
  if (pending === undefined || pending.isSettled) return;
  const { apiCall, window } = pending;
  if (result.error?.code !== 'TOO_LARGE' || !apiCall.returnsValue) {
    exchange.onResult(pending, attempt, () => apiCall.readResult(result));
  } else if (pending.awaited === attempt.number) {
    pending.overflows++;
    if (window instanceof ReadWindow) window.onOverflow(pending);
    exchange.redirect(pending, errorOf(result.error, apiCall.place.bucket));
  }
}
