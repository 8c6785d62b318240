/** Waiting for a condition, in tests that run in real time. */
import { setTimeout as sleep } from 'node:timers/promises';

/** Ends a wait that hangs. It is no limit on speed: a condition that holds at all holds long before. */
const maxWaitMs = 120_000;
const maxPauseMs = 100;

/**
 * Calls `condition` until it returns something truthy, and returns that. An error that it throws counts as "not yet", and is the cause of the
 * failure if the wait never ends. `description` completes the sentence "timed out waiting until ...".
 */
export async function until<T>(
  description: string,
  condition: () => T | Promise<T>,
): Promise<NonNullable<Exclude<T, false>>> {
  const deadlineMs = performance.now() + maxWaitMs;
  for (let pauseMs = 5; ; pauseMs = Math.min(2 * pauseMs, maxPauseMs)) {
    let cause: unknown;
    try {
      const result = await condition();
      if (result) return result as NonNullable<Exclude<T, false>>;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadlineMs) throw new Error(`timed out waiting until ${description}`, { cause });
    await sleep(pauseMs);
  }
}
