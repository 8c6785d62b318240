/** The state of one NATS API request from call to outcome. */
import { type Happened, RingraftError } from '../../../base/index.js';
import { streamCaptureMessage } from '../../../protocol/transport/index.js';
import type { Call, Cancellable, KeyCall } from '../../core/index.js';
import type { KeyApiCall } from '../keys/key-call.js';
import type { ApiCall } from './api-call.js';

export const RequestState = {
  /** Waits for a connection, a roll call (`ReachabilityProbe`), the attribution of a denial, or its `RequestWindow`. */
  Waiting: 0,
  /** An attempt is outstanding. */
  Sent: 1,
  /** The last attempt was refused; the request is resent at `nextAttemptDueMs`. */
  BackingOff: 2,
  /** Its `RequestBatcher` has it, and will send it. */
  Gathered: 3,
  Settled: 4,
} as const;
export type RequestState = (typeof RequestState)[keyof typeof RequestState];

export type OutcomeCallbacks<T> = { succeed(result: T): void; fail(error: Error): void };

/** Decides when, and in which message, a request is sent. A request without a carrier is sent alone. */
export type RequestBatcher = {
  /** Called whenever the request is due for an attempt. */
  enqueue(pending: PendingRequest, nowMs: number): void;
  onSettled?(pending: PendingRequest): void;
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

export class PendingRequest implements Cancellable {
  state: RequestState = RequestState.Waiting;
  /** Position in the list of live requests. */
  slot = -1;
  /** When the next attempt is due; Infinity if none is scheduled. */
  nextAttemptDueMs = Number.POSITIVE_INFINITY;
  /** The number of the last attempt while that lacks a response, and otherwise 0. */
  awaitedAttemptId = 0;
  /** Attempts with a lower number carried another request (`ApiCall.needsFollowUp`). */
  firstValidAttemptId = 0;
  /** The subject of the last attempt; empty before the first. */
  subject = '';
  batcher: RequestBatcher | undefined = undefined;
  window: RequestWindow | undefined = undefined;
  /** Also false for a read that was sent in one batch with a later write, which a repetition might see. */
  isRepeatable: boolean;
  unansweredAttempts = 0;
  backoffCount = 0;
  /** How often its result did not fit into the response to a batch. */
  resultOverflowCount = 0;
  /** Whether an attempt may have been executed, or may yet be, without the client knowing. */
  isUncertain = false;
  /** Whether a node has executed it: it has succeeded, or its condition has failed. */
  isExecutedByNode = false;
  /** Why the last answered attempt failed. */
  refusal: RingraftError | undefined = undefined;
  /** The JetStream stream that captured the request and acknowledged it, if any. */
  stream: string | undefined = undefined;
  readonly timeoutMs: number;
  deadlineMs: number;
  readonly traceparent: string | undefined;

  constructor(
    private readonly owner: { markSettled(pending: PendingRequest): void },
    readonly apiCall: ApiCall<unknown>,
    readonly outcome: OutcomeCallbacks<unknown>,
    limits: Pick<Call, 'timeoutMs' | 'deadlineMs' | 'traceparent'>,
    /** Absent for a range read, which has no place in the order of calls. */
    readonly call: Call | undefined,
  ) {
    this.isRepeatable = apiCall.isRepeatable;
    this.timeoutMs = limits.timeoutMs;
    this.deadlineMs = limits.deadlineMs;
    this.traceparent = limits.traceparent;
  }

  get isSettled(): boolean {
    return this.state === RequestState.Settled;
  }

  get happened(): Happened {
    return this.apiCall.isWrite && (this.isUncertain || this.awaitedAttemptId !== 0) ? 'unknown' : 'no';
  }

  cancel(): Happened {
    if (!this.isSettled) this.owner.markSettled(this);
    return this.happened;
  }

  /** Turns the last attempt's error into that of the request, which is unknown if another attempt may take effect. */
  toFinalError(error: RingraftError): RingraftError {
    // A CONFLICT is certain to be the outcome that the shard has recorded.
    const happened = error.code === 'CONFLICT' ? error.happened : this.happened;
    if (happened === error.happened) return error;
    const { code, message, fields } = error;
    return new RingraftError(code, message, { happened, fields, cause: error });
  }

  timeoutError(isConnected: boolean): RingraftError {
    const { timeoutMs, subject, refusal, stream, happened } = this;
    if (this.awaitedAttemptId !== 0 || this.isUncertain) {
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
