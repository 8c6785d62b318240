/** The state of one NATS API request from call to outcome. */
import { RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import type { PublicKeyAnswer } from '../../protocol/wire/index.js';
import type { ApiCall, BatchableCall, Outgoing } from './api-call.js';

export const RequestState = {
  /** Waits in the client for admission, a connection, or the result of a ping of all nodes (`ReachabilityProbe`). */
  Waiting: 0,
  /** An attempt is outstanding. */
  Sent: 1,
  /** The last attempt was refused; the request is resent at `dueMs`. */
  BackingOff: 2,
  /** Waits for the end of the turn, to be sent in a batch. */
  Gathered: 3,
  Settled: 4,
} as const;
export type RequestState = (typeof RequestState)[keyof typeof RequestState];

/** An attempt that is addressed to one node. Copies are sent until that node confirms one with a receipt. */
export type NamedAttempt = { readonly message: Outgoing; readonly pass: string; copies: number; copyDueMs: number };

export abstract class PendingRequest {
  state: RequestState = RequestState.Waiting;
  /** Position in the list of live requests. */
  slot = -1;
  /** The last token of the reply subject. */
  number = 0;
  /** When the next attempt is due; Infinity if none is scheduled. */
  dueMs = Number.POSITIVE_INFINITY;
  /** When the last attempt was sent. */
  sentMs = 0;
  /** The subject of the last attempt. `order` is that attempt's position among all messages sent. */
  subject = '';
  order = 0;
  /** Whether the last attempt is part of a batch. */
  isBatched = false;
  /** Set while the last attempt is addressed to one node and that node has not confirmed its receipt. */
  named: NamedAttempt | undefined = undefined;
  /** Several copies of an attempt were sent, so "no responders" for one of them proves nothing. */
  hasCopies = false;
  silences = 0;
  backOffs = 0;
  /** Whether an attempt may have been executed, or may yet be, without the client knowing. */
  isUncertain = false;
  /** Why the last answered attempt failed. */
  refusal: RingraftError | undefined = undefined;
  /** The JetStream stream that captured the request and acknowledged it, if any. */
  stream: string | undefined = undefined;
  /** The caller's W3C trace context. */
  traceparent: string | undefined = undefined;

  constructor(
    readonly apiCall: ApiCall<unknown>,
    readonly timeoutMs: number,
    readonly deadlineMs: number,
  ) {}

  /** Resolves the request with a response. Throws if the response is an error. */
  abstract succeed(answer: BusMessage): void;
  /** Like `succeed`, with its result in a batch. */
  abstract succeedInBatch(result: PublicKeyAnswer): void;
  abstract fail(error: Error): void;

  get mayHaveHappened(): boolean {
    return this.apiCall.isWrite && (this.isUncertain || this.state === RequestState.Sent);
  }

  /**
   * Turns the last attempt's error into that of the request: `happened` is unknown if an earlier attempt may have taken
   * effect.
   */
  asOutcome(error: RingraftError): RingraftError {
    const isSettled = !this.isUncertain || !this.apiCall.isWrite || error.code === 'CONFLICT';
    if (isSettled || error.happened === 'unknown') return error;
    const { code, message, fields } = error;
    return new RingraftError(code, message, { happened: 'unknown', fields, cause: error });
  }
}

export class PendingAnswer<T> extends PendingRequest {
  constructor(
    private readonly asked: ApiCall<T>,
    timeoutMs: number,
    deadlineMs: number,
    private readonly resolve: (answer: T | Promise<T>) => void,
    private readonly reject: (error: Error) => void,
  ) {
    super(asked, timeoutMs, deadlineMs);
  }

  succeed(answer: BusMessage): void {
    this.resolve(this.asked.read(answer, this.isUncertain));
  }

  succeedInBatch(result: PublicKeyAnswer): void {
    this.resolve((this.asked as ApiCall<T> & BatchableCall<T>).readResult(result));
  }

  fail(error: Error): void {
    this.reject(error);
  }
}
