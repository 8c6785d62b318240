/** The node's engine on a disk that may be full. */
import type { Clock, Logger } from '../base/index.js';
import { type Engine, WaitingEngine } from '../engine/index.js';
import type { DiskRoom } from '../host/index.js';
import { bytesToStart } from './start-room.js';

/** RocksDB then tries by itself to go on, and should not be closed meanwhile. The log takes writes all the time. */
const settledAfterMs = 7000;

export type EngineRoomParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly room: DiskRoom;
  readonly directory: string;
  readonly segmentBytes: number;
  /** No space of value files is taken back then: a damaged tree may take for dead what is live. */
  readonly isDamaged?: boolean;
  /** The engine has met the end of the disk, and there is room again: it is to be opened anew. */
  readonly beginAnew: () => void;
};

/** Writes nothing without room. `letGo` ends the waiting. */
export function engineWithRoom(engine: Engine, parts: EngineRoomParts): WaitingEngine {
  const { clock, logger, room, directory, segmentBytes, isDamaged, beginAnew } = parts;
  const waiting = new WaitingEngine(engine, clock, () => room.hasEngineRoom);
  let wasBroken = false;
  let wasRoomy = true;
  const reclaim = (): void => {
    if (!isDamaged) engine.apart?.startReclaiming();
  };
  reclaim();
  let roomSinceMs: number | undefined;
  const look = async (): Promise<void> => {
    waiting.goOn();
    if (wasRoomy && room.state !== 'roomy') reclaim();
    wasRoomy = room.state === 'roomy';
    if (waiting.isLetGo) stopLooking();
    if (!waiting.isBroken || waiting.isLetGo) return;
    if (!wasBroken) logger.error({}, 'the engine found the disk full: its writes wait in the log, reads go on');
    wasBroken = true;
    const hasRoom = !room.isFull && room.freeBytes >= (await bytesToStart(directory, segmentBytes));
    roomSinceMs = hasRoom ? (roomSinceMs ?? clock.nowMs()) : undefined;
    if (waiting.isLetGo || roomSinceMs === undefined || clock.nowMs() - roomSinceMs < settledAfterMs) return;
    stopLooking();
    logger.warn({}, 'the disk has room again: stopping for a moment, to open the engine anew');
    beginAnew();
  };
  const stopLooking = room.onLook(() => void look());
  return waiting;
}
