/** Waiting for what was ordered, though the manager may change meanwhile. */
import {
  afterEffect,
  type Clock,
  formatDuration,
  type Happened,
  isRingraftError,
  pauseUnlessAborted,
  RingraftError,
} from '../../base/index.js';
import { isPassing } from './questions.js';

const pollMs = 250;

export type Waiting = {
  /** What is not so when the time is up, for people: `node n2 is not drained`. */
  readonly unmet: () => string;
  /** undefined: no limit. */
  readonly timeoutMs: number | undefined;
  /** True: that was it. What passes with a change of the manager may be thrown. */
  readonly look: () => Promise<boolean>;
  /** Nothing to be learned at the moment, and why. */
  readonly onSilence: (reason: string) => void;
  readonly everyMs?: number;
  /** Whether what was ordered can still come to pass when the time is up; `unknown` unless told. */
  readonly happened?: Happened;
};

export type Waiter = {
  readonly clock: Clock;
  /** Ends the waiting. */
  readonly signal: AbortSignal;
};

/** Looks again and again until it is done; false when the signal was aborted. TIMEOUT when the time is up. */
export async function waitUntil({ clock, signal }: Waiter, waiting: Waiting): Promise<boolean> {
  const { unmet, timeoutMs, look, onSilence, everyMs = pollMs, happened = 'unknown' } = waiting;
  const startedMs = clock.nowMs();
  while (!signal.aborted) {
    try {
      if ((await unlessAborted(signal, look())) === true) return true;
    } catch (error) {
      if (!isPassing(error)) {
        // With CONFLICT `look` itself says what has become of the order.
        throw happened === 'no' || isRingraftError(error, 'CONFLICT')
          ? error
          : afterEffect(error, 'the work has begun');
      }
      onSilence(error.code === 'NO_LEADER' ? 'no manager at the moment' : `no answer at the moment (${error.code})`);
    }
    if (timeoutMs !== undefined && clock.nowMs() - startedMs >= timeoutMs) {
      const message = `not done within ${formatDuration(timeoutMs)}: ${unmet()}`;
      throw new RingraftError('TIMEOUT', message, { happened });
    }
    await pauseUnlessAborted(clock, everyMs, signal);
  }
  return false;
}

/** undefined as soon as the signal is aborted, whatever becomes of the work. */
function unlessAborted<T>(signal: AbortSignal, work: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const stop = (): void => resolve(undefined);
    if (signal.aborted) stop();
    signal.addEventListener('abort', stop);
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', stop));
  });
}
