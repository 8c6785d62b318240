/** Requests to the API of real JetStream, and the messages that its consumers deliver. */
import { systemClock } from '../../../base/index.js';
import type { Bus, BusHeaders, BusMessage } from '../bus.js';
import { gather } from '../request-reply.js';

export const nanosPerMs = 1_000_000;

export type ApiError = { readonly code: number; readonly err_code?: number; readonly description: string };
export const streamNotFoundCode = 10059;

/** `sequence` counts the consumer's deliveries from 1, and `pending` those that remain. */
export type Delivery = {
  readonly sequence: number;
  readonly streamSequence: number;
  readonly storedAtMs: number;
  readonly pending: number;
};

/**
 * Reads the facts of a delivery from the subject for acknowledgements. Its long form
 * has a domain and an account before the stream. Returns undefined for a status message, which has no such subject.
 */
export function parseDelivery({ replyTo }: BusMessage): Delivery | undefined {
  const tokens = replyTo?.split('.');
  if (tokens === undefined) return undefined;
  const timestampIndex = tokens.length === 9 ? 7 : 9;
  return {
    streamSequence: Number(tokens[timestampIndex - 2]),
    sequence: Number(tokens[timestampIndex - 1]),
    // A number cannot hold the nanoseconds, and might be rounded up to the next millisecond.
    storedAtMs: Number(tokens[timestampIndex]?.slice(0, -3)) / 1000,
    pending: Number(tokens[timestampIndex + 1]),
  };
}

export type StreamMessage = {
  readonly sequence: number;
  readonly storedAtMs: number;
  readonly subject: string;
  readonly payload: Buffer;
  /** Undefined if they are malformed or too long. */
  readonly headers: BusHeaders | undefined;
};

export const toStreamMessage = (
  { subject, payload, headers = {}, hasBadHeaders }: BusMessage,
  { streamSequence: sequence, storedAtMs }: Delivery,
): StreamMessage => ({ sequence, storedAtMs, subject, payload, headers: hasBadHeaders ? undefined : headers });

export class JetStreamRequests {
  private readonly inFlight = new Set<AbortController>();
  readonly prefix: string;

  constructor(
    private readonly bus: Bus,
    domain?: string,
  ) {
    this.prefix = domain === undefined ? '$JS.API' : `$JS.${domain}.API`;
  }

  /** Ends the requests in flight as their timeouts would. */
  abortAll(): void {
    for (const request of this.inFlight) request.abort();
  }

  /**
   * Collects the responses until `isLast` holds for one, or until the timeout. With `idleTimeoutMs`, each response replaces the
   * timeout by that time. Rejects with DENIED.
   */
  gather(
    subject: string,
    request: object | undefined,
    timeoutMs: number,
    isLast: (message: BusMessage, count: number) => boolean,
    idleTimeoutMs?: number,
  ): Promise<readonly BusMessage[]> {
    const abortController = new AbortController();
    this.inFlight.add(abortController);
    return gather(this.bus, systemClock, {
      subject: `${this.prefix}.${subject}`,
      mappedSubject: `$JS.API.${subject}`,
      payload: Buffer.from(JSON.stringify(request) ?? ''),
      timeoutMs,
      signal: abortController.signal,
      parse: (message) => message,
      waitMsAfter: (message, count) => (isLast(message, count) ? 0 : idleTimeoutMs),
    }).finally(() => this.inFlight.delete(abortController));
  }
}
