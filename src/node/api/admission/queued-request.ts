/** A request that waits for admission, unparsed and in little memory. */
import { emptyBytes, type RingraftError } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';

/** What an API does with the requests that it submits. Exactly one of `start` and `refuse` is called for each. */
export type QueueHandler<Ticket> = {
  start(message: BusMessage, ticket: Ticket, waitedMs: number): void;
  /** The request was not executed. The error is BUSY or TIMEOUT. */
  refuse(message: BusMessage, error: RingraftError, waitedMs: number): void;
  /** The timeout that the request itself states. */
  timeoutOf?(message: BusMessage): number | undefined;
  /** The requests start in arrival order across all clients. A reply subject does not identify a connection. */
  readonly isOrdered?: boolean;
};

/** A smaller payload is copied into a string, because as a slice it would keep a whole read of the socket alive. */
const minUncopiedPayloadBytes = 32 * 1024;
/** The memory of the objects of a request, and of each header, without their text. */
const requestOverheadBytes = 256;
const headerOverheadBytes = 64;

export function queuedBytesOf({ subject, replyTo = '', payload, headers }: BusMessage): number {
  let bytes = requestOverheadBytes + subject.length + replyTo.length + payload.length;
  for (const name in headers) bytes += headerOverheadBytes + name.length + (headers[name] as string).length;
  return bytes;
}

export class QueuedRequest<Ticket> {
  next: QueuedRequest<Ticket> | undefined;
  private readonly retainedMessage: BusMessage;
  private readonly payloadText: string;

  constructor(
    readonly handler: QueueHandler<Ticket>,
    message: BusMessage,
    readonly queuedBytes: number,
    readonly arrivedMs: number,
    /** How long its caller is known or assumed to wait. */
    readonly patienceMs: number,
    /** By the timeout that the request states. An assumed one is no reason not to start it. */
    readonly expiresAtMs: number,
  ) {
    const { payload } = message;
    this.payloadText = payload.length < minUncopiedPayloadBytes ? payload.toString('latin1') : '';
    this.retainedMessage = this.payloadText === '' ? message : { ...message, payload: emptyBytes };
  }

  get payloadBytes(): number {
    return this.payloadText.length + this.retainedMessage.payload.length;
  }

  /** The message as it was submitted, with every field that its receiver attached. */
  toMessage(): BusMessage {
    return this.payloadText === ''
      ? this.retainedMessage
      : { ...this.retainedMessage, payload: Buffer.from(this.payloadText, 'latin1') };
  }

  /** Less than a millisecond cannot be passed on as a timeout. */
  isExpired(nowMs: number): boolean {
    return nowMs > this.expiresAtMs - 1;
  }
}
