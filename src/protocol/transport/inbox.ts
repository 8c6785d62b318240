/**
 * The client's single reply subscription. Batch results arrive on `<inbox>.<node number>-<epoch>` (see `NodeLink`), and
 * responses to single requests on `<inbox>.r<number>`.
 */
import { assert, type Clock, type Happened, RingraftError, type Timer } from '../../base/index.js';
import { inParts, isPart, PartJoiner } from '../wire/index.js';
import type { Bus, BusHeaders, BusMessage, BusSubscription } from './bus.js';

type Waiting = {
  readonly subject: string;
  timer: Timer;
  copyTimer?: Timer;
  /** The `happened` to report if the request gets no response. */
  readonly happened: Happened;
  readonly resolve: (message: BusMessage) => void;
  readonly reject: (error: RingraftError) => void;
  /** The JetStream stream that captured the request and acknowledged it, if any. */
  stream: string | undefined;
  /** The parts of the response that have arrived, if it is larger than a message. */
  parts: PartJoiner | undefined;
};

/** The stream name, if the payload is a JetStream publish acknowledgement. No response of a node starts like one. */
export const streamIn = (payload: Buffer): string | undefined =>
  payload[0] === leftBrace ? /^\{"stream":\s*"([^"]+)"/.exec(payload.subarray(0, 300).toString())?.[1] : undefined;

const leftBrace = 0x7b;
const letterR = 0x72;

/** The suffix of a timeout message when only a JetStream stream responded. */
export const streamWords = (stream: string, subject: string): string =>
  `; only the JetStream stream ${stream} responded: remove ${subject} from its subjects`;

/** The message of a timeout after the response had begun to arrive. */
export const missingPartsWords = (subject: string, timeoutMs: number): string =>
  `only some parts of the response on ${subject} arrived within ${Math.round(timeoutMs)} ms. It is larger than max_payload: raise the timeout, and let NATS allow several responses to one request (allow_responses, response_type)`;

/** Whether the error is the NATS "no responders" status. */
export const isNoResponders = (error: unknown): boolean =>
  error instanceof RingraftError && error.code === 'UNREACHABLE' && error.fields.noResponders === true;

export class Inbox {
  private readonly root: string;
  private readonly tokenAt: number;
  private readonly subscription: BusSubscription;
  private readonly waiting = new Map<string, Waiting>();
  private nextRequest = 0;
  /** When a part of any response last arrived. Other responses may be queued behind the rest of that one. */
  private lastPartMs = Number.NEGATIVE_INFINITY;
  private onResults: (token: string, message: BusMessage) => void = () => {};
  private closed = false;
  /** See `ServingCluster.route`. Requests for a node or for the manager pass their subject through it. */
  route: (subject: string) => string = (subject) => subject;
  /** The headers of requests that change state. */
  commandHeaders: () => BusHeaders | undefined = () => undefined;

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
  ) {
    this.root = bus.newInbox();
    this.tokenAt = this.root.length + 1;
    const subject = `${this.root}.*`;
    bus.onError((lane, error) => {
      if (lane === 'client' && error.code === 'DENIED') this.refuse(error, subject);
    });
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  /** Sets the handler for all messages whose token does not begin with `r`. */
  handleResults(handler: (token: string, message: BusMessage) => void): void {
    this.onResults = handler;
  }

  subjectOf(token: string): string {
    return `${this.root}.${token}`;
  }

  private receive(message: BusMessage): void {
    const { subject } = message;
    if (subject.charCodeAt(this.tokenAt) !== letterR) {
      this.onResults(subject.slice(this.tokenAt), message);
      return;
    }
    const isParted = isPart(message.payload);
    if (isParted) this.lastPartMs = this.clock.nowMs();
    const waiting = this.waiting.get(subject);
    if (waiting === undefined) return;
    const stream = streamIn(message.payload);
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      waiting.stream = stream;
      return;
    }
    if (isParted) waiting.parts ??= new PartJoiner();
    const payload = waiting.parts === undefined ? message.payload : waiting.parts.take(message.payload);
    if (payload === undefined) return;
    this.remove(subject, waiting);
    if (message.noResponders) {
      const fields = { subject: waiting.subject, noResponders: true };
      waiting.reject(new RingraftError('UNREACHABLE', `no responders on ${waiting.subject}`, { fields }));
    } else {
      waiting.resolve(payload === message.payload ? message : { ...message, payload });
    }
  }

  /** Fails requests at once when NATS denies publishing them or subscribing to their responses. */
  private refuse(error: RingraftError, ownSubject: string): void {
    const { subject } = error.fields;
    for (const [replyTo, waiting] of this.waiting) {
      if (subject !== ownSubject && subject !== waiting.subject) continue;
      this.remove(replyTo, waiting);
      // If only the reply subscription is denied, the request was still delivered.
      const happened = subject === ownSubject ? waiting.happened : 'no';
      const { code, message, fields } = error;
      waiting.reject(happened === 'no' ? error : new RingraftError(code, message, { happened, fields, cause: error }));
    }
  }

  /** Like `request`, for a JSON request to a node's admin subject, which is sent in parts if it is larger than a message. */
  requestInParts(subject: string, payload: Buffer, timeoutMs: number, isOrder: boolean): Promise<BusMessage> {
    return this.request(subject, inParts(payload, this.bus.maxPayloadBytes), timeoutMs, isOrder);
  }

  /**
   * Sends one request and resolves with its response, whose payload may be kept. Rejects with UNREACHABLE at once if
   * the subject has no responders, with TIMEOUT after `timeoutMs`, with DENIED if NATS does not permit it, and with
   * CLOSED if the client is closed.
   * - `isOrder`: the request changes state, so without a response its outcome is unknown.
   * - `copyIntervalMs`: the request is resent at this interval, and the first response wins.
   * - `maxMs`: `timeoutMs` starts again whenever a part arrives, up to this time in all. No copies are sent meanwhile.
   * - `graceMs`: called whenever the time is up. It returns how much longer to wait, or 0.
   */
  request(
    subject: string,
    payload: Buffer | readonly Buffer[],
    timeoutMs: number,
    isOrder = false,
    copyIntervalMs?: number,
    maxMs = timeoutMs,
    graceMs?: () => number,
  ): Promise<BusMessage> {
    const happened = isOrder ? 'unknown' : 'no';
    return new Promise((resolve, reject) => {
      if (this.closed) {
        reject(new RingraftError('CLOSED', 'the client is closed'));
        return;
      }
      // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
      const { refusal } = this.subscription;
      if (refusal !== undefined) {
        reject(refusal);
        return;
      }
      const replyTo = this.subjectOf(`r${this.nextRequest++}`);
      const sentMs = this.clock.nowMs();
      let dueMs = sentMs + timeoutMs;
      const expire = (): void => {
        const laterMs = Math.max(Math.min(this.lastPartMs + timeoutMs, sentMs + maxMs), dueMs + (graceMs?.() ?? 0));
        if (laterMs > dueMs) {
          dueMs = laterMs;
          waiting.timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), expire);
          return;
        }
        this.remove(replyTo, waiting);
        const { stream } = waiting;
        const isIncomplete = waiting.parts !== undefined;
        const also = stream === undefined ? '' : streamWords(stream, subject);
        const message = isIncomplete
          ? missingPartsWords(subject, timeoutMs)
          : `no response on ${subject} within ${Math.round(timeoutMs)} ms${also}`;
        const fields = { subject, ...(stream === undefined ? {} : { stream }), ...(isIncomplete && { isIncomplete }) };
        reject(new RingraftError('TIMEOUT', message, { happened, fields }));
      };
      const timer = this.clock.after(Math.max(0, timeoutMs), expire);
      const waiting: Waiting = { subject, timer, happened, resolve, reject, stream: undefined, parts: undefined };
      this.waiting.set(replyTo, waiting);
      const headers = isOrder ? this.commandHeaders() : undefined;
      const send = (): void => {
        if (copyIntervalMs !== undefined) waiting.copyTimer = this.clock.after(copyIntervalMs, sendCopy);
        try {
          for (const part of Buffer.isBuffer(payload) ? [payload] : payload)
            this.bus.publish('client', subject, part, { replyTo, ...(headers && { headers }) });
        } catch (error) {
          this.remove(replyTo, waiting);
          reject(error);
        }
      };
      const sendCopy = (): void => {
        if (this.lastPartMs < sentMs - timeoutMs) send();
      };
      send();
    });
  }

  close(): void {
    assert(!this.closed, 'an inbox must be closed only once');
    this.closed = true;
    this.subscription.unsubscribe();
    for (const [replyTo, waiting] of this.waiting) {
      this.remove(replyTo, waiting);
      waiting.reject(new RingraftError('CLOSED', 'the client was closed', { happened: waiting.happened }));
    }
  }

  private remove(replyTo: string, { timer, copyTimer }: Waiting): void {
    this.waiting.delete(replyTo);
    timer.cancel();
    copyTimer?.cancel();
  }
}
