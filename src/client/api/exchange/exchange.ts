/**
 * Retries and deadlines of the requests of the NATS API client.
 *
 * Invariants:
 * 1. A request is settled exactly once, and nothing is sent for it afterwards.
 * 2. A request that may have been executed is retried only if it is idempotent, such as a read or a write with a
 *    request id.
 */
import { isRingraftError, QueueDelayEstimator, RingraftError } from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import { callOrderHeader, formatCallOrder } from '../../../protocol/wire/index.js';
import {
  abortedError,
  addAbortListener,
  attemptsPerBackoffStep,
  attemptTimeoutBackoff,
  type Call,
  checkTimeout,
  InFlightRequestList,
  refusalBackoff,
  removeAbortListener,
  type TraceSource,
  waitingSweepIntervalMs,
} from '../../core/index.js';
import { KeyApiCall } from '../keys/key-call.js';
import { isTransient, nodeTimeoutMs, responseMarginMs } from '../timeouts.js';
import type { ApiCall, OutgoingMessage } from './api-call.js';
import { type AttemptHandler, RequestAttempt } from './attempt.js';
import { AttemptTracker } from './attempt-tracker.js';
import { type OutcomeCallbacks, PendingRequest, RequestState } from './pending-request.js';
import { WeightedWindow } from './request-windows.js';

export type ExchangeDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> & {
  /** The subject prefix of the NATS API: one or more tokens. */
  readonly prefix: string;
  /** The maximum total weight of the range reads in flight. */
  readonly maxInFlight: number;
  /** Called after a reconnect. */
  readonly onConnected: () => void;
  readonly traceparent: TraceSource | undefined;
};

/** When a node is gone, a write on another node may be waiting for an election. It gets this long before it is given up. */
const maxFailoverWaitMs = 2000;

export class Exchange {
  private readonly attempts: AttemptTracker;
  private readonly liveRequests: InFlightRequestList<PendingRequest>;
  private readonly rangeReadWindow: WeightedWindow;
  private readonly queueDelay = new QueueDelayEstimator();
  private readonly heldWriteWaiters: (() => void)[] = [];

  constructor(private readonly deps: ExchangeDeps) {
    const { bus, clock, prefix, maxInFlight } = deps;
    this.liveRequests = new InFlightRequestList(
      clock,
      (nowMs) => this.sweep(nowMs),
      () => this.attempts.needsSweep,
    );
    this.rangeReadWindow = new WeightedWindow(clock, (pending) => this.send(pending), maxInFlight);
    this.attempts = new AttemptTracker({
      bus,
      clock,
      prefix,
      onRollCall: () => this.resendMatching(({ state }) => state === RequestState.Waiting),
      onInboxDenied: (error) => this.failAll(error),
    });
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || this.liveRequests.isClosed) return;
      this.attempts.onDisconnected();
      if (isConnected) this.onConnected();
    });
  }

  /** The number of unsettled requests. */
  get size(): number {
    return this.liveRequests.size;
  }

  /** Resolves when no write waits for a connection, a roll call or the attribution of a denial. */
  async waitUntilNoWriteIsHeld(): Promise<void> {
    if (this.liveRequests.all.some(isHeldWrite))
      await new Promise<void>((resolve) => this.heldWriteWaiters.push(resolve));
  }

  /** Sends a request that has no place in the order of calls. Rejects with its error, or with why no response came. */
  async request<T>(apiCall: ApiCall<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    checkTimeout(timeoutMs);
    if (signal?.aborted) throw abortedError(signal, 'no');
    const { clock, traceparent } = this.deps;
    const limits = { timeoutMs, deadlineMs: clock.nowMs() + timeoutMs, traceparent: traceparent?.() };
    let abort = (): void => {};
    try {
      return await new Promise<T>((succeed, fail) => {
        const pending = this.add(new PendingRequest(this, apiCall, { succeed, fail }, limits, undefined));
        if (apiCall.weight) pending.window = this.rangeReadWindow;
        abort = () => fail(abortedError(signal as AbortSignal, pending.cancel()));
        addAbortListener(signal, abort);
        this.send(pending);
      });
    } finally {
      removeAbortListener(signal, abort);
    }
  }

  /** Sends a request for a call, and leaves settling the call to the caller. Rejects if the call is cancelled. */
  requestForCall<T>(apiCall: ApiCall<T>, call: Call): Promise<T> {
    return new Promise((succeed, fail) => {
      const pending = this.open(apiCall, call, { succeed, fail });
      call.transportHandle = {
        cancel: () => {
          this.fail(pending, new RingraftError('CLOSED', 'the call was cancelled'));
          return pending.happened;
        },
      };
      this.send(pending);
    });
  }

  /** Creates the request of a call, to be passed to `send`. Throws if the client cannot send. */
  open<T>(apiCall: ApiCall<T>, call: Call, outcome: OutcomeCallbacks<T>): PendingRequest {
    const pending = this.add(new PendingRequest(this, apiCall, outcome, call, call));
    call.transportHandle = pending;
    return pending;
  }

  private add(pending: PendingRequest): PendingRequest {
    if (this.liveRequests.isClosed) throw new RingraftError('CLOSED', 'the client is closed');
    // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
    const { refusal } = this.attempts.subscription;
    if (refusal !== undefined) throw refusal;
    this.liveRequests.add(pending);
    this.liveRequests.scheduleSweep();
    return pending;
  }

  /** Makes the request's next attempt as soon as it may be made. */
  send(pending: PendingRequest): void {
    if (pending.isSettled) return;
    const { bus, clock } = this.deps;
    const nowMs = clock.nowMs();
    if (
      !bus.isConnected('client') ||
      pending.window?.admits(pending, nowMs) === false ||
      this.attempts.reachability.mustWait(pending, nowMs)
    ) {
      pending.state = RequestState.Waiting;
      pending.nextAttemptDueMs = nowMs + waitingSweepIntervalMs;
      return;
    }
    pending.state = RequestState.Gathered;
    pending.nextAttemptDueMs = Number.POSITIVE_INFINITY;
    if (pending.batcher === undefined) this.sendAlone(pending, nowMs);
    else pending.batcher.enqueue(pending, nowMs);
  }

  sendAlone(pending: PendingRequest, nowMs: number): void {
    if (pending.isSettled) return;
    const { apiCall, deadlineMs } = pending;
    try {
      this.publish(
        apiCall.buildMessage(nodeTimeoutMs(deadlineMs - nowMs)),
        [pending],
        this.singleRequestHandler,
        apiCall.timeoutFactor,
        nowMs,
      );
    } catch (error) {
      this.fail(pending, error as Error);
    }
  }

  /** Sends one message as the next attempt of all the requests, or makes them wait. Throws if the bus refuses it. */
  publish(
    message: OutgoingMessage,
    requests: readonly PendingRequest[],
    handler: AttemptHandler,
    timeoutFactor: number,
    nowMs: number,
  ): void {
    const { attempts } = this;
    const { subject } = message;
    if (!this.deps.bus.isConnected('client') || attempts.denials.isBlocked(subject)) {
      for (const pending of requests) {
        pending.state = RequestState.Waiting;
        pending.nextAttemptDueMs = nowMs;
      }
      return;
    }
    const attempt = new RequestAttempt(subject, requests, handler, timeoutFactor, nowMs);
    attempts.publish(attempt, withOrderAndTraceHeaders(message, requests));
    for (const pending of requests) {
      const { unansweredAttempts } = pending;
      const backoffSteps = attempts.reachability.isPassUnavailable
        ? Math.floor(unansweredAttempts / attemptsPerBackoffStep)
        : unansweredAttempts;
      pending.isUncertain ||= pending.awaitedAttemptId !== 0;
      pending.awaitedAttemptId = attempt.id;
      pending.subject = subject;
      pending.state = RequestState.Sent;
      pending.nextAttemptDueMs = nowMs + timeoutFactor * attemptTimeoutBackoff.delayMs(backoffSteps);
    }
  }

  private readonly singleRequestHandler: AttemptHandler = {
    onResponse: (attempt, response) => {
      const pending = attempt.requests[0] as PendingRequest;
      const { apiCall } = pending;
      if (pending.isSettled || attempt.id < pending.firstValidAttemptId) return false;
      if (apiCall.needsFollowUp?.(response)) {
        pending.firstValidAttemptId = Math.max(attempt.id, pending.awaitedAttemptId) + 1;
        this.resendNow(pending);
      } else if (this.onResult(pending, attempt, () => apiCall.parseResponse(response, pending.isUncertain))) {
        this.recordLatency(attempt);
      }
      return false;
    },
    onUndelivered: (attempt, error) => {
      for (const pending of attempt.awaitingRequests) {
        if (error.code === 'DENIED' && pending.apiCall.tryOtherForm()) this.resendNow(pending, error);
        else this.onRefusal(pending, attempt, error);
      }
    },
  };

  /** Called when an attempt has brought results. */
  recordLatency({ sendCount, timeoutFactor, sentMs }: RequestAttempt): void {
    const nowMs = this.deps.clock.nowMs();
    if (sendCount === 1) this.queueDelay.recordResponse(timeoutFactor, nowMs - sentMs, nowMs);
  }

  /**
   * `parseResult` returns an unsettled request's result in a response, or throws its error. Returns whether it has
   * succeeded.
   */
  onResult(pending: PendingRequest, attempt: RequestAttempt, parseResult: () => unknown): boolean {
    let result: unknown;
    try {
      result = parseResult();
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.onRefusal(pending, attempt, error);
      return false;
    }
    const { apiCall, call } = pending;
    pending.isExecutedByNode = true;
    // A revocation is not deduplicated, so another attempt could still end the next lease of that name.
    if (pending.isUncertain && call && apiCall instanceof KeyApiCall)
      call.mayApplyAgain = apiCall.request.name === 'revoke';
    this.markSettled(pending);
    pending.outcome.succeed(result);
    return true;
  }

  onRefusal(pending: PendingRequest, attempt: RequestAttempt, error: RingraftError): void {
    const { clock, random } = this.deps;
    const { apiCall, deadlineMs, timeoutMs } = pending;
    const isConflict = error.code === 'CONFLICT' && error.happened === 'no';
    // The refusal of an earlier attempt says nothing about the last one, unless it is the recorded outcome.
    if (pending.isSettled || (pending.awaitedAttemptId !== attempt.id && !isConflict)) return;
    pending.awaitedAttemptId = 0;
    pending.isExecutedByNode = isConflict;
    pending.isUncertain ||= error.happened === 'unknown';
    pending.refusal = error;
    const canRetry = isTransient(error) && (error.happened === 'no' || apiCall.isRepeatable);
    const dueMs = clock.nowMs() + refusalBackoff.equalJitterMs(random, pending.backoffCount++);
    if (!canRetry || dueMs >= deadlineMs - responseMarginMs(timeoutMs)) {
      this.fail(pending, error);
      return;
    }
    pending.state = RequestState.BackingOff;
    pending.nextAttemptDueMs = dueMs;
  }

  /** Sends the request again at once, because the form of its last attempt was unsuitable. */
  resendNow(pending: PendingRequest, refusal?: RingraftError): void {
    if (pending.isSettled) return;
    pending.awaitedAttemptId = 0;
    pending.isUncertain ||= refusal?.happened === 'unknown';
    if (refusal?.happened === 'unknown' && !pending.apiCall.isRepeatable) this.fail(pending, refusal);
    else this.send(pending);
  }

  /** Retries after a reconnect, because responses may have been lost with the old connection. */
  private onConnected(): void {
    this.deps.onConnected();
    this.attempts.reachability.reset();
    this.resendMatching(
      ({ state, isRepeatable }) => state === RequestState.Waiting || (isRepeatable && state !== RequestState.Gathered),
    );
  }

  private resendMatching(shouldResend: (pending: PendingRequest) => boolean): void {
    for (const pending of this.liveRequests.all.filter(shouldResend)) if (shouldResend(pending)) this.send(pending);
  }

  private sweep(nowMs: number): void {
    this.attempts.sweep(nowMs);
    this.liveRequests.forEach((pending) => {
      if (nowMs >= pending.deadlineMs) pending.window?.extendDeadline?.(pending);
      if (nowMs >= pending.deadlineMs) this.fail(pending, pending.timeoutError(this.deps.bus.isConnected('client')));
      if (nowMs < pending.nextAttemptDueMs) return;
      if (pending.state === RequestState.Sent) this.onOverdue(pending, nowMs);
      else this.send(pending);
    });
    if (this.heldWriteWaiters.length === 0 || this.liveRequests.all.some(isHeldWrite)) return;
    for (const resolve of this.heldWriteWaiters.splice(0)) resolve();
  }

  private onOverdue(pending: PendingRequest, nowMs: number): void {
    const { attempts, queueDelay } = this;
    const { apiCall, call, batcher } = pending;
    // An attempt that has ended without this request's result has lost one of its responses.
    const attempt = attempts.get(pending.awaitedAttemptId);
    if (
      attempt &&
      (!attempts.isSilent(attempt) ||
        queueDelay.shouldPostponeResend(attempt.timeoutFactor, pending.nextAttemptDueMs, nowMs))
    )
      return;
    pending.window?.release(pending);
    pending.window = undefined;
    if (apiCall instanceof KeyApiCall && apiCall.target.isLeaderless) call?.release();
    const isBlocking = !pending.isRepeatable && (call?.hasSuccessor === true || batcher?.isBlocked === true);
    if (isBlocking && (attempt === undefined || this.isLost(attempt, pending.timeoutMs, nowMs))) {
      const { subject } = pending;
      const message = `no response on ${subject}: a node or connection was lost, and later calls on the key are waiting`;
      this.fail(pending, new RingraftError('TIMEOUT', message, { fields: { subject } }));
      return;
    }
    if (pending.unansweredAttempts++ === 0 || pending.isRepeatable || isBlocking)
      attempts.reachability.startRollCall(nowMs);
    if (pending.isRepeatable) this.send(pending);
    else pending.nextAttemptDueMs = nowMs + attemptTimeoutBackoff.delayMs(0);
  }

  private isLost(
    { isDisconnected, isReceivedByNode, nodePass, sentMs }: RequestAttempt,
    timeoutMs: number,
    nowMs: number,
  ): boolean {
    if (!this.deps.bus.isConnected('client')) return false;
    if (isDisconnected) return true;
    if (nowMs - sentMs < Math.min(maxFailoverWaitMs, timeoutMs / 3)) return false;
    return this.attempts.reachability.hasMissedRollCall(isReceivedByNode ? nodePass : undefined, sentMs, nowMs);
  }

  /** Does nothing if the request is settled. */
  fail(pending: PendingRequest, error: Error): void {
    if (pending.isSettled) return;
    this.markSettled(pending);
    pending.outcome.fail(isRingraftError(error) ? pending.toFinalError(error) : error);
  }

  markSettled(pending: PendingRequest): void {
    pending.state = RequestState.Settled;
    this.liveRequests.remove(pending);
    pending.window?.release(pending);
    pending.batcher?.onSettled?.(pending);
  }

  private failAll(error: RingraftError): void {
    for (const pending of [...this.liveRequests.all]) this.fail(pending, error);
  }

  /** Fails everything with CLOSED. */
  close(): void {
    this.liveRequests.close();
    this.attempts.close();
    this.failAll(new RingraftError('CLOSED', 'the client was closed'));
  }
}

const isHeldWrite = ({ apiCall, state }: PendingRequest): boolean => state === RequestState.Waiting && apiCall.isWrite;

const isOrderedWrite = ({ apiCall, call }: PendingRequest): boolean => apiCall.isWrite && Boolean(call?.writer);

/** Programs pass on what their own callers sent, or null. As in the direct client, that must not fail a call. */
const isSendableTrace = (value: unknown): value is string => typeof value === 'string' && /^[ -~]{1,512}$/.test(value);

/** Adds the headers for the order of the calls and for their trace. */
function withOrderAndTraceHeaders(message: OutgoingMessage, requests: readonly PendingRequest[]): OutgoingMessage {
  const traceparent = requests[0]?.traceparent;
  const hasOrder = requests.some(isOrderedWrite);
  if (!hasOrder && traceparent === undefined) return message;
  const headers = { ...message.headers };
  if (hasOrder) headers[callOrderHeader] ??= formatCallOrder(requests.map(({ call }) => call as Call));
  if (isSendableTrace(traceparent)) headers.traceparent = traceparent;
  return { subject: message.subject, payload: message.payload, headers };
}
