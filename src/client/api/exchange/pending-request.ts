/**
 * The state of one NATS API request from call to outcome. It changes only through the transitions of this class.
 *
 * Invariant: a write has not happened only if a node or NATS has refused each of its attempts.
 */
import {
  assert,
  type Clock,
  type Happened,
  isRingraftError,
  RingraftError,
  withoutOutcomeClaim,
} from '../../../base/index.js';
import {
  attemptTimeoutBackoff,
  type Call,
  type Cancellable,
  type KeyCall,
  maxResendSpanMs,
  OperationState,
  type Resendable,
} from '../../../protocol/calls/index.js';
import { streamCaptureMessage } from '../../../protocol/transport/index.js';
import type { ClientSession } from '../../core/index.js';
import type { KeyApiCall } from '../keys/key-call.js';
import type { ApiCall } from './api-call.js';

export type OutcomeCallbacks<T> = { succeed(result: T): void; fail(error: Error): void };

/** Decides when, and in which message, a request is sent. A request without a batcher is sent alone. */
export type RequestBatcher = {
  /** Called whenever the request is due for an attempt. */
  enqueue(pending: PendingRequest, nowMs: number): void;
  onSettled?(pending: PendingRequest): void;
  /** Called when the session cannot remember what a read finds. `isRecorded`: that holds for all its attempts. */
  onReadTooLarge?(read: PendingRequest, isRecorded: boolean): void;
  /** Whether the request is a read outside the session, and an earlier write of its key is not settled. */
  isReadAfterOpenWrite?(pending: PendingRequest): boolean;
  /** Whether it holds requests back until those that it has sent are settled. */
  readonly isBlocked?: boolean;
};

/** Limits the requests of one kind in flight. */
export type RequestWindow = {
  /** After returning false, the window passes the request to `Exchange.send` again when its turn comes. */
  admits(pending: PendingRequest, nowMs: number): boolean;
  /** Called when the request is settled or has stalled. It may not have been admitted. */
  release(pending: PendingRequest): void;
  /** Called before the request times out. */
  extendDeadline?(pending: PendingRequest): void;
};

type SentAttempt = {
  readonly id: number;
  readonly subject: string;
  readonly sentMs: number;
  readonly timeoutFactor: number;
};

/** Whether the error is certain to be what the shard has recorded for all attempts of the request. */
export const isRecordedOutcome = ({ code, happened }: RingraftError): boolean =>
  code === 'CONFLICT' && happened === 'no';

export class PendingRequest implements Cancellable, Resendable {
  /** Position in the list of live requests. */
  slot = -1;
  readonly timeoutMs: number;
  readonly traceparent: string | undefined;

  private phase: OperationState = OperationState.Waiting;
  private nextStepMs = Number.POSITIVE_INFINITY;
  private endMs: number;
  private route: RequestBatcher | undefined = undefined;
  private admittingWindow: RequestWindow | undefined = undefined;

  /** The number of the last attempt while that lacks a response, and otherwise 0. */
  private awaitedAttemptId = 0;
  /** The earlier attempts that lack a response. */
  private lostAttemptIds: number[] | undefined = undefined;
  /** Attempts with a lower number carried another request (`ApiCall.needsFollowUp`). */
  private firstValidAttemptId = 0;
  /** A node has responded that it does not know the outcome. */
  private isOutcomeUnknown = false;
  private hasOutcome = false;
  /** Whether it is a read that was sent in one message with a later write, which a repetition might see. */
  private precedesWrite = false;
  private timeoutCount = 0;
  private backoffCount = 0;
  private overflowCount = 0;
  /** The subject of the last attempt; empty before the first. */
  private subject = '';
  private firstSentWallMs = 0;
  private lastRefusal: RingraftError | undefined = undefined;
  /** The JetStream stream that captured the request and acknowledged it, if any. */
  private stream: string | undefined = undefined;

  /** Its sequence stays open until it is settled, also after it has left the session. */
  private joinedSession: ClientSession | undefined = undefined;
  private joinedSequence = 0;
  private isInSession = false;

  constructor(
    private readonly owner: { remove(pending: PendingRequest): void },
    readonly apiCall: ApiCall<unknown>,
    private readonly outcome: OutcomeCallbacks<unknown>,
    limits: Pick<Call, 'timeoutMs' | 'deadlineMs' | 'traceparent'>,
    /** Absent for a range read, which has no place in the order of calls. */
    readonly call: Call | undefined,
  ) {
    this.timeoutMs = limits.timeoutMs;
    this.endMs = limits.deadlineMs;
    this.traceparent = limits.traceparent;
  }

  get state(): OperationState {
    return this.phase;
  }

  get isSettled(): boolean {
    return this.phase === OperationState.Settled;
  }

  get dueMs(): number {
    return this.nextStepMs;
  }

  get deadlineMs(): number {
    return this.endMs;
  }

  get backOffs(): number {
    return this.backoffCount;
  }

  get batcher(): RequestBatcher | undefined {
    return this.route;
  }

  get window(): RequestWindow | undefined {
    return this.admittingWindow;
  }

  get attemptId(): number {
    return this.awaitedAttemptId;
  }

  get wasSent(): boolean {
    return this.subject !== '';
  }

  /** Why the last answered attempt failed. */
  get refusal(): RingraftError | undefined {
    return this.lastRefusal;
  }

  /** How often its result did not fit into the response to a batch. */
  get resultOverflowCount(): number {
    return this.overflowCount;
  }

  /** Whether a node has executed it: it has succeeded, or its condition has failed. */
  get isExecutedByNode(): boolean {
    return this.hasOutcome;
  }

  /** Whether an attempt other than the awaited one may have been executed, or may yet be. */
  get isUncertain(): boolean {
    return this.isOutcomeUnknown || this.lostAttemptIds !== undefined;
  }

  /** The same for any attempt. It can still turn false after the request is settled. */
  get hasOpenAttempt(): boolean {
    return this.awaitedAttemptId !== 0 || this.isUncertain;
  }

  get happened(): Happened {
    return this.apiCall.isWrite && this.hasOpenAttempt ? 'unknown' : 'no';
  }

  get isRepeatable(): boolean {
    return this.isInSession || (this.apiCall.isRepeatable && !this.precedesWrite);
  }

  get session(): ClientSession | undefined {
    return this.isInSession ? this.joinedSession : undefined;
  }

  /** 0 outside a session. */
  get sequence(): number {
    return this.isInSession ? this.joinedSequence : 0;
  }

  accepts(attemptId: number): boolean {
    return !this.isSettled && attemptId >= this.firstValidAttemptId;
  }

  /** Whether shards may have forgotten the session since an attempt that lacks a response. */
  isTooOldToResend(clock: Clock): boolean {
    return this.isInSession && this.hasOpenAttempt && clock.wallMs() - this.firstSentWallMs > maxResendSpanMs;
  }

  sendThrough(batcher: RequestBatcher | undefined, window?: RequestWindow): void {
    this.route = batcher;
    this.admittingWindow = window;
  }

  joinSession(session: ClientSession): void {
    assert(!this.wasSent && this.joinedSession === undefined, 'a session must cover all attempts of a request');
    this.joinedSession = session;
    this.joinedSequence = session.takeSequence();
    this.isInSession = true;
  }

  leaveSession(): void {
    this.isInSession = false;
  }

  extendDeadline(deadlineMs: number): void {
    this.endMs = Math.max(this.endMs, deadlineMs);
  }

  /** It waits for a connection, a roll call (`ReachabilityProbe`), the attribution of a denial, or its window. */
  holdUntil(dueMs: number): void {
    this.moveTo(OperationState.Waiting, dueMs);
  }

  /** Its batcher has it, and will send it. */
  markOutgoing(): void {
    this.moveTo(OperationState.Outgoing, Number.POSITIVE_INFINITY);
  }

  /** The attempt's timeout doubles with each attempt that has timed out. */
  markSent({ id, subject, sentMs, timeoutFactor }: SentAttempt, wallMs: number): void {
    assert(
      this.happened === 'no' || this.isRepeatable,
      'a write that may have happened must be repeatable to be resent',
    );
    const timeoutMs = timeoutFactor * attemptTimeoutBackoff.delayMs(this.timeoutCount);
    this.moveTo(OperationState.Sent, sentMs + timeoutMs);
    if (this.awaitedAttemptId !== 0) this.lostAttemptIds = [...(this.lostAttemptIds ?? []), this.awaitedAttemptId];
    if (!this.wasSent) this.firstSentWallMs = wallMs;
    this.awaitedAttemptId = id;
    this.subject = subject;
    this.precedesWrite = false;
  }

  markSentBeforeWrite(): void {
    this.precedesWrite = !this.apiCall.isWrite;
  }

  markCaptured(stream: string): void {
    this.stream = stream;
  }

  /** The attempt has timed out, and no longer counts in the window. Returns whether that has happened for the first time. */
  markSilent(nowMs: number): boolean {
    this.moveTo(OperationState.Sent, nowMs + attemptTimeoutBackoff.delayMs(0));
    this.admittingWindow?.release(this);
    this.admittingWindow = undefined;
    return this.timeoutCount++ === 0;
  }

  /** An attempt has ended without a result. Returns whether the request was waiting for it. */
  endAttempt(attemptId: number, happened: Happened): boolean {
    const wasAwaited = attemptId === this.awaitedAttemptId;
    this.isOutcomeUnknown ||= happened === 'unknown';
    if (wasAwaited) this.awaitedAttemptId = 0;
    const lostAttemptIds = this.lostAttemptIds?.filter((id) => id !== attemptId);
    this.lostAttemptIds = lostAttemptIds?.length ? lostAttemptIds : undefined;
    return wasAwaited && !this.isSettled;
  }

  /** No attempt so far has been executed, or ever will be. The caller must send the request again. */
  endAllAttempts(): void {
    this.awaitedAttemptId = 0;
    this.lostAttemptIds = undefined;
    this.isOutcomeUnknown = false;
  }

  /** Goes back to waiting for an earlier attempt. Returns false if none lacks a response. */
  awaitLostAttempt(nowMs: number): boolean {
    const attemptId = this.lostAttemptIds?.at(-1);
    if (attemptId === undefined) return false;
    this.endAttempt(attemptId, 'no');
    this.awaitedAttemptId = attemptId;
    this.moveTo(OperationState.Sent, nowMs);
    return true;
  }

  /** The response to an attempt has changed the request, so responses to the attempts so far no longer count. */
  markReplaced(attemptId: number): void {
    this.firstValidAttemptId = Math.max(attemptId, this.awaitedAttemptId) + 1;
    this.endAttempt(this.awaitedAttemptId, 'no');
  }

  /** The result did not fit. If the shard has refused a write for that, its sequence is used up. */
  markOverflowed(happened: Happened): void {
    const { session } = this;
    this.overflowCount++;
    if (session === undefined || happened !== 'no') return;
    session.openSequences.settle(this.joinedSequence);
    this.joinedSequence = session.takeSequence();
  }

  markRefused(refusal: RingraftError): void {
    this.lastRefusal = refusal;
    this.hasOutcome = isRecordedOutcome(refusal);
  }

  backOffUntil(dueMs: number): void {
    this.moveTo(OperationState.BackingOff, dueMs);
    this.backoffCount++;
  }

  succeed(result: unknown): void {
    this.hasOutcome = true;
    this.settle();
    this.outcome.succeed(result);
  }

  /** Does nothing if the request is settled. */
  fail(error: Error): void {
    if (this.isSettled) return;
    this.settle();
    this.outcome.fail(isRingraftError(error) ? this.toFinalError(error) : error);
  }

  /** Fails a request whose response is missing, before its deadline. */
  abandon(reason: string): void {
    const { subject } = this;
    this.fail(new RingraftError('TIMEOUT', `no response on ${subject}: ${reason}`, { fields: { subject } }));
  }

  cancel(): Happened {
    if (!this.isSettled) this.settle();
    return this.happened;
  }

  private settle(): void {
    this.moveTo(OperationState.Settled, Number.POSITIVE_INFINITY);
    this.owner.remove(this);
    this.joinedSession?.openSequences.settle(this.joinedSequence);
    this.admittingWindow?.release(this);
    this.route?.onSettled?.(this);
  }

  private moveTo(state: OperationState, dueMs: number): void {
    assert(!this.isSettled, 'a settled request must not change its state');
    this.phase = state;
    this.nextStepMs = dueMs;
  }

  /** Turns the last attempt's error into that of the request, which is unknown if another attempt may take effect. */
  private toFinalError(error: RingraftError): RingraftError {
    // A CONFLICT is certain to be the outcome that the shard has recorded.
    const happened = error.code === 'CONFLICT' ? error.happened : this.happened;
    if (happened === error.happened) return error;
    const { code, message, fields } = error;
    return new RingraftError(code, withoutOutcomeClaim(message), { happened, fields, cause: error });
  }

  timeoutError(isConnected: boolean): RingraftError {
    const { timeoutMs, subject, refusal, happened } = this;
    const stream = this.stream;
    if (this.hasOpenAttempt) {
      const streamHint = stream === undefined ? '' : streamCaptureMessage(stream, subject);
      return new RingraftError('TIMEOUT', `no response on ${subject} within ${Math.round(timeoutMs)} ms${streamHint}`, {
        happened,
        fields: stream === undefined ? { subject } : { subject, stream },
      });
    }
    if (refusal !== undefined) return refusal;
    return isConnected
      ? new RingraftError('TIMEOUT', `the request was still queued in the client; gave up after ${timeoutMs} ms`)
      : new RingraftError('UNREACHABLE', `not connected to NATS for ${timeoutMs} ms`);
  }
}

export type PendingKeyRequest = PendingRequest & { readonly apiCall: KeyApiCall; readonly call: KeyCall };
