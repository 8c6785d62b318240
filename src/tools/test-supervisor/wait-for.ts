import { failoverCodes, hasCode, pollUntil, RingraftError, systemClock } from '../../base/index.js';

/** The limit of every wait and admin command. It is generous, because tests often run on overloaded machines. */
export const timeoutMs = 60_000;

const maxPauseMs = 25;

/**
 * Polls until `poll` returns something other than false or undefined. The pauses grow with the time waited, so that a short wait ends promptly.
 * `throwIfFailed` runs before each poll, and ends the wait if it throws.
 */
export function waitFor<T>(
  description: string,
  poll: () => Promise<T | false | undefined>,
  throwIfFailed = () => {},
): Promise<T> {
  let reason = '';
  const probe = () => {
    throwIfFailed();
    return poll().catch((error: unknown) => {
      if (!hasCode(error, failoverCodes)) throw error;
      reason = `: ${error.message}`;
      return undefined;
    });
  };
  const timeoutError = (): RingraftError => {
    const message = `the test cluster timed out after ${timeoutMs / 1000} s waiting for ${description}${reason}`;
    return new RingraftError('TIMEOUT', message, { happened: 'unknown' });
  };
  const intervalMs = (waitedMs: number): number => Math.min(maxPauseMs, 1 + waitedMs / 10);
  return pollUntil(probe, { clock: systemClock, intervalMs, timeoutMs, timeoutError }) as Promise<T>;
}
