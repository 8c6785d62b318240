/**
 * A node needs some room to start: a segment of its log, and what the engine makes of its own log. Without it the node waits, and says
 * what for; a full disk is no damage, and no reason to end.
 */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, type Logger, messageOf, pause, RingraftError } from '../../base/index.js';
import { isWantOfRoom, type SpaceLender } from '../../storage/engine/index.js';
import type { DiskRoom } from '../multiraft/index.js';

const lookEveryMs = 500;
/** For a small segment of the log, and the first batches. */
const spareBytes = 1024 * 1024;

export type WaitingParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly directory: string;
  readonly stopping: AbortSignal;
};

/** Does the work, and again for as long as the disk is too full for it. undefined: told to stop before. */
export async function whenDiskLetsUs<T>(
  work: () => Promise<T>,
  { clock, logger, directory, stopping }: WaitingParts,
): Promise<T | undefined> {
  let told = '';
  while (!stopping.aborted) {
    try {
      return await work();
    } catch (error) {
      if (!isWantOfRoom(error)) throw error;
      const why = messageOf(error);
      if (why !== told) logger.error({ directory }, `waiting for room on the disk: ${why}`);
      told = why;
      await pause(clock, lookEveryMs);
    }
  }
  return undefined;
}

/** To open or to recover, the engine writes its own logs to a table, and then removes them. */
export async function engineLogBytes(directory: string): Promise<number> {
  const state = join(directory, 'state');
  const names = await readdir(state).catch((): string[] => []);
  const logs = names.filter((name) => name.endsWith('.log'));
  // A running engine may remove one meanwhile.
  const found = await Promise.all(logs.map((name) => stat(join(state, name)).catch(() => undefined)));
  return found.reduce((sum, log) => sum + (log?.size ?? 0), 0);
}

export async function hasRoomToStart(directory: string, room: SpaceLender): Promise<boolean> {
  return room.canLend((await engineLogBytes(directory)) + spareBytes);
}

/** Opens the state, with space from the delete reserve if need be. Rejects with DISK_FULL unless there is room to start. */
export async function withRoomToStart<T>(directory: string, room: DiskRoom, open: () => Promise<T>): Promise<T> {
  await room.look();
  const logBytes = await engineLogBytes(directory);
  if (room.canLend(logBytes + spareBytes)) return room.lend(logBytes, open, logBytes);
  const freeBytes = room.freeBytes + room.deleteReserveBytes;
  throw new RingraftError(
    'DISK_FULL',
    `more than ${logBytes + spareBytes} bytes are needed to start, and ${freeBytes} are free`,
  );
}
