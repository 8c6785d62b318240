/**
 * Waits for a dependency of the node to become available, since services that are started together come up in any
 * order.
 */
import { type Clock, pause } from './clock.js';
import { isRingraftError, messageOf, type RingraftError } from './errors.js';
import { type Logger, waitLogLevel } from './logger.js';

const defaultPauseMs = 100;

export type RetryOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The dependency's name for the log, such as "NATS". */
  readonly what: string;
  /** Whether an error is permanent, so that retrying is useless. */
  readonly isFinal: (error: unknown) => boolean;
  /** Whether an error is part of a normal start, and so is a warning only if it lasts. By default none is. */
  readonly isExpected?: (error: RingraftError) => boolean;
  readonly stopping: AbortSignal;
  readonly pauseMs?: number;
};

/**
 * Logs why it is waiting whenever the reason or its level changes. Resolves with undefined as soon as `stopping` is
 * aborted.
 */
export async function retryUntilAvailable<T>(
  ask: () => Promise<T>,
  { clock, logger, what, isFinal, isExpected, stopping, pauseMs = defaultPauseMs }: RetryOptions,
): Promise<T | undefined> {
  const stopped = new Promise<undefined>((resolve) => {
    if (stopping.aborted) resolve(undefined);
    stopping.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  const startedMs = clock.nowMs();
  let told = '';
  while (!stopping.aborted) {
    try {
      return await Promise.race([ask(), stopped]);
    } catch (error) {
      if (!isRingraftError(error) || isFinal(error)) throw error;
      const reason = messageOf(error);
      const level = isExpected?.(error) ? waitLogLevel(clock.nowMs() - startedMs) : 'warn';
      if (`${level} ${reason}` !== told) logger[level]({ code: error.code }, `waiting for ${what}: ${reason}`);
      told = `${level} ${reason}`;
      await Promise.race([pause(clock, pauseMs), stopped]);
    }
  }
  return undefined;
}
