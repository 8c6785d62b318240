/**
 * Knows how much room the disk has, and keeps a reserve: RocksDB and LevelDB take no writes any more once a file of theirs has met the
 * end of the disk, and the log has to keep what other nodes commit. So writes of users are refused while there is room for all that.
 *
 * Invariants:
 * 1. A part of the reserve is a file, which is given back when the rest is used up: by whoever else writes to the disk, as a rule.
 * 2. Reads never wait for room.
 */
import { type Clock, type Logger, messageOf, type Timer } from '../../base/index.js';
import type { RoomState } from '../../wire/index.js';

export type DiskSpace = { readonly freeBytes: number; readonly sizeBytes: number };

/** The file that can be given back. */
export type Ballast = {
  /** What it takes on the disk now. */
  readonly heldBytes: number;
  take(bytes: number): Promise<void>;
  giveBack(): Promise<void>;
};

export type DiskRoomParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly space: () => Promise<DiskSpace>;
  readonly ballast: Ballast;
  /** undefined: by the size of the file system. 0: none is kept. */
  readonly reserveBytes: number | undefined;
};

const mebibyte = 1024 * 1024;
/** More than `maxEngineBytes`: releasing the file must let the engine apply deletes on a disk with no other free space. */
const maxBallastBytes = 32 * mebibyte;
/** What a write of the engine can take: a full table in memory becomes a file, and a log is begun. Less on a small file system. */
const maxEngineBytes = 24 * mebibyte;
/** Faster than a disk is filled, as a rule: how soon to look again follows from what is left. */
const fillBytesPerMs = 1024 * mebibyte * 0.001;
const soonestMs = 100;
const latestMs = 1000;

/** A sixteenth of the file system, from 64 to 256 MiB; of a small one a quarter at most. */
export const defaultReserveBytes = (sizeBytes: number): number =>
  Math.floor(Math.min(Math.max(sizeBytes / 16, 64 * mebibyte), 256 * mebibyte, sizeBytes / 4));

export class DiskRoom {
  /** Beside the ballast; infinite: not known. */
  freeBytes = Number.POSITIVE_INFINITY;
  reserveBytes = 0;
  state: RoomState = 'roomy';
  /** With less free the engine writes nothing: it must not meet the end of the disk. */
  private engineBytes = 0;
  private isStarted = false;
  private timer: Timer | undefined;
  private stopped = false;
  private readonly listeners = new Set<() => void>();

  constructor(private readonly parts: DiskRoomParts) {}

  /** Writes of users are refused. */
  get isFull(): boolean {
    return this.state === 'full';
  }

  get hasEngineRoom(): boolean {
    return this.freeBytes >= this.engineBytes;
  }

  /** Whether so many bytes leave the engine its room. */
  hasRoomFor(bytes: number): boolean {
    return this.freeBytes - bytes >= this.engineBytes;
  }

  /** Told after every look. */
  onLook(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Looks now, and from then on again and again. It may be called again. */
  async start(): Promise<void> {
    if (this.isStarted) return;
    this.isStarted = true;
    await this.goOn();
  }

  private async goOn(): Promise<void> {
    await this.look();
    if (this.stopped) return;
    const spare = this.freeBytes - this.reserveBytes;
    const delayMs = Math.min(latestMs, Math.max(soonestMs, spare / fillBytesPerMs));
    this.timer = this.parts.clock.after(delayMs, () => void this.goOn());
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  async look(): Promise<void> {
    const { space, reserveBytes } = this.parts;
    const found = await space().catch(() => undefined);
    // What cannot be told changes nothing.
    if (found === undefined || this.stopped) return;
    this.reserveBytes = reserveBytes ?? defaultReserveBytes(found.sizeBytes);
    this.engineBytes = Math.min(maxEngineBytes, found.sizeBytes / 16);
    this.freeBytes = found.freeBytes;
    await this.settleBallast();
    this.judge();
    for (const listener of this.listeners) listener();
  }

  private async settleBallast(): Promise<void> {
    const { ballast, logger } = this.parts;
    const bytes = Math.min(maxBallastBytes, Math.floor(this.reserveBytes / 2));
    const { heldBytes } = ballast;
    try {
      if (heldBytes > 0 && this.freeBytes < Math.min(bytes, maxEngineBytes)) {
        await ballast.giveBack();
        this.freeBytes += heldBytes;
        logger.warn(
          { bytes: heldBytes },
          'the disk is full: the part of the reserve that was kept in a file is given back',
        );
      } else if (this.isStarted && heldBytes === 0 && bytes > 0 && this.freeBytes - bytes >= this.reopenBytes) {
        await ballast.take(bytes);
        this.freeBytes -= bytes;
      }
    } catch (error) {
      logger.warn({ error: messageOf(error) }, 'the file that keeps a part of the reserve could not be changed');
    }
  }

  /** More than the reserve, or each write that finds room would be the last one for a while. */
  private get reopenBytes(): number {
    return this.reserveBytes * 1.25;
  }

  private judge(): void {
    const { logger, ballast } = this.parts;
    const { freeBytes, reserveBytes, isFull: wasFull } = this;
    const bytes = freeBytes + ballast.heldBytes;
    const isFull = bytes < (wasFull ? this.reopenBytes : reserveBytes);
    this.state = isFull ? 'full' : bytes < 2 * reserveBytes ? 'nearlyFull' : 'roomy';
    if (isFull === wasFull) return;
    if (isFull) logger.error({ freeBytes, reserveBytes }, 'the disk is full: writes are refused until there is room');
    else logger.warn({ freeBytes, reserveBytes }, 'the disk has room again: writes are taken');
  }
}
