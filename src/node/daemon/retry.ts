/** What a node cannot do without it asks for until it is there: whoever started everything at once started it in any order. */
import { type Clock, isRingraftError, type Logger, messageOf, pause } from '../../base/index.js';

const usualPauseMs = 100;

export type Asking = {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Stands in the log, such as "NATS". */
  readonly what: string;
  /** Waiting does not help against it. */
  readonly isFinal: (error: unknown) => boolean;
  readonly stopping: AbortSignal;
  readonly pauseMs?: number;
};

/** Says why it waits, and each time that the reason is another one. undefined: told to stop before, at once. */
export async function retryUntilAvailable<T>(
  ask: () => Promise<T>,
  { clock, logger, what, isFinal, stopping, pauseMs = usualPauseMs }: Asking,
): Promise<T | undefined> {
  const stopped = new Promise<undefined>((resolve) => {
    if (stopping.aborted) resolve(undefined);
    stopping.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  let told = '';
  while (!stopping.aborted) {
    try {
      return await Promise.race([ask(), stopped]);
    } catch (error) {
      if (!isRingraftError(error) || isFinal(error)) throw error;
      const reason = messageOf(error);
      if (reason !== told) logger.warn({ code: error.code }, `waiting for ${what}: ${reason}`);
      told = reason;
      await Promise.race([pause(clock, pauseMs), stopped]);
    }
  }
  return undefined;
}
