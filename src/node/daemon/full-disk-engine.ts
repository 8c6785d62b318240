/** Runs the storage engine on a disk that may be full, and reopens it after it has run out of space. */
import type { Clock, Logger } from '../../base/index.js';
import { type Engine, WaitingEngine } from '../../storage/engine/index.js';
import type { DiskSpaceMonitor } from '../multiraft/index.js';
import { engineLogBytes, hasSpaceToStart } from './start-space.js';

/**
 * The wait before reopening once space is available. RocksDB tries to recover by itself during this time and should not
 * be closed. The log keeps accepting writes.
 */
const settledAfterMs = 7000;
/** Reopening interrupts reads, so the wait doubles, up to this many times, while reopening frees nothing. */
const maxDoublings = 5;
const maxRecoveryMs = 5000;

export type EngineRoomParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly room: DiskSpaceMonitor;
  readonly directory: string;
  /**
   * If the engine is damaged, value files are not garbage collected, because a damaged tree may mistake live values for
   * dead ones.
   */
  readonly isDamaged?: boolean;
  /** Restarts the node to reopen the engine, after it has run out of space and space is available again. */
  readonly beginAnew: () => void;
};

/**
 * Returns whether the engine can be closed. It may first need space for a table that it failed to write. An engine that
 * has this space and still refuses writes has stopped retrying, and only reopening helps.
 */
async function letRecover({ recover }: Engine, { room, directory }: EngineRoomParts): Promise<boolean> {
  if (recover === undefined || (await room.lend(0, () => recover(0)))) return true;
  const logBytes = await engineLogBytes(directory);
  const hadSpace = !room.isFull && room.hasSpare(logBytes);
  return (await room.lend(logBytes, () => recover(maxRecoveryMs), logBytes)) || hadSpace;
}

/**
 * Wraps the engine so that writes use free space or the delete reserve, and wait if there is neither. `letGo` ends the
 * waiting.
 */
export function withFullDiskHandling(engine: Engine, parts: EngineRoomParts): WaitingEngine {
  const { clock, logger, room, directory, isDamaged, beginAnew } = parts;
  const waiting = new WaitingEngine(engine, clock, () => room.hasEngineRoom, room);
  const { apart } = engine;
  // The backlog of an earlier incarnation is in the log, and is applied again.
  room.backlogBytes = () => 0;
  room.valueFiles = () => ({ bytes: apart?.figures().bytes ?? 0, largestBytes: apart?.largestFileBytes() ?? 0 });
  let wasBroken = false;
  let lastState = room.state;
  const reclaim = (): void => {
    if (!isDamaged) apart?.startReclaiming();
  };
  reclaim();
  let roomSinceMs: number | undefined;
  let isReopening = false;
  const look = (): void => {
    waiting.goOn();
    if (room.state !== lastState && room.state !== 'roomy') reclaim();
    lastState = room.state;
    if (apart?.hasRunOutOfSpace() === true) waiting.isBroken = true;
    if (waiting.isLetGo) stopLooking();
    if (!waiting.isBroken || waiting.isLetGo) return;
    if (!wasBroken) logger.error({}, 'the engine found the disk full: its writes wait in the log, reads continue');
    wasBroken = true;
    if (isReopening) return;
    isReopening = true;
    void reopenIfDue().finally(() => {
      isReopening = false;
    });
  };
  const reopenIfDue = async (): Promise<void> => {
    // On a full disk, reopening helps only if deletes can free value files.
    const hasRoom = (!room.isFull || apart?.hasFiles() === true) && (await hasSpaceToStart(directory, room));
    const waitMs = settledAfterMs * 2 ** Math.min(maxDoublings, Math.max(0, room.fruitlessStarts - 1));
    roomSinceMs = hasRoom ? (roomSinceMs ?? clock.nowMs()) : undefined;
    if (waiting.isLetGo || roomSinceMs === undefined || clock.nowMs() - roomSinceMs < waitMs) return;
    roomSinceMs = undefined;
    const canClose = await letRecover(engine, parts).catch(() => false);
    if (!canClose || waiting.isLetGo) return;
    stopLooking();
    const reason = room.isFull ? 'the delete reserve has room' : 'the disk has room again';
    logger.warn({}, `${reason}: restarting briefly to reopen the engine`);
    beginAnew();
  };
  const stopLooking = room.onLook(look);
  return waiting;
}
