/**
 * Sends the requests of the NATS API client, and acts on their responses.
 *
 * Invariants:
 * 1. A request is settled exactly once, and nothing is sent for it afterwards.
 * 2. A request that may have been executed is retried only if it is idempotent, such as a read or a write with a
 *    session or a request id.
 */
import { isRingraftError, QueueDelayEstimator, RingraftError } from '../../../base/index.js';
import {
  abortedError,
  addAbortListener,
  type Call,
  castsDoubt,
  checkTimeout,
  OperationState,
  Resender,
  removeAbortListener,
  type TraceSource,
  waitingSweepIntervalMs,
} from '../../../protocol/calls/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import {
  callOrderHeader,
  formatCallOrder,
  isSessionRefusal,
  overloadedHeader,
  rawBatchHeader,
} from '../../../protocol/wire/index.js';
import type { ClusterBinding } from '../cluster-binding.js';
import { KeyApiCall } from '../keys/key-call.js';
import { isTransient, nodeTimeoutMs, responseMarginMs } from '../timeouts.js';
import type { ApiCall, OutgoingMessage } from './api-call.js';
import { type AttemptHandler, RequestAttempt } from './attempt.js';
import { AttemptTracker } from './attempt-tracker.js';
import { isRecordedOutcome, type OutcomeCallbacks, PendingRequest } from './pending-request.js';
import { WeightedWindow } from './request-windows.js';
import { SharedSends } from './shared-sends.js';

export type ExchangeDeps = Pick<BusRuntime, 'bus' | 'clock' | 'random'> & {
  /** The subject prefix of the NATS API: one or more tokens. */
  readonly prefix: string;
  readonly binding?: ClusterBinding | undefined;
  /** The maximum total weight of the range reads in flight. */
  readonly maxInFlight: number;
  /** Called after a reconnect. */
  readonly onConnected: () => void;
  readonly traceparent: TraceSource | undefined;
};

const maxOverloadReportDelayMs = 1000;

export class Exchange {
  readonly sharedSends: SharedSends;
  private readonly attempts: AttemptTracker;
  private readonly liveRequests: Resender<PendingRequest>;
  private readonly rangeReadWindow: WeightedWindow;
  private readonly queueDelay = new QueueDelayEstimator();
  private readonly heldWriteWaiters: (() => void)[] = [];
  private reportsOverloadUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: ExchangeDeps) {
    const { bus, clock, prefix, binding, maxInFlight } = deps;
    this.liveRequests = new Resender(deps, {
      send: (pending) => this.send(pending),
      isSilent: (pending, nowMs) => this.isSilent(pending, nowMs),
      onDeadline: (pending, nowMs) => {
        pending.window?.extendDeadline?.(pending);
        if (nowMs >= pending.deadlineMs) pending.fail(pending.timeoutError(bus.isConnected('client')));
      },
      beforeSweep: (nowMs) => this.attempts.sweep(nowMs),
      afterSweep: (nowMs) => {
        this.wakeHeldWriteWaiters();
        if (bus.placer && this.liveRequests.all.some((pending) => castsDoubt(pending, isLeaderless(pending), nowMs)))
          void bus.placer.review();
      },
      needsSweep: () => this.attempts.needsSweep,
    });
    this.sharedSends = new SharedSends(clock, () => this.liveRequests.size);
    this.rangeReadWindow = new WeightedWindow(clock, (pending) => this.send(pending), maxInFlight);
    this.attempts = new AttemptTracker({
      bus,
      clock,
      prefix,
      binding,
      onRollCall: () => this.sendHeldRequests(),
      onInboxDenied: (error) => this.failAll(error),
    });
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || this.liveRequests.isClosed) return;
      this.attempts.onDisconnected();
      if (isConnected) this.onConnected();
    });
  }

  /** Whether a node may yet refuse the session of a write, which must then be sent again. */
  get hasUnconfirmedSession(): boolean {
    return this.liveRequests.all.some(({ session, apiCall }) => session !== undefined && apiCall.mayBeLeaderless);
  }

  /** Whether a write waits for a connection, a roll call or the attribution of a denial. */
  get hasHeldWrite(): boolean {
    return this.liveRequests.all.some(isHeldWrite);
  }

  async waitUntilNoWriteIsHeld(): Promise<void> {
    if (this.hasHeldWrite) await new Promise<void>((resolve) => this.heldWriteWaiters.push(resolve));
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
        const pending = this.add(new PendingRequest(this.liveRequests, apiCall, { succeed, fail }, limits, undefined));
        if (apiCall.weight) pending.sendThrough(undefined, this.rangeReadWindow);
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
          pending.fail(new RingraftError('CLOSED', 'the call was cancelled'));
          return pending.happened;
        },
      };
      this.send(pending);
    });
  }

  /** Creates the request of a call, to be passed to `send`. Throws if the client cannot send. */
  open<T>(apiCall: ApiCall<T>, call: Call, outcome: OutcomeCallbacks<T>): PendingRequest {
    const pending = this.add(new PendingRequest(this.liveRequests, apiCall, outcome, call, call));
    call.transportHandle = pending;
    return pending;
  }

  private add(pending: PendingRequest): PendingRequest {
    if (this.liveRequests.isClosed) throw new RingraftError('CLOSED', 'the client is closed');
    // NATS denies this user the reply subscription: `inboxPrefix` is missing or belongs to another user.
    const { refusal } = this.attempts.subscription;
    if (refusal !== undefined) throw refusal;
    this.liveRequests.add(pending);
    return pending;
  }

  /** Makes the request's next attempt as soon as it may be made. */
  send(pending: PendingRequest): void {
    const { bus, clock } = this.deps;
    if (pending.isTooOldToResend(clock)) pending.abandon('the write is now too old to be retried safely');
    if (pending.isSettled) return;
    const nowMs = clock.nowMs();
    if (
      !bus.isConnected('client') ||
      // The next sweep fails it.
      (pending.apiCall.isWrite && nowMs >= pending.deadlineMs) ||
      pending.window?.admits(pending, nowMs) === false ||
      this.attempts.mustWait(pending, nowMs)
    ) {
      pending.holdUntil(nowMs + waitingSweepIntervalMs);
      return;
    }
    pending.markOutgoing();
    if (pending.batcher === undefined) this.sendAlone(pending, nowMs);
    else pending.batcher.enqueue(pending, nowMs);
  }

  sendAlone(pending: PendingRequest, nowMs: number): void {
    if (pending.isSettled) return;
    const { apiCall, deadlineMs, session, sequence } = pending;
    try {
      this.publish(
        apiCall.buildMessage(nodeTimeoutMs(deadlineMs - nowMs), session?.format([sequence])),
        [pending],
        this.singleRequestHandler,
        apiCall.timeoutFactor,
        nowMs,
      );
    } catch (error) {
      pending.fail(error as Error);
    }
  }

  /** The nodes do not see the calls that the client refuses, so the next request tells its node. */
  reportOverload(): void {
    this.reportsOverloadUntilMs = this.deps.clock.nowMs() + maxOverloadReportDelayMs;
  }

  private withOverloadHeader(message: OutgoingMessage, nowMs: number): OutgoingMessage {
    // A large message may have no room for another header.
    if (nowMs > this.reportsOverloadUntilMs || message.payload.length > this.deps.bus.maxPayloadBytes / 2)
      return message;
    // A node refuses a raw batch with further headers.
    if (rawBatchHeader in message.headers) return message;
    this.reportsOverloadUntilMs = Number.NEGATIVE_INFINITY;
    return { ...message, headers: { ...message.headers, [overloadedHeader]: 'true' } };
  }

  /** Sends one message as the next attempt of all the requests, or makes them wait. Throws if the bus refuses it. */
  publish(
    message: OutgoingMessage,
    requests: readonly PendingRequest[],
    handler: AttemptHandler,
    timeoutFactor: number,
    nowMs: number,
  ): void {
    const { subject } = message;
    if (!this.attempts.mayPublish(subject, requests, nowMs)) {
      for (const pending of requests) pending.holdUntil(nowMs);
      return;
    }
    const attempt = new RequestAttempt(subject, requests, handler, timeoutFactor, nowMs);
    this.attempts.publish(attempt, this.withOverloadHeader(withOrderAndTraceHeaders(message, requests), nowMs));
  }

  private readonly singleRequestHandler: AttemptHandler = {
    onResponse: (attempt, response) => {
      const pending = attempt.requests[0] as PendingRequest;
      const { apiCall } = pending;
      if (!pending.accepts(attempt.id)) return false;
      if (apiCall.needsFollowUp?.(response)) {
        pending.markReplaced(attempt.id);
        this.send(pending);
      } else if (this.onResult(pending, attempt, () => apiCall.parseResponse(response, pending.isUncertain))) {
        this.recordLatency(attempt);
      }
      return false;
    },
    onUndelivered: (attempt, error) => {
      for (const pending of attempt.awaitingRequests) {
        if (error.code === 'DENIED' && pending.apiCall.tryOtherForm()) this.resendNow(pending, attempt, error);
        else this.onRefusal(pending, attempt, error);
      }
    },
  };

  /** Called when an attempt has brought results. */
  recordLatency({ sendCount, timeoutFactor, sentMs }: RequestAttempt): void {
    const nowMs = this.deps.clock.nowMs();
    if (sendCount > 1) return;
    this.queueDelay.recordResponse(timeoutFactor, nowMs - sentMs, nowMs);
    if (timeoutFactor === 1) this.sharedSends.pacing.recordResponseTime(nowMs - sentMs);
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
    // A revocation is not deduplicated, so another attempt could still end the next lease of that name.
    if (pending.isUncertain && call && apiCall instanceof KeyApiCall) call.mayApplyAgain = apiCall.name === 'revoke';
    pending.succeed(result);
    return true;
  }

  onRefusal(pending: PendingRequest, attempt: RequestAttempt, error: RingraftError): void {
    const { deadlineMs, timeoutMs } = pending;
    const wasAwaited = pending.endAttempt(attempt.id, error.happened);
    if (pending.isSettled) return;
    if (attempt.hasSession && isSessionRefusal(error)) {
      if (wasAwaited) this.onSessionRefused(pending);
      return;
    }
    pending.markRefused(error);
    // The refusal of an earlier attempt says nothing about the last one, unless it is the recorded outcome.
    if (!wasAwaited && !isRecordedOutcome(error)) return;
    const canRetry = isTransient(error) && (pending.happened === 'no' || pending.isRepeatable);
    if (canRetry) this.liveRequests.backOff(pending);
    if (!canRetry || pending.dueMs >= deadlineMs - responseMarginMs(timeoutMs)) pending.fail(error);
  }

  /**
   * The bucket counts as leaderless until a result shows otherwise. The request goes on without its session, but only once
   * every attempt that had it is refused.
   */
  private onSessionRefused(pending: PendingRequest): void {
    const { apiCall } = pending;
    const nowMs = this.deps.clock.nowMs();
    if (apiCall instanceof KeyApiCall && !apiCall.target.isLeaderless) {
      apiCall.target.isLeaderless = true;
      for (const other of this.liveRequests.all) if (isLeaderless(other) && !other.wasSent) other.leaveSession();
    }
    // A transaction would go on under a request id, which does not know the attempts in the session.
    if (pending.happened === 'unknown' && apiCall.isRepeatable) {
      this.liveRequests.backOff(pending);
      return;
    }
    pending.leaveSession();
    if (!pending.hasOpenAttempt || pending.isRepeatable) this.send(pending);
    else if (!pending.awaitLostAttempt(nowMs)) pending.abandon('the call cannot be retried without a session');
  }

  /** Sends the request again at once if it was waiting for this attempt, whose form was unsuitable. */
  resendNow(pending: PendingRequest, attempt: RequestAttempt, refusal?: RingraftError): void {
    if (!pending.endAttempt(attempt.id, refusal?.happened ?? 'no')) return;
    if (pending.happened === 'no' || pending.isRepeatable) this.send(pending);
    else if (refusal === undefined) pending.abandon('the call cannot be retried without a session');
    else pending.fail(refusal);
  }

  private onConnected(): void {
    this.deps.onConnected();
    this.attempts.onConnected();
    this.liveRequests.onConnected();
  }

  private sendHeldRequests(): void {
    for (const pending of [...this.liveRequests.all]) if (pending.state === OperationState.Waiting) this.send(pending);
  }

  private wakeHeldWriteWaiters(): void {
    if (this.heldWriteWaiters.length === 0 || this.hasHeldWrite) return;
    for (const resolve of this.heldWriteWaiters.splice(0)) resolve();
  }

  private isSilent(pending: PendingRequest, nowMs: number): boolean {
    const { attempts, queueDelay } = this;
    const { call, batcher, isRepeatable } = pending;
    // An attempt that has ended without this request's result has lost one of its responses.
    const attempt = attempts.get(pending.attemptId);
    if (
      attempt &&
      (!attempts.isSilent(attempt) || queueDelay.shouldPostponeResend(attempt.timeoutFactor, pending.dueMs, nowMs))
    )
      return false;
    const isFirstSilence = pending.markSilent(nowMs);
    if (isLeaderless(pending)) call?.release();
    const isBlocking = !isRepeatable && (call?.hasSuccessor === true || batcher?.isBlocked === true);
    if (isBlocking && (attempt === undefined || attempts.isLost(attempt, pending.timeoutMs, nowMs)))
      pending.abandon('a node or connection was lost, and later calls on the key are waiting');
    else if (isFirstSilence || isRepeatable || isBlocking) attempts.checkReachability(nowMs);
    return true;
  }

  private failAll(error: RingraftError): void {
    for (const pending of [...this.liveRequests.all]) pending.fail(error);
  }

  /** Fails everything with CLOSED. */
  close(): void {
    this.liveRequests.close();
    this.attempts.close();
    this.failAll(new RingraftError('CLOSED', 'the client was closed'));
    this.sharedSends.pacing.stop();
  }
}

const isLeaderless = ({ apiCall }: PendingRequest): boolean =>
  apiCall instanceof KeyApiCall && apiCall.target.isLeaderless === true;

const isHeldWrite = ({ apiCall, state }: PendingRequest): boolean =>
  state === OperationState.Waiting && apiCall.isWrite;

const isLoggedCall = ({ apiCall, call, session }: PendingRequest): boolean =>
  (apiCall.isWrite || session !== undefined) && Boolean(call?.writer);

/** Programs pass on what their own callers sent, or null. As in the direct client, that must not fail a call. */
const isSendableTrace = (value: unknown): value is string => typeof value === 'string' && /^[ -~]{1,512}$/.test(value);

/** Adds the headers for the order of the calls and for their trace. */
function withOrderAndTraceHeaders(message: OutgoingMessage, requests: readonly PendingRequest[]): OutgoingMessage {
  const traceparent = requests[0]?.traceparent;
  // In a raw batch, each write has an order header of its own.
  const hasOrder = requests.some(isLoggedCall) && !(rawBatchHeader in message.headers);
  if (!hasOrder && traceparent === undefined) return message;
  const headers = { ...message.headers };
  if (hasOrder) headers[callOrderHeader] ??= formatCallOrder(requests.map(({ call }) => call as Call));
  if (isSendableTrace(traceparent)) headers.traceparent = traceparent;
  return { subject: message.subject, payload: message.payload, headers };
}
