/**
 * A node needs free space to start: for a log segment, and for the table that the engine builds from its own log.
 * Without it, the node waits and logs why. A full disk is not damage, and no reason to exit.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { isDiskFullError, messageOf, pause, RingraftError, type Runtime } from '../../../base/index.js';
import type { DiskSpaceMonitor } from '../../../node/multiraft/index.js';
import type { SpaceLender } from '../../../storage/engine/index.js';

const checkIntervalMs = 500;
/** The space for a small log segment and the first batches. */
const spareBytes = 1024 * 1024;

export type DiskFullRetryDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly directory: string;
  readonly stopping: AbortSignal;
};

/** Runs `work`, and retries it while the disk is too full. Resolves with undefined if stopped. */
export async function retryWhileDiskIsFull<T>(
  work: () => Promise<T>,
  { clock, logger, directory, stopping }: DiskFullRetryDeps,
): Promise<T | undefined> {
  let lastLoggedReason = '';
  while (!stopping.aborted) {
    try {
      return await work();
    } catch (error) {
      if (!isDiskFullError(error)) throw error;
      const reason = messageOf(error);
      if (reason !== lastLoggedReason)
        logger.error(
          { directory },
          `waiting for free disk space: ${reason}. Free space on this disk, and the node continues by itself`,
        );
      lastLoggedReason = reason;
      await pause(clock, checkIntervalMs);
    }
  }
  return undefined;
}

/** The size of the engine's own logs. To open or recover, it writes them to a table and then removes them. */
export async function engineLogBytes(directory: string): Promise<number> {
  const statePath = join(directory, 'state');
  const names = await readdir(statePath).catch((): string[] => []);
  const logNames = names.filter((name) => name.endsWith('.log'));
  // A running engine may remove a log meanwhile.
  const logStats = await Promise.all(logNames.map((name) => stat(join(statePath, name)).catch(() => undefined)));
  return logStats.reduce((sum, log) => sum + (log?.size ?? 0), 0);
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
  await diskSpace.checkNow();
  const logBytes = await engineLogBytes(directory);
  if (diskSpace.canLend(logBytes + spareBytes)) return diskSpace.lend(logBytes, open, logBytes);
  const freeBytes = diskSpace.freeBytes + diskSpace.deleteReserveBytes;
  throw new RingraftError(
    'DISK_FULL',
    `more than ${logBytes + spareBytes} bytes are needed to start, and ${freeBytes} are free`,
  );
}
