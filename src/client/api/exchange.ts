/**
 * The request pipeline of the NATS API client: admission, retries and deadlines, with one subscription for all
 * responses.
 *
 * Invariants:
 * 1. A request is settled exactly once, and holds its number and its share of `maxInFlight` until then.
 * 2. A request that may have been executed is retried only if it is idempotent, such as a read or a write with a
 *    request id. An attempt that is addressed to one node may be sent several times, but is still one attempt: that
 *    node executes only the first copy.
 * 3. There is no timer per request. One sweep runs while there are any requests.
 */
import { assert, type Clock, isRingraftError, QueueDelay, type Random, RingraftError } from '../../base/index.js';
import {
  type Bus,
  type BusMessage,
  type BusSubscription,
  maxHeaderBytes,
  streamIn,
  streamWords,
} from '../../protocol/transport/index.js';
import { onceHeader, type PublicKeyAnswer } from '../../protocol/wire/index.js';
import {
  attemptTimeout,
  NumberedTable,
  nodesPerBackoffStep,
  RequestQueue,
  refusalBackoff,
  type TraceSource,
  waitingSweepIntervalMs,
} from '../core/index.js';
import type { ApiCall } from './api-call.js';
import { AutoBatcher } from './auto-batcher.js';
import { type NamedAttempt, PendingAnswer, type PendingRequest, RequestState } from './pending-request.js';
import { ReachabilityProbe } from './reachability-probe.js';
import { isPassing, marginMs, nodeTimeMs } from './times.js';

export type ExchangeParts = {
  readonly bus: Bus;
  /** The subject prefix of the NATS API: one or more tokens. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly random: Random;
  /** The maximum total weight of the requests in flight. Further requests wait. */
  readonly maxInFlight: number;
  /** Called after a reconnect. */
  readonly onConnected: () => void;
  readonly traceparent: TraceSource | undefined;
};

/**
 * The last token of a reply subject is the number of a request, or begins with one of these letters: for a response to
 * a roll call, for a node's receipt (see `ReachabilityProbe`), or for a response to a batch of `AutoBatcher`.
 */
const batchMark = 'b';
const rollCallMark = 'c';
const receiptMark = 't';
/**
 * An attempt that is addressed to one node is resent at a growing interval, which gains its initial value over this
 * many copies.
 */
const copiesPerStep = 16;

export class Exchange {
  private readonly reachability: ReachabilityProbe;
  private readonly batcher: AutoBatcher;
  private readonly root: string;
  private readonly subscription: BusSubscription;
  private readonly numbers = new NumberedTable<PendingRequest>();
  private readonly queue: RequestQueue<PendingRequest>;
  private readonly delay = new QueueDelay();
  private weight = 0;
  private sent = 0;
  private isAdmitting = false;

  constructor(private readonly parts: ExchangeParts) {
    const { bus, clock, prefix } = parts;
    this.queue = new RequestQueue(clock, (nowMs) => this.sweep(nowMs));
    this.root = bus.newInbox();
    const replyRoot = `${this.root}.${rollCallMark}`;
    this.reachability = new ReachabilityProbe({ bus, clock, prefix, replyRoot, onResult: () => this.sendWaiting() });
    this.batcher = new AutoBatcher({
      ...{ bus, clock, prefix, replyRoot: `${this.root}.${batchMark}` },
      nextOrder: () => ++this.sent,
      sendAlone: (pending) => this.send(pending),
      onSent: (pending, nowMs) => this.onSent(pending, nowMs),
      onResult: (pending, result) => this.onResponse(pending, result),
      onRefusal: (pending, error) => this.onRefusal(pending, error),
    });
    const subject = `${this.root}.*`;
    bus.onError((lane, error) => {
      if (lane !== 'client' || error.code !== 'DENIED' || this.queue.isClosed) return;
      if (error.fields.subject === subject) this.onDeaf(error);
      else this.onDenied(error);
      this.reachability.onDenied(error.fields.subject);
    });
    bus.onConnectionChange((lane, isConnected) => {
      if (lane === 'client' && isConnected && !this.queue.isClosed) this.onConnected();
    });
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  checkOpen(): void {
    if (this.queue.isClosed) throw new RingraftError('CLOSED', 'the client is closed');
  }

  /** Rejects with the error in the response, or with the reason why no response came. */
  ask<T>(apiCall: ApiCall<T>, timeoutMs: number): Promise<T> {
    return new Promise((resolve, reject) => {
      this.checkOpen();
      if (!(timeoutMs > 0)) {
        throw new RingraftError('BAD_REQUEST', `a time-out is a number of milliseconds above 0, not ${timeoutMs}`);
      }
      // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
      const { refusal } = this.subscription;
      if (refusal !== undefined) throw refusal;
      const deadlineMs = this.parts.clock.nowMs() + timeoutMs;
      const pending = new PendingAnswer(apiCall, timeoutMs, deadlineMs, resolve, reject);
      pending.traceparent = this.parts.traceparent?.();
      this.queue.waiting.push(pending);
      this.admit();
      this.queue.scheduleSweep();
    });
  }

  /**
   * Admits requests while any capacity is left. A heavy request may exceed it, since it would otherwise block the
   * queue.
   */
  private admit(): void {
    if (this.isAdmitting) return;
    this.isAdmitting = true;
    while (this.weight < this.parts.maxInFlight) {
      const pending = this.queue.waiting.peek();
      if (pending === undefined) break;
      this.queue.waiting.shift();
      pending.number = this.numbers.add(pending);
      this.queue.live.add(pending);
      this.weight += pending.apiCall.weight;
      this.send(pending);
    }
    this.isAdmitting = false;
  }

  private send(pending: PendingRequest): void {
    const { bus, clock } = this.parts;
    pending.dueMs = Number.POSITIVE_INFINITY;
    pending.named = undefined;
    const isFirst = pending.order === 0 && !pending.isBatched;
    pending.isBatched = false;
    const { apiCall, deadlineMs, traceparent } = pending;
    const nowMs = clock.nowMs();
    const isConnected = bus.isConnected('client');
    if (!isConnected || this.reachability.delays(pending, nowMs)) {
      pending.state = RequestState.Waiting;
      if (isConnected) pending.dueMs = nowMs + waitingSweepIntervalMs;
      return;
    }
    const { pass, copyIntervalMs } = this.reachability;
    const mayBatch = isFirst && pass === undefined && traceparent === undefined;
    try {
      if (mayBatch && this.batcher.takes(pending, this.queue.live.size, nowMs)) return;
      pending.order = ++this.sent;
      const { subject, payload, headers } = apiCall.message(nodeTimeMs(deadlineMs - nowMs));
      pending.subject = subject;
      const all = traceparent === undefined ? headers : { ...headers, traceparent };
      if (pass !== undefined && payload.length + maxHeaderBytes <= bus.maxPayloadBytes) {
        const once = `${pass} ${this.root}.${receiptMark}${pending.number}-${pending.order}`;
        const message = { subject, payload, headers: { ...all, [onceHeader]: once } };
        pending.named = { message, pass, copies: 1, copyDueMs: nowMs + copyIntervalMs };
      }
      const replyTo = `${this.root}.${pending.number}`;
      bus.publish('client', subject, payload, { replyTo, headers: pending.named?.message.headers ?? all });
    } catch (error) {
      this.fail(pending, isRingraftError(error) ? pending.asOutcome(error) : (error as Error));
      return;
    }
    this.onSent(pending, nowMs);
  }

  private onSent(pending: PendingRequest, nowMs: number): void {
    const { apiCall, silences } = pending;
    pending.state = RequestState.Sent;
    pending.sentMs = nowMs;
    const steps = this.reachability.isWithoutPass ? Math.floor(silences / nodesPerBackoffStep) : silences;
    pending.dueMs = nowMs + apiCall.timeoutFactor * attemptTimeout.delayMs(steps);
  }

  private sendWaiting(): void {
    if (this.queue.isClosed) return;
    for (const pending of this.queue.live.all.filter(({ state }) => state === RequestState.Waiting)) this.send(pending);
  }

  private sendCopy(pending: PendingRequest, named: NamedAttempt, nowMs: number): void {
    const { subject, payload, headers } = named.message;
    named.copyDueMs = nowMs + this.reachability.copyIntervalMs * (1 + named.copies++ / copiesPerStep);
    pending.hasCopies = true;
    try {
      this.parts.bus.publish('client', subject, payload, { replyTo: `${this.root}.${pending.number}`, headers });
    } catch (error) {
      // A copy that cannot be sent counts as lost.
      if (!isRingraftError(error)) throw error;
    }
  }

  /**
   * Handles a response to a roll call (a ping of all nodes), or a node's confirmation that it has received an attempt
   * addressed to it.
   */
  private receiveNotice(token: string, payload: Buffer): void {
    const [number = Number.NaN, order] = token.slice(1).split('-').map(Number);
    if (token.startsWith(rollCallMark)) this.reachability.receive(number, payload);
    const pending = token.startsWith(receiptMark) ? this.numbers.get(number) : undefined;
    if (pending?.named === undefined || pending.order !== order) return;
    this.reachability.renew(pending.named.pass, payload.toString());
    pending.named = undefined;
  }

  private receive(message: BusMessage): void {
    const token = message.subject.slice(this.root.length + 1);
    if (token.startsWith(batchMark)) {
      if (message.headers !== undefined && !message.noResponders)
        this.reachability.noteResponse(this.parts.clock.nowMs());
      this.batcher.receive(Number(token.slice(1)), message);
      return;
    }
    const number = Number(token);
    if (Number.isNaN(number)) {
      this.receiveNotice(token, message.payload);
      return;
    }
    const pending = this.numbers.get(number);
    if (pending === undefined) return;
    if (message.noResponders) {
      pending.isUncertain ||= pending.hasCopies;
      if (pending.hasCopies && !pending.apiCall.isRepeatable) return;
      this.onRefusal(pending, new RingraftError('UNREACHABLE', `no node listens on ${pending.subject}`));
      return;
    }
    const stream = message.headers === undefined ? streamIn(message.payload) : undefined;
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      pending.stream = stream;
      return;
    }
    this.reachability.noteResponse(this.parts.clock.nowMs());
    this.onResponse(pending, message);
  }

  /** Takes the response to a request that was sent alone, or its result in a batch. */
  private onResponse(pending: PendingRequest, response: BusMessage | PublicKeyAnswer): void {
    try {
      if ('subject' in response) pending.succeed(response);
      else pending.succeedInBatch(response);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.onRefusal(pending, error);
      return;
    }
    const nowMs = this.parts.clock.nowMs();
    if (!pending.hasCopies) this.delay.note(pending.apiCall.timeoutFactor, nowMs - pending.sentMs, nowMs);
    this.settle(pending);
  }

  private onRefusal(pending: PendingRequest, error: RingraftError): void {
    const { clock, random } = this.parts;
    const { apiCall, deadlineMs, timeoutMs } = pending;
    if (error.happened === 'unknown') pending.isUncertain = true;
    pending.refusal = error;
    const mayRepeat = isPassing(error) && (error.happened === 'no' || apiCall.isRepeatable);
    const dueMs = clock.nowMs() + refusalBackoff.equalJitterMs(random, pending.backOffs++);
    if (!mayRepeat || dueMs >= deadlineMs - marginMs(timeoutMs)) {
      this.fail(pending, pending.asOutcome(error));
      return;
    }
    pending.state = RequestState.BackingOff;
    pending.dueMs = dueMs;
  }

  /**
   * NATS denied one publish. Its error has only the subject, so the latest request to that subject is taken as the
   * denied one.
   */
  private onDenied(error: RingraftError): void {
    const { subject } = error.fields;
    if (typeof subject !== 'string') return;
    // The server escapes special characters in the subject, so compare only the part before the first escape.
    const escaped = subject.indexOf('\\');
    const matches = (sent: string): boolean =>
      escaped < 0 ? sent === subject : sent.startsWith(subject.slice(0, escaped));
    let refused: PendingRequest | undefined;
    for (const pending of this.queue.live.all) {
      if (pending.state !== RequestState.Sent || pending.isBatched || pending.order < (refused?.order ?? 0)) continue;
      if (matches(pending.subject)) refused = pending;
    }
    const batch = this.batcher.latestTo(matches);
    if (batch !== undefined && batch.order > (refused?.order ?? 0)) {
      this.batcher.onDenied(batch);
      return;
    }
    if (refused === undefined) return;
    refused.state = RequestState.BackingOff;
    if (refused.apiCall.tryOtherForm()) this.send(refused);
    else this.fail(refused, refused.asOutcome(error));
  }

  /** NATS denied the reply subscription: requests are delivered, but responses are not. */
  private onDeaf({ code, message, fields }: RingraftError): void {
    this.queue.live.forEach((pending) => {
      const happened = pending.mayHaveHappened ? 'unknown' : 'no';
      this.fail(pending, new RingraftError(code, message, { fields, happened }));
    });
  }

  /** Retries after a reconnect, because responses may have been lost with the old connection. */
  private onConnected(): void {
    this.parts.onConnected();
    this.reachability.forget();
    this.batcher.forget();
    this.queue.live.forEach((pending) => {
      const { state, apiCall } = pending;
      if (state !== RequestState.Waiting && !apiCall.isRepeatable) return;
      if (state === RequestState.Sent) pending.isUncertain = true;
      this.send(pending);
    });
  }

  private sweep(nowMs: number): void {
    this.queue.live.forEach((pending) => {
      if (nowMs >= pending.deadlineMs) this.fail(pending, this.errorOfDeadline(pending));
      else if (nowMs >= pending.dueMs && !this.seemsQueued(pending, nowMs)) this.onDue(pending, nowMs);
      else if (pending.state === RequestState.Sent && pending.named !== undefined && nowMs >= pending.named.copyDueMs) {
        this.sendCopy(pending, pending.named, nowMs);
      }
    });
    this.batcher.sweep(nowMs);
    this.queue.expireWaiting(nowMs, (pending) => pending.fail(this.errorOfDeadline(pending)));
  }

  private seemsQueued({ state, apiCall, dueMs }: PendingRequest, nowMs: number): boolean {
    return state === RequestState.Sent && this.delay.postpones(apiCall.timeoutFactor, dueMs, nowMs);
  }

  private onDue(pending: PendingRequest, nowMs: number): void {
    if (pending.state === RequestState.Sent) {
      this.reachability.call(nowMs);
      if (!pending.apiCall.isRepeatable) {
        pending.dueMs = Number.POSITIVE_INFINITY;
        return;
      }
      pending.isUncertain = true;
      pending.silences++;
    }
    this.send(pending);
  }

  private errorOfDeadline(pending: PendingRequest): RingraftError {
    const { timeoutMs, subject, state, refusal, stream } = pending;
    if (state === RequestState.Sent || pending.isUncertain) {
      const also = stream === undefined ? '' : streamWords(stream, subject);
      return new RingraftError('TIMEOUT', `no answer on ${subject} within ${Math.round(timeoutMs)} ms${also}`, {
        happened: pending.mayHaveHappened ? 'unknown' : 'no',
        fields: { subject, ...(stream === undefined ? {} : { stream }) },
      });
    }
    if (refusal !== undefined) return refusal;
    if (this.parts.bus.isConnected('client')) {
      return new RingraftError('TIMEOUT', `the request never left this client; gave up after ${timeoutMs} ms`);
    }
    return new RingraftError('UNREACHABLE', `not connected to NATS for ${timeoutMs} ms`);
  }

  private fail(pending: PendingRequest, error: Error): void {
    this.settle(pending);
    pending.fail(error);
  }

  private settle(pending: PendingRequest): void {
    pending.state = RequestState.Settled;
    this.numbers.delete(pending.number);
    this.queue.live.remove(pending);
    this.weight -= pending.apiCall.weight;
    this.admit();
  }

  /** Fails everything with CLOSED. */
  close(): void {
    assert(!this.queue.isClosed, 'an exchange closes once');
    this.queue.isClosed = true;
    this.isAdmitting = true;
    this.subscription.unsubscribe();
    const closed = (pending: PendingRequest): RingraftError =>
      new RingraftError('CLOSED', 'the client was closed', { happened: pending.mayHaveHappened ? 'unknown' : 'no' });
    this.queue.live.forEach((pending) => {
      this.fail(pending, closed(pending));
    });
    this.queue.waiting.clear((pending) => pending.fail(closed(pending)));
  }
}
