/**
 * Time as a port, so that a simulation can own it. The real one is `systemClock`.
 */
import { uptime } from 'node:os';
import { clearTimeout, monotonicMs, setImmediate, setTimeout } from './real-timers.js';

/** A scheduled action. */
export type Timer = { cancel(): void };

export type Clock = {
  /** Monotonic milliseconds since some fixed point; may carry a fraction. For durations and leases. */
  nowMs(): number;
  /** Wall-clock time in whole milliseconds since 1970. Use it only for timestamps in log entries and for display. */
  wallMs(): number;
  /** The time since the machine started, which includes the time that it was suspended. It is coarse and slow to read. */
  uptimeMs?(): number | undefined;
  /** Calls `action` once after at least `delayMs`. */
  after(delayMs: number, action: () => void): Timer;
  /**
   * Calls `action` after the I/O callbacks of this event loop turn and before those of the next. Used to batch a turn's
   * work.
   */
  defer(action: () => void): void;
};

/** The longest delay of `setTimeout`, about 24.8 days. Node.js treats a longer delay as 1 ms. */
export const maxTimerMs = 2 ** 31 - 1;

/** Chains timers for a delay above `maxTimerMs`. A delay of Infinity never fires. */
export function afterLongDelay(clock: Pick<Clock, 'nowMs' | 'after'>, delayMs: number, action: () => void): Timer {
  const dueMs = clock.nowMs() + delayMs;
  let timer: Timer;
  const scheduleNext = (): void => {
    const remainingMs = dueMs - clock.nowMs();
    timer =
      remainingMs > maxTimerMs ? clock.after(maxTimerMs, scheduleNext) : clock.after(Math.max(0, remainingMs), action);
  };
  scheduleNext();
  return { cancel: () => timer.cancel() };
}

export const systemClock: Clock = {
  nowMs: monotonicMs,
  wallMs: () => Date.now(),
  uptimeMs() {
    try {
      return uptime() * 1000;
    } catch {
      // A sandbox may hide the uptime.
      return undefined;
    }
  },
  after(delayMs, action) {
    if (delayMs > maxTimerMs) return afterLongDelay(systemClock, delayMs, action);
    const timeoutHandle = setTimeout(action, delayMs);
    return { cancel: () => clearTimeout(timeoutHandle) };
  },
  defer(action) {
    setImmediate(action);
  },
};

/** Resolves after at least `delayMs`. */
export const pause = (clock: Pick<Clock, 'after'>, delayMs: number): Promise<void> =>
  new Promise((resolve) => clock.after(delayMs, resolve));

/** The result of `work`, or `timeoutResult` if there is none within `timeoutMs`. The outcome of `work` is then ignored. */
export function withDeadline<T>(clock: Clock, timeoutMs: number, work: Promise<T>, timeoutResult: T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(timeoutMs, () => resolve(timeoutResult));
    work.finally(() => timer.cancel()).then(resolve, reject);
  });
}

/** Resolves after at least `delayMs`, or as soon as the signal is aborted. */
export function pauseUnlessAborted(clock: Pick<Clock, 'after'>, delayMs: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = (): void => {
      timer.cancel();
      signal.removeEventListener('abort', finish);
      resolve();
    };
    const timer = clock.after(delayMs, finish);
    signal.addEventListener('abort', finish);
  });
}

/** The result of `work`, or undefined as soon as the signal is aborted. The outcome of `work` is then ignored. */
export function resultUnlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => resolve(undefined);
    if (signal.aborted) onAbort();
    signal.addEventListener('abort', onAbort, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort));
  });
}
