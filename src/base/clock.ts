/**
 * Time as a port, so that a simulation can own it. The real one is `systemClock`.
 */
export type Timer = { cancel(): void };

export type Clock = {
  /** Monotonic milliseconds since some fixed point; may carry a fraction. For durations and leases. */
  nowMs(): number;
  /** Wall-clock time in whole milliseconds since 1970. Use it only for timestamps in log entries and for display. */
  wallMs(): number;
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
function afterLong(delayMs: number, action: () => void): Timer {
  const dueMs = performance.now() + delayMs;
  let handle: NodeJS.Timeout;
  const wait = (): void => {
    const leftMs = dueMs - performance.now();
    handle = leftMs > maxTimerMs ? setTimeout(wait, maxTimerMs) : setTimeout(action, Math.max(0, leftMs));
  };
  wait();
  return { cancel: () => clearTimeout(handle) };
}

export const systemClock: Clock = {
  nowMs: () => performance.now(),
  wallMs: () => Date.now(),
  after(delayMs, action) {
    if (delayMs > maxTimerMs) return afterLong(delayMs, action);
    const handle = setTimeout(action, delayMs);
    return { cancel: () => clearTimeout(handle) };
  },
  defer(action) {
    setImmediate(action);
  },
};

/** Resolves after at least `delayMs`. */
export const pause = (clock: Clock, delayMs: number): Promise<void> =>
  new Promise((resolve) => clock.after(delayMs, resolve));

/** The result of `work`, or `late` if there is none within `timeoutMs`. The outcome of `work` is then ignored. */
export function withDeadline<T>(clock: Clock, timeoutMs: number, work: Promise<T>, late: T): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(timeoutMs, () => resolve(late));
    work.finally(() => timer.cancel()).then(resolve, reject);
  });
}

/** Resolves after at least `delayMs`, or as soon as the signal is aborted. */
export function pauseUnlessAborted(clock: Clock, delayMs: number, signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const done = (): void => {
      timer.cancel();
      signal.removeEventListener('abort', done);
      resolve();
    };
    const timer = clock.after(delayMs, done);
    signal.addEventListener('abort', done);
  });
}

/** The result of `work`, or undefined as soon as the signal is aborted. The outcome of `work` is then ignored. */
export function resultUnlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stop = (): void => resolve(undefined);
    if (signal.aborted) stop();
    signal.addEventListener('abort', stop, { once: true });
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', stop));
  });
}
