/** A request that waits for admission, unparsed and in little memory. */
import { emptyBytes, type RingraftError } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';

/** What an API does with the requests that it submits. Exactly one of `start` and `refuse` is called for each. */
export type QueueHandler<Ticket> = {
  start(message: BusMessage, ticket: Ticket, waitedMs: number): void;
  /** The request was not executed. The error is BUSY or TIMEOUT. The message may have lost its payload. */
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

/** The required fields of `BusMessage`. */
const bareFieldCount = 5;

/** Whether a message is just its subjects and its payload, as most are. */
function isBare(message: BusMessage): boolean {
  let fieldCount = 0;
  for (const _ in message) fieldCount++;
  return fieldCount === bareFieldCount && message.headers === undefined && !message.noResponders;
}

/** The garbage collector visits every object of every waiting request, so a request consists of as few as possible. */
export class QueuedRequest<Ticket> {
  next: QueuedRequest<Ticket> | undefined;
  private readonly subject: string;
  private readonly replyTo: string | undefined;
  private readonly payloadText: string;
  /** Undefined if the three fields above are all of the message. */
  private readonly retainedMessage: BusMessage | undefined;

  constructor(
    readonly handler: QueueHandler<Ticket>,
    message: BusMessage,
    readonly queuedBytes: number,
    readonly arrivedMs: number,
    /** How long its caller is known or assumed to wait. */
    readonly patienceMs: number,
    /** The timeout that the request states. An assumed one is no reason not to start it. */
    private readonly timeoutMs: number,
  ) {
    const { payload } = message;
    const isCopied = payload.length < minUncopiedPayloadBytes;
    this.subject = message.subject;
    this.replyTo = message.replyTo;
    this.payloadText = isCopied ? payload.toString('latin1') : '';
    this.retainedMessage = !isCopied ? message : isBare(message) ? undefined : { ...message, payload: emptyBytes };
  }

  get payloadBytes(): number {
    return this.payloadText.length + (this.retainedMessage?.payload.length ?? 0);
  }

  get expiresAtMs(): number {
    return this.arrivedMs + this.timeoutMs;
  }

  /** The message as it was submitted, with every field that its receiver attached. */
  toMessage(needsPayload: boolean): BusMessage {
    const { subject, replyTo, payloadText, retainedMessage } = this;
    if (retainedMessage !== undefined && payloadText === '') return retainedMessage;
    const payload = payloadText === '' || !needsPayload ? emptyBytes : Buffer.from(payloadText, 'latin1');
    // With the shape of a message that has not waited, the code that V8 has optimized for those stays valid.
    return retainedMessage === undefined
      ? { subject, payload, replyTo, headers: undefined, noResponders: false }
      : { ...retainedMessage, payload };
  }

  /** Less than a millisecond cannot be passed on as a timeout. */
  isExpired(nowMs: number): boolean {
    return nowMs > this.expiresAtMs - 1;
  }
}
