import { type Clock, pauseUnlessAborted } from '../clock.js';

type PollOptions = {
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** The pause between two probes, or a function of the time waited so far. */
  readonly intervalMs: number | ((waitedMs: number) => number);
  /** undefined: no limit. */
  readonly timeoutMs: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** The timeout starts again whenever this returns another value. */
  readonly progressMark?: (() => unknown) | undefined;
  /** Receives the errors of the probe. The polling goes on unless it throws. By default every error ends it. */
  readonly onError?: (error: unknown) => void;
  /** The error to reject with at the timeout. */
  readonly timeoutError?: () => Error;
};

type ProbeResult<T> = T | false | undefined;

/**
 * Calls `probe` at least once, until it returns something other than false or undefined, and resolves with that.
 * Resolves with false if the signal is aborted or the time is up.
 */
export async function pollUntil<T>(
  probe: () => ProbeResult<T> | Promise<ProbeResult<T>>,
  options: PollOptions,
): Promise<T | false> {
  const { clock, intervalMs, timeoutMs, signal = new AbortController().signal } = options;
  const { progressMark, onError, timeoutError } = options;
  let startedMs = clock.nowMs();
  let lastMark = progressMark?.();
  do {
    try {
      const result = await probe();
      if (result !== undefined && result !== false) return result;
    } catch (error) {
      if (onError === undefined) throw error;
      onError(error);
    }
    const mark = progressMark?.();
    if (mark !== lastMark) [startedMs, lastMark] = [clock.nowMs(), mark];
    const waitedMs = clock.nowMs() - startedMs;
    if (timeoutMs !== undefined && waitedMs >= timeoutMs) {
      if (timeoutError === undefined) return false;
      throw timeoutError();
    }
    await pauseUnlessAborted(clock, typeof intervalMs === 'number' ? intervalMs : intervalMs(waitedMs), signal);
  } while (!signal.aborted);
  return false;
}
