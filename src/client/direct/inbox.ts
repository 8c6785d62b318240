/**
 * The one subject tree on which a client hears everything: results of batches, and answers to single requests.
 *
 * Results come on `<inbox>.<node number>-<epoch>` (see `NodeLink`), answers on `<inbox>.r<number>`.
 */
import { assert, type Clock, type Happened, RingraftError, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';

type Waiting = {
  readonly subject: string;
  readonly timer: Timer;
  /** What is known of the request while it has no response. */
  readonly happened: Happened;
  readonly resolve: (message: BusMessage) => void;
  readonly reject: (error: RingraftError) => void;
  /** It keeps what was asked, and says so. */
  stream: string | undefined;
};

/** What JetStream says of a message that a stream has kept. No answer of a node begins so. */
export const streamIn = (payload: Buffer): string | undefined =>
  payload[0] === leftBrace ? /^\{"stream":\s*"([^"]+)"/.exec(payload.subarray(0, 300).toString())?.[1] : undefined;

const leftBrace = 0x7b;
const letterR = 0x72;

/** After what was said of an answer that did not come. */
export const streamWords = (stream: string, subject: string): string =>
  `; only the JetStream stream ${stream} answers: take ${subject} out of its subjects`;

/** Whether the error says that nobody listens on the subject a request went to. */
export const isNoResponders = (error: unknown): boolean =>
  error instanceof RingraftError && error.code === 'UNREACHABLE' && error.fields.noResponders === true;

export class Inbox {
  private readonly root: string;
  private readonly tokenAt: number;
  private readonly subscription: BusSubscription;
  private readonly waiting = new Map<string, Waiting>();
  private nextRequest = 0;
  private onResults: (token: string, message: BusMessage) => void = () => {};
  private closed = false;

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

  /** Where everything goes whose token does not begin with `r`. */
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
    const waiting = this.waiting.get(subject);
    if (waiting === undefined) return;
    const stream = streamIn(message.payload);
    if (stream !== undefined) {
      // The node's answer comes after it.
      waiting.stream = stream;
      return;
    }
    this.waiting.delete(subject);
    waiting.timer.cancel();
    if (message.noResponders) {
      const fields = { subject: waiting.subject, noResponders: true };
      waiting.reject(new RingraftError('UNREACHABLE', `nobody listens on ${waiting.subject}`, { fields }));
    } else {
      waiting.resolve(message);
    }
  }

  /** Who may not ask, or may not hear, need not wait for the time-out. */
  private refuse(error: RingraftError, ownSubject: string): void {
    const { subject } = error.fields;
    for (const [replyTo, waiting] of this.waiting) {
      if (subject !== ownSubject && subject !== waiting.subject) continue;
      this.waiting.delete(replyTo);
      waiting.timer.cancel();
      // A request whose response may not be heard has arrived all the same.
      const happened = subject === ownSubject ? waiting.happened : 'no';
      const { code, message, fields } = error;
      waiting.reject(happened === 'no' ? error : new RingraftError(code, message, { happened, fields, cause: error }));
    }
  }

  /**
   * One request, one answer. Rejects with UNREACHABLE at once when nobody listens on the subject, with TIMEOUT after
   * `timeoutMs`, with DENIED when NATS does not permit it, with CLOSED when the client is closed. The payload of the answer is valid as long as it is kept.
   * `isOrder`: the request changes something, so without a response it may have happened.
   * `copyIntervalMs`: the request is sent again at this interval, and the first response to any copy counts.
   */
  request(
    subject: string,
    payload: Buffer,
    timeoutMs: number,
    isOrder = false,
    copyIntervalMs?: number,
  ): Promise<BusMessage> {
    const happened = isOrder ? 'unknown' : 'no';
    return new Promise((resolve, reject) => {
      if (this.closed) {
        reject(new RingraftError('CLOSED', 'the client is closed'));
        return;
      }
      // NATS lets this user not listen to its own answers: `inboxPrefix` is missing, or another's.
      const { refusal } = this.subscription;
      if (refusal !== undefined) {
        reject(refusal);
        return;
      }
      const replyTo = this.subjectOf(`r${this.nextRequest++}`);
      const timer = this.clock.after(Math.max(0, timeoutMs), () => {
        this.waiting.delete(replyTo);
        const { stream } = waiting;
        const also = stream === undefined ? '' : streamWords(stream, subject);
        const message = `no answer on ${subject} within ${Math.round(timeoutMs)} ms${also}`;
        const fields = { subject, ...(stream === undefined ? {} : { stream }) };
        reject(new RingraftError('TIMEOUT', message, { happened, fields }));
      });
      const waiting: Waiting = { subject, timer, happened, resolve, reject, stream: undefined };
      this.waiting.set(replyTo, waiting);
      const send = (): void => {
        if (!this.waiting.has(replyTo)) return;
        try {
          this.bus.publish('client', subject, payload, { replyTo });
          if (copyIntervalMs !== undefined) this.clock.after(copyIntervalMs, send);
        } catch (error) {
          this.waiting.delete(replyTo);
          timer.cancel();
          reject(error);
        }
      };
      send();
    });
  }

  close(): void {
    assert(!this.closed, 'an inbox closes once');
    this.closed = true;
    this.subscription.unsubscribe();
    for (const { timer, happened, reject } of this.waiting.values()) {
      timer.cancel();
      reject(new RingraftError('CLOSED', 'the client was closed', { happened }));
    }
    this.waiting.clear();
  }
}
