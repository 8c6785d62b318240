/** What `LongPolls` is given for a request, and what it keeps of the request, its callers and its attempts. */
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { OutgoingMessage } from '../exchange/api-call.js';
import type { CohortMember, LongPollCohort } from './cohort.js';

/** A long poll, independent of its request form. */
export type LongPollCall<T> = {
  /**
   * Builds an attempt. `heartbeatSubject` is the subject for the node's heartbeats. `node` is the node to address, or undefined for
   * any.
   */
  buildMessage(timeoutMs: number, heartbeatSubject: string, node: string | undefined): OutgoingMessage;
  /** Parses the response. Throws if it is an error. */
  parseResponse(message: BusMessage): T;
  /** Called when NATS denied the last message. Returns whether there is another form to try. */
  tryOtherForm(): boolean;
  /** The subject that cancels an attempt to `subject`. Absent if a node responds at once. */
  cancelSubject?(subject: string): string;
  /** Whether the node may push further pages in response to one request. That takes `nextCall`. */
  readonly mayStream?: boolean;
  /** The call for the page after this result. */
  nextCall?(result: T): LongPollCall<T> & { readonly sharingKey: string };
};

export type LongPollOptions = {
  /** How long the node may hold the request. Default: 15 to 30 s. */
  readonly timeoutMs?: number | undefined;
  /** The node to address with the first attempt. Default: any. */
  readonly node?: string | undefined;
  /** Called when no node is known to hold the request any more. The request is then sent again. */
  readonly onLost?: () => void;
  /**
   * Identifies the request's content. A caller joins the outstanding request with the same sharing key instead of sending
   * its own, so it may get a response that was built before its call. Only a request with a sharing key opens a stream.
   */
  readonly sharingKey?: string | undefined;
  /** The caller asks for each page promptly, so that pushed pages would not be wasted on it. */
  readonly isReaderKeepingUp?: boolean;
};

/** One call of `ask`. It is also the listener of its own abort signal. */
export type LongPollCaller = {
  readonly apiCall: LongPollCall<unknown>;
  readonly signal: AbortSignal;
  readonly onLost: (() => void) | undefined;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  readonly handleEvent: () => void;
};

export type LongPollRequest = {
  readonly apiCall: LongPollCall<unknown>;
  readonly options: LongPollOptions;
  /**
   * Whether an attempt was lost. Later attempts have a short timeout, so that a response soon shows whether anything
   * was missed.
   */
  isLost: boolean;
  readonly callers: Set<LongPollCaller>;
  readonly cancelId: string;
  /** The number of attempts that a node may still hold. */
  openAttemptCount: number;
  isSettled: boolean;
  /** When its open attempts were cancelled. */
  cancelledMs?: number;
  /** The latest attempt. */
  attempt: LongPollAttempt | undefined;
  /** For a request that a stream has left open: since when it has had no caller. */
  unclaimedSinceMs?: number | undefined;
};

export type LongPollAttempt = CohortMember & {
  /** A stream passes from the request that one page settles to the request for the next page. */
  request: LongPollRequest;
  /** It was sent with `streamProbe`. */
  readonly isStreamProbe: boolean;
  readonly id: number;
  readonly subject: string;
  /** The node that the attempt is addressed to, if any. */
  readonly node: string | undefined;
  readonly cohort: LongPollCohort<LongPollAttempt>;
  readonly sentMs: number;
  /** The time at which the attempt counts as lost if it has no response. */
  readonly deadlineMs: number;
};

/** Whether the attempt is still the latest one of an unsettled request. */
export const isCurrentAttempt = (attempt: LongPollAttempt): boolean =>
  !attempt.request.isSettled && attempt.request.attempt === attempt;

export function newLongPollRequest(
  apiCall: LongPollCall<unknown>,
  options: LongPollOptions,
  cancelId: string,
): LongPollRequest {
  const callers = new Set<LongPollCaller>();
  return {
    apiCall,
    options,
    isLost: false,
    callers,
    cancelId,
    openAttemptCount: 0,
    isSettled: false,
    attempt: undefined,
  };
}
