/**
 * A node needs free space to start: for a log segment, and for the table that the engine builds from its own log.
 * Without it, the node waits and logs why. A full disk is not damage, and no reason to exit.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, isDiskFullError, type Logger, messageOf, pause, RingraftError } from '../../base/index.js';
import type { SpaceLender } from '../../storage/engine/index.js';
import type { DiskSpaceMonitor } from '../multiraft/index.js';

const checkIntervalMs = 500;
/** The space for a small log segment and the first batches. */
const spareBytes = 1024 * 1024;

export type WaitingParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly directory: string;
  readonly stopping: AbortSignal;
};

/** Runs `work`, and retries it while the disk is too full. Resolves with undefined if stopped. */
export async function retryWhileDiskIsFull<T>(
  work: () => Promise<T>,
  { clock, logger, directory, stopping }: WaitingParts,
): Promise<T | undefined> {
  let told = '';
  while (!stopping.aborted) {
    try {
      return await work();
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      const why = messageOf(error);
      if (why !== told)
        logger.error(
          { directory },
          `waiting for free disk space: ${why}. Free space on this disk, and the node continues by itself`,
        );
      told = why;
      await pause(clock, checkIntervalMs);
    }
  }
  return undefined;
}

/** The size of the engine's own logs. To open or recover, it writes them to a table and then removes them. */
export async function engineLogBytes(directory: string): Promise<number> {
  const state = join(directory, 'state');
  const names = await readdir(state).catch((): string[] => []);
  const logs = names.filter((name) => name.endsWith('.log'));
  // A running engine may remove a log meanwhile.
  const found = await Promise.all(logs.map((name) => stat(join(state, name)).catch(() => undefined)));
  return found.reduce((sum, log) => sum + (log?.size ?? 0), 0);
}

export async function hasSpaceToStart(directory: string, diskSpace: SpaceLender): Promise<boolean> {
  return diskSpace.canLend((await engineLogBytes(directory)) + spareBytes);
}

/**
 * Opens the state, with space from the delete reserve if needed. Rejects with DISK_FULL if there is too little space to
 * start.
 */
export async function withSpaceToStart<T>(
  directory: string,
  diskSpace: DiskSpaceMonitor,
  open: () => Promise<T>,
): Promise<T> {
  await diskSpace.look();
  const logBytes = await engineLogBytes(directory);
  if (diskSpace.canLend(logBytes + spareBytes)) return diskSpace.lend(logBytes, open, logBytes);
  const freeBytes = diskSpace.freeBytes + diskSpace.deleteReserveBytes;
  throw new RingraftError(
    'DISK_FULL',
    `more than ${logBytes + spareBytes} bytes are needed to start, and ${freeBytes} are free`,
  );
}
