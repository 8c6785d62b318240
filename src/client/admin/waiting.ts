/** Polls until an admin command has taken effect, tolerating changes of manager. */
import {
  afterEffect,
  type Clock,
  failoverCodes,
  formatDuration,
  type Happened,
  hasCode,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
  resultUnlessAborted,
} from '../../base/index.js';

const pollMs = 250;

export type Waiting = {
  /** Describes the unmet condition for the timeout message, such as `node n2 is not drained`. */
  readonly unmet: () => string;
  /** undefined: no limit. */
  readonly timeoutMs: number | undefined;
  /** Returns true once the condition holds. It may throw transient errors. */
  readonly look: () => Promise<boolean>;
  /** Called with the reason when a poll fails with a transient error. */
  readonly onSilence: (reason: string) => void;
  readonly everyMs?: number;
  /** The `happened` of the timeout error. Default: `unknown`, because the command may still take effect. */
  readonly happened?: Happened;
};

export type Waiter = {
  readonly clock: Clock;
  /** Aborts the wait. */
  readonly signal: AbortSignal;
};

/**
 * Polls until the condition holds. Returns false if the signal was aborted, and rejects with TIMEOUT after the timeout.
 */
export async function waitUntil({ clock, signal }: Waiter, waiting: Waiting): Promise<boolean> {
  const { unmet, timeoutMs, look, onSilence, everyMs = pollMs, happened = 'unknown' } = waiting;
  const startedMs = clock.nowMs();
  while (!signal.aborted) {
    try {
      if ((await resultUnlessAborted(look(), signal)) === true) return true;
    } catch (error) {
      if (!hasCode(error, failoverCodes)) {
        // A CONFLICT from `look` already says what became of the command.
        throw happened === 'no' || isRingraftError(error, 'CONFLICT')
          ? error
          : afterEffect(error, 'the command has started');
      }
      onSilence(
        error.code === 'NO_LEADER' ? 'waiting for a manager to be elected' : `waiting for a response (${error.code})`,
      );
    }
    if (timeoutMs !== undefined && clock.nowMs() - startedMs >= timeoutMs) {
      const message = `timed out after ${formatDuration(timeoutMs)}: ${unmet()}`;
      throw new RingraftError('TIMEOUT', message, { happened });
    }
    await pauseUnlessAborted(clock, everyMs, signal);
  }
  return false;
}
