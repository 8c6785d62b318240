/** The exit codes of kvd. */
import { isRingraftError } from '../../base/index.js';

export const exitCodes = { stopped: 0, error: 1, usage: 2, locked: 3 } as const;

export function exitCodeOf(error: unknown): number {
  if (isRingraftError(error, 'CONFIG')) return exitCodes.usage;
  if (isRingraftError(error, 'LOCKED')) return exitCodes.locked;
  return exitCodes.error;
}
