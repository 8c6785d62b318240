import { failoverCodes, hasCode, pause, RingraftError, systemClock } from '../../base/index.js';

/** The limit of every wait and admin command. It is generous, because tests often run on overloaded machines. */
export const timeoutMs = 60_000;

const maxPauseMs = 25;

/**
 * Polls until `poll` returns something other than undefined. The pauses grow with the time waited, so that a short wait ends promptly.
 * `throwIfFailed` runs before each poll, and ends the wait if it throws.
 */
export async function pollUntil<T>(
  description: string,
  poll: () => Promise<T | undefined>,
  throwIfFailed = () => {},
): Promise<T> {
  const startedMs = systemClock.nowMs();
  for (let reason = ''; ;) {
    throwIfFailed();
    try {
      const result = await poll();
      if (result !== undefined) return result;
    } catch (error) {
      if (!hasCode(error, failoverCodes)) throw error;
      reason = `: ${error.message}`;
    }
    const waitedMs = systemClock.nowMs() - startedMs;
    if (waitedMs > timeoutMs) {
      const message = `the test cluster timed out after ${timeoutMs / 1000} s waiting for ${description}${reason}`;
      throw new RingraftError('TIMEOUT', message, { happened: 'unknown' });
    }
    await pause(systemClock, Math.min(maxPauseMs, 1 + waitedMs / 10));
  }
}
