/** Polls until an admin command has taken effect, tolerating changes of manager. */
import {
  type Clock,
  failoverCodes,
  formatDuration,
  type Happened,
  hasCode,
  isRingraftError,
  pollUntil,
  RingraftError,
  resultUnlessAborted,
  withUnknownOutcome,
} from '../../base/index.js';

const defaultPollIntervalMs = 250;

export type PollSpec = {
  /** Describes the unmet condition for the timeout message, such as `node n2 is not drained`. */
  readonly describeUnmet: () => string;
  /** undefined: no limit. */
  readonly timeoutMs: number | undefined;
  /** The timeout starts again whenever this returns another value. */
  readonly progressMark?: () => unknown;
  /** Returns true once the condition holds. It may throw transient errors. */
  readonly poll: () => Promise<boolean>;
  /** Called with the reason when a poll fails with a transient error. */
  readonly onTransientError: (reason: string) => void;
  readonly pollIntervalMs?: number;
  /** The `happened` of the timeout error. Default: `unknown`, because the command may still take effect. */
  readonly happened?: Happened;
};

export type PollContext = {
  readonly clock: Clock;
  /** Aborts the wait. */
  readonly signal: AbortSignal;
};

/**
 * Polls until the condition holds. Returns false if the signal was aborted, and rejects with TIMEOUT after the timeout.
 */
export function waitUntil({ clock, signal }: PollContext, spec: PollSpec): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(false);
  const { describeUnmet, timeoutMs, progressMark, poll, onTransientError, happened = 'unknown' } = spec;
  return pollUntil(() => resultUnlessAborted(poll(), signal), {
    clock,
    signal,
    intervalMs: spec.pollIntervalMs ?? defaultPollIntervalMs,
    timeoutMs,
    progressMark,
    onError(error) {
      if (!hasCode(error, failoverCodes)) {
        // A CONFLICT from `poll` already says what became of the command.
        throw happened === 'no' || isRingraftError(error, 'CONFLICT')
          ? error
          : withUnknownOutcome(error, 'the command has started');
      }
      onTransientError(
        error.code === 'NO_LEADER' ? 'waiting for a manager to be elected' : `waiting for a response (${error.code})`,
      );
    },
    timeoutError: () =>
      new RingraftError('TIMEOUT', `timed out after ${formatDuration(timeoutMs ?? 0)}: ${describeUnmet()}`, {
        happened,
      }),
  });
}
