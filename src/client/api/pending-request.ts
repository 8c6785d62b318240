/** One request from its call to its outcome. */
import { RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import type { Outgoing, Question } from './question.js';

export const RequestState = {
  /** In the client: there is no room or no connection, or a roll call is under way. */
  Waiting: 0,
  /** An attempt is outstanding. */
  Sent: 1,
  /** Refused; goes out again at `dueMs`. */
  BackingOff: 2,
} as const;
export type RequestState = (typeof RequestState)[keyof typeof RequestState];

/** An attempt that names its node. Copies are sent until that node confirms one. */
export type NamedAttempt = { readonly message: Outgoing; readonly pass: string; copies: number; copyDueMs: number };

export abstract class PendingRequest {
  state: RequestState = RequestState.Waiting;
  /** Position in the list of live requests. */
  slot = -1;
  /** Stands in the subject of the answer. */
  number = 0;
  /** When the next attempt is due; infinity: there is none. */
  dueMs = Number.POSITIVE_INFINITY;
  /** Where the last attempt went, and as which of all messages. */
  subject = '';
  order = 0;
  /** undefined: the last attempt is not named, or its node has confirmed it. */
  named: NamedAttempt | undefined = undefined;
  /** Several copies of an attempt were sent, so "no responders" for one of them proves nothing. */
  hasCopies = false;
  silences = 0;
  backOffs = 0;
  /** An attempt may have been carried out, or may yet be, without our knowing. */
  isUncertain = false;
  /** Why the last answered attempt came to nothing. */
  refusal: RingraftError | undefined = undefined;
  /** A JetStream stream keeps what was asked, and says so. */
  stream: string | undefined = undefined;
  /** The caller's step of a trace. */
  traceparent: string | undefined = undefined;

  constructor(
    readonly question: Question<unknown>,
    readonly timeoutMs: number,
    readonly deadlineMs: number,
  ) {}

  /** Throws the error that the answer is. */
  abstract succeed(answer: BusMessage): void;
  abstract fail(error: Error): void;

  get mayHaveHappened(): boolean {
    return this.question.isWrite && (this.isUncertain || this.state === RequestState.Sent);
  }

  /** An error as the outcome of all attempts. */
  asOutcome(error: RingraftError): RingraftError {
    const isSettled = !this.isUncertain || !this.question.isWrite || error.code === 'CONFLICT';
    if (isSettled || error.happened === 'unknown') return error;
    const { code, message, fields } = error;
    return new RingraftError(code, message, { happened: 'unknown', fields, cause: error });
  }
}

export class PendingAnswer<T> extends PendingRequest {
  constructor(
    private readonly asked: Question<T>,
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

  fail(error: Error): void {
    this.reject(error);
  }
}
