/**
 * The client's single reply subscription. Batch results arrive on `<inbox>.<node number>-<epoch>` (see `NodeLink`), and
 * responses to single requests on `<inbox>.r<number>`.
 */
import {
  assert,
  type Clock,
  type Happened,
  hasCode,
  noResponseCodes,
  RingraftError,
  type Timer,
  withDeadline,
} from '../../base/index.js';
import { isPart, PartJoiner, splitIntoParts } from '../wire/index.js';
import type { Bus, BusHeaders, BusMessage, BusSubscription, ServerPlacer, ServerResponse } from './bus.js';

type InboxRequest = {
  readonly subject: string;
  timer: Timer;
  resendTimer?: Timer;
  /** The `happened` to report if the request gets no response. */
  readonly happened: Happened;
  readonly resolve: (message: BusMessage) => void;
  readonly reject: (error: RingraftError) => void;
  /** The JetStream stream that captured the request and acknowledged it, if any. */
  stream: string | undefined;
  /** The parts of the response that have arrived, if it is larger than a message. */
  partJoiner: PartJoiner | undefined;
};

/** The stream name, if the payload is a JetStream publish acknowledgement. No response of a node starts like one. */
export const ackedStreamName = (payload: Buffer): string | undefined =>
  payload[0] === leftBrace ? /^\{"stream":\s*"([^"]+)"/.exec(payload.subarray(0, 300).toString())?.[1] : undefined;

/** A request that has had no response for this long is sent through the other nats-servers too. */
const ownServerHeadStartMs = 300;
const leftBrace = 0x7b;
const letterR = 0x72;

/** The suffix of a timeout message when only a JetStream stream responded. */
export const streamCaptureMessage = (stream: string, subject: string): string =>
  `; only the JetStream stream ${stream} responded: remove ${subject} from its subjects`;

/** The message of a timeout after the response had begun to arrive. */
export const missingPartsMessage = (subject: string, timeoutMs: number): string =>
  `only some parts of the response on ${subject} arrived within ${Math.round(timeoutMs)} ms. It is larger than max_payload: raise the timeout, and let NATS allow several responses to one request (allow_responses, response_type)`;

/** Whether the error is the NATS "no responders" status. */
export const isNoResponders = (error: unknown): boolean =>
  error instanceof RingraftError && error.code === 'UNREACHABLE' && error.fields.noResponders === true;

export class Inbox {
  private readonly inboxSubject: string;
  private readonly tokenOffset: number;
  private readonly subscription: BusSubscription;
  private readonly pendingRequests = new Map<string, InboxRequest>();
  private nextRequestNumber = 0;
  /** When a part of any response last arrived. Other responses may be queued behind the rest of that one. */
  private lastResponsePartMs = Number.NEGATIVE_INFINITY;
  private onResults: (token: string, message: BusMessage) => void = () => {};
  private isClosed = false;
  /** See `ServingCluster.scopeSubject`. Requests for a node or for the manager pass their subject through it. */
  route: (subject: string) => string = (subject) => subject;
  /** The headers of requests that change state. */
  commandHeaders: () => BusHeaders | undefined = () => undefined;

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
  ) {
    this.inboxSubject = bus.newInbox();
    this.tokenOffset = this.inboxSubject.length + 1;
    const subject = `${this.inboxSubject}.*`;
    bus.onError((lane, error) => {
      if (lane === 'client' && error.code === 'DENIED') this.rejectDenied(error, subject);
    });
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  /** Sets the handler for all messages whose token does not begin with `r`. */
  handleResults(handler: (token: string, message: BusMessage) => void): void {
    this.onResults = handler;
  }

  subjectOf(token: string): string {
    return `${this.inboxSubject}.${token}`;
  }

  private receive(message: BusMessage): void {
    const { subject } = message;
    if (subject.charCodeAt(this.tokenOffset) !== letterR) {
      this.onResults(subject.slice(this.tokenOffset), message);
      return;
    }
    const isPartMessage = isPart(message.payload);
    if (isPartMessage) this.lastResponsePartMs = this.clock.nowMs();
    const pending = this.pendingRequests.get(subject);
    if (pending === undefined) return;
    const stream = ackedStreamName(message.payload);
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      pending.stream = stream;
      return;
    }
    if (isPartMessage) pending.partJoiner ??= new PartJoiner();
    const payload = pending.partJoiner === undefined ? message.payload : pending.partJoiner.accept(message.payload);
    if (payload === undefined) return;
    this.remove(subject, pending);
    if (message.noResponders) {
      const fields = { subject: pending.subject, noResponders: true };
      pending.reject(new RingraftError('UNREACHABLE', `no responders on ${pending.subject}`, { fields }));
    } else {
      pending.resolve(payload === message.payload ? message : { ...message, payload });
    }
  }

  /** Fails requests at once when NATS denies publishing them or subscribing to their responses. */
  private rejectDenied(error: RingraftError, inboxWildcard: string): void {
    const { subject } = error.fields;
    for (const [replyTo, pending] of this.pendingRequests) {
      if (subject !== inboxWildcard && subject !== pending.subject) continue;
      this.remove(replyTo, pending);
      // If only the reply subscription is denied, the request was still delivered.
      const happened = subject === inboxWildcard ? pending.happened : 'no';
      const { code, message, fields } = error;
      pending.reject(happened === 'no' ? error : new RingraftError(code, message, { happened, fields, cause: error }));
    }
  }

  /** @internal */
  get placer(): ServerPlacer | undefined {
    return this.bus.placer;
  }

  /**
   * @internal Like `request`, for a question whose lack of a response would be taken for a dead node. That node may be on
   * the other side of a partition.
   */
  async askThroughAnyServer(subject: string, payload: Buffer, timeoutMs: number): Promise<ServerResponse> {
    const { clock, placer } = this;
    const ownResponse = this.request(subject, payload, timeoutMs).then((message) => ({ message }));
    if (placer === undefined) return ownResponse;
    const stop = new AbortController();
    const timer = clock.after(timeoutMs, () => stop.abort());
    const ownOutcome = ownResponse.then(
      () => stop.abort(),
      (error: unknown) => hasCode(error, noResponseCodes) || stop.abort(),
    );
    await withDeadline<unknown>(clock, Math.min(ownServerHeadStartMs, timeoutMs / 2), ownOutcome, undefined);
    const response = await placer.askEveryServer(subject, payload, stop.signal);
    timer.cancel();
    if (response === undefined) return ownResponse;
    // A node that was only slow responds to all copies at once.
    const lateResponse = await withDeadline(
      clock,
      ownServerHeadStartMs,
      ownResponse.catch(() => undefined),
      undefined,
    );
    if (lateResponse === undefined && response.server !== undefined) void placer.review();
    return lateResponse ?? response;
  }

  /** Like `request`, for a JSON request to a node's admin subject, which is sent in parts if it is larger than a message. */
  requestInParts(subject: string, payload: Buffer, timeoutMs: number, isCommand: boolean): Promise<BusMessage> {
    return this.request(subject, splitIntoParts(payload, this.bus.maxPayloadBytes), timeoutMs, isCommand);
  }

  /**
   * Sends one request and resolves with its response, whose payload may be kept. Rejects with UNREACHABLE at once if
   * the subject has no responders, with TIMEOUT after `timeoutMs`, with DENIED if NATS does not permit it, and with
   * CLOSED if the client is closed.
   * - `isCommand`: the request changes state, so without a response its outcome is unknown.
   * - `resendIntervalMs`: the request is resent at this interval, and the first response wins.
   * - `maxTotalMs`: `timeoutMs` starts again whenever a part arrives, up to this time in all. No copies are sent meanwhile.
   * - `graceMs`: called whenever the time is up. It returns how much longer to wait, or 0.
   */
  request(
    subject: string,
    payload: Buffer | readonly Buffer[],
    timeoutMs: number,
    isCommand = false,
    resendIntervalMs?: number,
    maxTotalMs = timeoutMs,
    graceMs?: () => number,
  ): Promise<BusMessage> {
    const happened = isCommand ? 'unknown' : 'no';
    return new Promise((resolve, reject) => {
      if (this.isClosed) {
        reject(new RingraftError('CLOSED', 'the client is closed'));
        return;
      }
      // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
      const { refusal } = this.subscription;
      if (refusal !== undefined) {
        reject(refusal);
        return;
      }
      const replyTo = this.subjectOf(`r${this.nextRequestNumber++}`);
      const sentMs = this.clock.nowMs();
      let dueMs = sentMs + timeoutMs;
      const expire = (): void => {
        const extendedDueMs = Math.max(
          Math.min(this.lastResponsePartMs + timeoutMs, sentMs + maxTotalMs),
          dueMs + (graceMs?.() ?? 0),
        );
        if (extendedDueMs > dueMs) {
          dueMs = extendedDueMs;
          pending.timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), expire);
          return;
        }
        this.remove(replyTo, pending);
        const { stream } = pending;
        const isIncomplete = pending.partJoiner !== undefined;
        const streamHint = stream === undefined ? '' : streamCaptureMessage(stream, subject);
        const message = isIncomplete
          ? missingPartsMessage(subject, timeoutMs)
          : `no response on ${subject} within ${Math.round(timeoutMs)} ms${streamHint}`;
        const fields = { subject, ...(stream === undefined ? {} : { stream }), ...(isIncomplete && { isIncomplete }) };
        reject(new RingraftError('TIMEOUT', message, { happened, fields }));
      };
      const timer = this.clock.after(Math.max(0, timeoutMs), expire);
      const pending: InboxRequest = {
        subject,
        timer,
        happened,
        resolve,
        reject,
        stream: undefined,
        partJoiner: undefined,
      };
      this.pendingRequests.set(replyTo, pending);
      const headers = isCommand ? this.commandHeaders() : undefined;
      const send = (): void => {
        if (resendIntervalMs !== undefined) pending.resendTimer = this.clock.after(resendIntervalMs, resend);
        try {
          for (const part of Buffer.isBuffer(payload) ? [payload] : payload)
            this.bus.publish('client', subject, part, { replyTo, ...(headers && { headers }) });
        } catch (error) {
          this.remove(replyTo, pending);
          reject(error);
        }
      };
      const resend = (): void => {
        if (this.lastResponsePartMs < sentMs - timeoutMs) send();
      };
      send();
    });
  }

  close(): void {
    assert(!this.isClosed, 'an inbox must be closed only once');
    this.isClosed = true;
    this.subscription.unsubscribe();
    for (const [replyTo, pending] of this.pendingRequests) {
      this.remove(replyTo, pending);
      pending.reject(new RingraftError('CLOSED', 'the client was closed', { happened: pending.happened }));
    }
  }

  private remove(replyTo: string, { timer, resendTimer }: InboxRequest): void {
    this.pendingRequests.delete(replyTo);
    timer.cancel();
    resendTimer?.cancel();
  }
}
