/** Polls until an admin command has taken effect, tolerating changes of manager. */
import {
  type Clock,
  failoverCodes,
  formatDuration,
  type Happened,
  hasCode,
  isRingraftError,
  pauseUnlessAborted,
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
export async function waitUntil({ clock, signal }: PollContext, spec: PollSpec): Promise<boolean> {
  const {
    describeUnmet,
    timeoutMs,
    progressMark,
    poll,
    onTransientError,
    pollIntervalMs = defaultPollIntervalMs,
    happened = 'unknown',
  } = spec;
  let startedMs = clock.nowMs();
  let lastMark = progressMark?.();
  while (!signal.aborted) {
    try {
      if ((await resultUnlessAborted(poll(), signal)) === true) return true;
    } catch (error) {
      if (!hasCode(error, failoverCodes)) {
        // A CONFLICT from `poll` already says what became of the command.
        throw happened === 'no' || isRingraftError(error, 'CONFLICT')
          ? error
          : withUnknownOutcome(error, 'the command has started');
      }
      onTransientError(
        error.code === 'NO_LEADER' ? 'waiting for a manager to be elected' : `waiting for a response (${error.code})`,
      );
    }
    const mark = progressMark?.();
    if (mark !== lastMark) [startedMs, lastMark] = [clock.nowMs(), mark];
    if (timeoutMs !== undefined && clock.nowMs() - startedMs >= timeoutMs) {
      const message = `timed out after ${formatDuration(timeoutMs)}: ${describeUnmet()}`;
      throw new RingraftError('TIMEOUT', message, { happened });
    }
    await pauseUnlessAborted(clock, pollIntervalMs, signal);
  }
  return false;
}
