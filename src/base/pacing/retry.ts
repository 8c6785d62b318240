/**
 * Waits for a dependency of the node to become available, since services that are started together come up in any
 * order.
 */
import { type Clock, pause } from '../clock.js';
import { isRingraftError, messageOf, type RingraftError } from '../errors.js';
import { type Logger, waitLogLevel } from '../logger.js';

const defaultRetryPauseMs = 100;

export type RetryOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The dependency's name for the log, such as "NATS". */
  readonly dependencyName: string;
  /** Whether an error is permanent, so that retrying is useless. */
  readonly isPermanent: (error: unknown) => boolean;
  /** Whether an error is part of a normal start, and so is a warning only if it lasts. By default none is. */
  readonly isExpected?: (error: RingraftError) => boolean;
  readonly stopSignal: AbortSignal;
  readonly pauseMs?: number;
};

/**
 * Logs why it is waiting whenever the reason or its level changes. Resolves with undefined as soon as `stopSignal` is
 * aborted.
 */
export async function retryUntilAvailable<T>(
  attempt: () => Promise<T>,
  { clock, logger, dependencyName, isPermanent, isExpected, stopSignal, pauseMs = defaultRetryPauseMs }: RetryOptions,
): Promise<T | undefined> {
  const whenStopped = new Promise<undefined>((resolve) => {
    if (stopSignal.aborted) resolve(undefined);
    stopSignal.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  const startedMs = clock.nowMs();
  let lastLoggedReason = '';
  while (!stopSignal.aborted) {
    try {
      return await Promise.race([attempt(), whenStopped]);
    } catch (error) {
      if (!isRingraftError(error) || isPermanent(error)) throw error;
      const reason = messageOf(error);
      const level = isExpected?.(error) ? waitLogLevel(clock.nowMs() - startedMs) : 'warn';
      if (`${level} ${reason}` !== lastLoggedReason)
        logger[level]({ code: error.code }, `waiting for ${dependencyName}: ${reason}`);
      lastLoggedReason = `${level} ${reason}`;
      await Promise.race([pause(clock, pauseMs), whenStopped]);
    }
  }
  return undefined;
}
