/**
 * Monitors free disk space and maintains a reserve. RocksDB and LevelDB accept no more writes once one of their files
 * hits a full disk, and the log must store what other nodes commit. User writes are therefore refused while there is
 * still space for both.
 *
 * Invariants:
 * 1. Part of the reserve is a file, the ballast, which is released when the rest is used up, usually by another
 *    program.
 * 2. Another part is the `DeleteReserve`. User writes are refused before they need it, however small the configured
 *    reserve is.
 * 3. Reads never wait for disk space.
 */
import { type Clock, type Logger, messageOf, type Timer } from '../../../base/index.js';
import type { FreeSpaceState } from '../../../protocol/wire/index.js';
import { type DeleteReserve, deleteReserveBytes, type ValueFileSizes } from './delete-reserve.js';

export type DiskSpace = { readonly freeBytes: number; readonly sizeBytes: number };

/** A file that occupies disk space so that the space can be released when needed. */
export type Ballast = {
  /** Its current size on disk. */
  readonly heldBytes: number;
  take(bytes: number): Promise<void>;
  giveBack(): Promise<void>;
};

export type DiskSpaceMonitorParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly space: () => Promise<DiskSpace>;
  readonly ballast: Ballast;
  /** Without a delete reserve, the engine waits while free space is low. */
  readonly deleteReserve?: DeleteReserve;
  /** If undefined, the reserve is derived from the size of the file system. With 0, only the delete reserve is kept. */
  readonly reserveBytes: number | undefined;
  /** The size of the engine's memtable, if it is not the default. */
  readonly writeBufferBytes?: number | undefined;
};

const mebibyte = 1024 * 1024;
const maxBallastBytes = 16 * mebibyte;
/**
 * The space that one engine write may need to flush a full memtable of the default size and start a log. A small file
 * system gets less, and a larger memtable more.
 */
const maxEngineBytes = 24 * mebibyte;
/** Copying live values out of a value file leaves this much of the delete reserve for the log and for deletes. */
const keptFromMovesBytes = 2 * mebibyte;
/** An upper estimate of how fast a disk fills. The next check is scheduled for when the spare space could be gone. */
const fillBytesPerMs = 1024 * mebibyte * 0.001;
const soonestMs = 100;
const latestMs = 1000;

/** A sixteenth of the file system, clamped to 64 to 256 MiB, and at most a quarter of it. */
export const defaultReserveBytes = (sizeBytes: number): number =>
  Math.floor(Math.min(Math.max(sizeBytes / 16, 64 * mebibyte), 256 * mebibyte, sizeBytes / 4));

export class DiskSpaceMonitor {
  /** The free space, not counting the ballast and the delete reserve. Infinity if unknown. */
  freeBytes = Number.POSITIVE_INFINITY;
  reserveBytes = 0;
  state: FreeSpaceState = 'roomy';
  /** Undefined until the engine is open. Until then the delete reserve keeps its previous size. */
  valueFiles: (() => ValueFileSizes) | undefined;
  /** Accepted writes that the engine has yet to store. Deletes reach the engine only after them, so their space counts as used. */
  backlogBytes: () => number = () => 0;
  /** How often the node has started since the disk last had free space or a value file was removed. */
  fruitlessStarts = 0;
  /** With less free space than this, the engine writes only through `lend`. */
  private engineBytes = 0;
  private valueFileBytes = 0;
  private isStarted = false;
  private timer: Timer | undefined;
  private lastCheck: Promise<void> | undefined;
  private stopped = false;
  private readonly listeners = new Set<() => void>();

  constructor(private readonly parts: DiskSpaceMonitorParts) {}

  /** Whether user writes are refused. */
  get isFull(): boolean {
    return this.state === 'full';
  }

  /** The bytes that can be written before the disk counts as full. Undefined if the free space is unknown. */
  get spareBytes(): number | undefined {
    const bytes = this.freeBytes + this.parts.ballast.heldBytes + this.deleteReserveBytes - this.reserveBytes;
    if (!Number.isFinite(bytes)) return undefined;
    return this.isFull ? 0 : Math.max(0, Math.floor(bytes));
  }

  get hasEngineRoom(): boolean {
    return this.freeBytes >= this.engineBytes;
  }

  get deleteReserveBytes(): number {
    return this.parts.deleteReserve?.heldBytes ?? 0;
  }

  /**
   * Whether the engine still has its required free space after `bytes` are written, without using the delete reserve.
   */
  hasSpare(bytes: number, freeBytes = this.freeBytes): boolean {
    return freeBytes - bytes >= this.engineBytes;
  }

  /** Whether there is space to copy this many bytes of live values out of a value file. */
  hasSpaceFor(bytes: number): boolean {
    return this.hasSpare(bytes) || this.canLend(bytes + keptFromMovesBytes);
  }

  /**
   * The space available to a compaction. Part of the delete reserve counts as free, because a compaction's estimate
   * includes a margin for other writes of the engine, which that reserve covers.
   */
  get compactionBytes(): number {
    return this.freeBytes + Math.min(this.deleteReserveBytes, maxEngineBytes);
  }

  canLend(bytes: number): boolean {
    return this.parts.deleteReserve?.canLend(bytes) === true;
  }

  lend<T>(bytes: number, write: () => Promise<T>, freedBytes = 0): Promise<T> {
    return this.parts.deleteReserve?.lend(bytes, write, freedBytes) ?? write();
  }

  /** Registers a listener that is called after every check of free space. Returns a function that removes it. */
  onLook(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Checks free space now and then periodically. It is called again at each restart within the process. */
  async start(): Promise<void> {
    this.fruitlessStarts++;
    if (this.isStarted) return;
    this.isStarted = true;
    await this.goOn();
  }

  private async goOn(): Promise<void> {
    this.lastCheck = this.look();
    await this.lastCheck;
    if (this.stopped) return;
    const spare = this.freeBytes - this.reserveBytes;
    const delayMs = Math.min(latestMs, Math.max(soonestMs, spare / fillBytesPerMs));
    this.timer = this.parts.clock.after(delayMs, () => void this.goOn());
  }

  /** Resolves when the periodic check no longer writes the files of the reserve. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    await this.lastCheck;
  }

  async look(): Promise<void> {
    const { space, deleteReserve } = this.parts;
    const reservedBytes = this.deleteReserveBytes;
    const found = await space().catch(() => undefined);
    // If the free space cannot be determined, the state stays as it is.
    if (found === undefined || this.stopped) return;
    const configuredBytes = this.parts.reserveBytes ?? defaultReserveBytes(found.sizeBytes);
    const flushBytes = Math.max(maxEngineBytes, 1.5 * (this.parts.writeBufferBytes ?? 0));
    this.engineBytes = Math.min(flushBytes, found.sizeBytes / 16);
    this.followValueFiles(found.sizeBytes);
    const minBytes = (deleteReserve?.targetBytes ?? 0) + Math.min(configuredBytes, this.engineBytes);
    this.reserveBytes = Math.max(configuredBytes, Math.floor(minBytes));
    this.freeBytes = found.freeBytes;
    await this.settleBallast(Math.min(maxBallastBytes, Math.floor(configuredBytes / 2)));
    if (deleteReserve !== undefined) await deleteReserve.settle().catch((error: unknown) => this.warnOfFile(error));
    this.freeBytes = Math.max(0, this.freeBytes + reservedBytes - this.deleteReserveBytes);
    this.judge();
    for (const listener of this.listeners) listener();
  }

  private followValueFiles(diskBytes: number): void {
    const { deleteReserve } = this.parts;
    const sizes = this.valueFiles?.();
    if (deleteReserve === undefined || sizes === undefined) return;
    deleteReserve.targetBytes = deleteReserveBytes(sizes, diskBytes);
    if (sizes.bytes < this.valueFileBytes) this.fruitlessStarts = 0;
    this.valueFileBytes = sizes.bytes;
  }

  private async settleBallast(bytes: number): Promise<void> {
    const { ballast, logger } = this.parts;
    const { heldBytes } = ballast;
    const minFreeBytes = Math.max(bytes, this.engineBytes);
    try {
      if (heldBytes > 0 && this.freeBytes < minFreeBytes) {
        await ballast.giveBack();
        this.freeBytes += heldBytes;
        logger.warn(
          { bytes: heldBytes },
          'the disk is nearly full, so the node has started to use its reserve: free disk space',
        );
      } else if (
        this.isStarted &&
        heldBytes === 0 &&
        bytes > 0 &&
        this.freeBytes - bytes >= Math.max(this.reopenBytes, 2 * minFreeBytes)
      ) {
        await ballast.take(bytes);
        this.freeBytes -= bytes;
      }
    } catch (error) {
      this.warnOfFile(error);
    }
  }

  private warnOfFile(error: unknown): void {
    this.parts.logger.warn(
      { error: messageOf(error) },
      'could not resize a file of the disk reserve: check the free space and the permissions of the data directory',
    );
  }

  /**
   * The free space at which writes resume. It exceeds the reserve so that a single write does not make the disk full
   * again.
   */
  private get reopenBytes(): number {
    return this.reserveBytes * 1.25;
  }

  private judge(): void {
    const { logger, ballast } = this.parts;
    const { freeBytes, reserveBytes, isFull: wasFull } = this;
    const bytes = freeBytes + ballast.heldBytes + this.deleteReserveBytes;
    const isFull = bytes - this.backlogBytes() < (wasFull ? this.reopenBytes : reserveBytes);
    this.state = isFull ? 'full' : bytes < 2 * reserveBytes ? 'nearlyFull' : 'roomy';
    if (!isFull) this.fruitlessStarts = 0;
    if (isFull === wasFull) return;
    if (isFull) logger.error({ freeBytes, reserveBytes }, 'the disk is full: writes are refused until space is freed');
    else logger.warn({ freeBytes, reserveBytes }, 'the disk has free space again: accepting writes');
  }
}
