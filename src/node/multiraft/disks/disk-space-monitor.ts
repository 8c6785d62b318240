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
import { fileErrorAdvice, messageOf, type Runtime, type Timer } from '../../../base/index.js';
import type { FreeSpaceState } from '../../../protocol/wire/index.js';
import { type DeleteReserve, deleteReserveBytes, type ValueFileSizes } from './delete-reserve.js';

export type DiskSpace = { readonly freeBytes: number; readonly sizeBytes: number };

/** A file that occupies disk space so that the space can be released when needed. */
export type Ballast = {
  /** Its current size on disk. */
  readonly allocatedBytes: number;
  allocate(bytes: number): Promise<void>;
  release(): Promise<void>;
};

export type DiskSpaceMonitorDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly readSpace: () => Promise<DiskSpace>;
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
const defaultFlushBytes = 24 * mebibyte;
/** Copying live values out of a value file leaves this much of the delete reserve for the log and for deletes. */
const copyHeadroomBytes = 2 * mebibyte;
/** An upper estimate of how fast a disk fills. The next check is scheduled for when the spare space could be gone. */
const fillBytesPerMs = 1024 * mebibyte * 0.001;
const minCheckIntervalMs = 100;
const maxCheckIntervalMs = 1000;

/** A sixteenth of the file system, clamped to 64 to 256 MiB, and at most a quarter of it. */
export const defaultReserveBytes = (sizeBytes: number): number =>
  Math.floor(Math.min(Math.max(sizeBytes / 16, 64 * mebibyte), 256 * mebibyte, sizeBytes / 4));

export class DiskSpaceMonitor {
  /** The free space, not counting the ballast and the delete reserve. Infinity if unknown. */
  freeBytes = Number.POSITIVE_INFINITY;
  reserveBytes = 0;
  state: FreeSpaceState = 'roomy';
  /** Undefined until the engine is open. Until then the delete reserve keeps its previous size. */
  valueFileSizes: (() => ValueFileSizes) | undefined;
  /**
   * The bytes of accepted writes that the engine has yet to store. Deletes reach the engine only after them, so their
   * space counts as used.
   */
  backlogBytes: () => number = () => 0;
  /** How often the node has started since the disk last had free space or a value file was removed. */
  startsWithoutProgress = 0;
  /** With less free space than this, the engine writes only through `lend`. */
  private engineHeadroomBytes = 0;
  private valueFileBytes = 0;
  private isStarted = false;
  private timer: Timer | undefined;
  private lastCheck: Promise<void> | undefined;
  private isStopped = false;
  private readonly listeners = new Set<() => void>();

  constructor(private readonly deps: DiskSpaceMonitorDeps) {}

  /** Whether user writes are refused. */
  get isFull(): boolean {
    return this.state === 'full';
  }

  /** The bytes that can be written before the disk counts as full. Undefined if the free space is unknown. */
  get spareBytes(): number | undefined {
    const bytes = this.freeBytes + this.deps.ballast.allocatedBytes + this.deleteReserveBytes - this.reserveBytes;
    if (!Number.isFinite(bytes)) return undefined;
    return this.isFull ? 0 : Math.max(0, Math.floor(bytes));
  }

  get hasEngineHeadroom(): boolean {
    return this.freeBytes >= this.engineHeadroomBytes;
  }

  get deleteReserveBytes(): number {
    return this.deps.deleteReserve?.allocatedBytes ?? 0;
  }

  /**
   * Whether the engine still has its required free space after `bytes` are written, without using the delete reserve.
   */
  keepsHeadroomAfter(bytes: number, freeBytes = this.freeBytes): boolean {
    return freeBytes - bytes >= this.engineHeadroomBytes;
  }

  /** Whether there is space to copy this many bytes of live values out of a value file. */
  hasSpaceToCopy(bytes: number): boolean {
    return this.keepsHeadroomAfter(bytes) || this.canLend(bytes + copyHeadroomBytes);
  }

  /**
   * The space available to a compaction. Part of the delete reserve counts as free, because a compaction's estimate
   * includes a margin for other writes of the engine, which that reserve covers.
   */
  get compactionSpaceBytes(): number {
    return this.freeBytes + Math.min(this.deleteReserveBytes, defaultFlushBytes);
  }

  canLend(bytes: number): boolean {
    return this.deps.deleteReserve?.canLend(bytes) === true;
  }

  lend<T>(bytes: number, write: () => Promise<T>, freedBytes = 0): Promise<T> {
    return this.deps.deleteReserve?.lend(bytes, write, freedBytes) ?? write();
  }

  /** Registers a listener that is called after every check of free space. Returns a function that removes it. */
  onCheck(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Checks free space now and then periodically. It is called again at each restart within the process. */
  async start(): Promise<void> {
    this.startsWithoutProgress++;
    if (this.isStarted) return;
    this.isStarted = true;
    await this.checkPeriodically();
  }

  private async checkPeriodically(): Promise<void> {
    this.lastCheck = this.checkNow();
    await this.lastCheck;
    if (this.isStopped) return;
    const spareBytes = this.freeBytes - this.reserveBytes;
    const delayMs = Math.min(maxCheckIntervalMs, Math.max(minCheckIntervalMs, spareBytes / fillBytesPerMs));
    this.timer = this.deps.clock.after(delayMs, () => void this.checkPeriodically());
  }

  /** Resolves when the periodic check no longer writes the files of the reserve. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.timer?.cancel();
    await this.lastCheck;
  }

  async checkNow(): Promise<void> {
    const { readSpace, deleteReserve } = this.deps;
    const reservedBytes = this.deleteReserveBytes;
    const measuredSpace = await readSpace().catch(() => undefined);
    // If the free space cannot be determined, the state stays as it is.
    if (measuredSpace === undefined || this.isStopped) return;
    const configuredBytes = this.deps.reserveBytes ?? defaultReserveBytes(measuredSpace.sizeBytes);
    const flushBytes = Math.max(defaultFlushBytes, 1.5 * (this.deps.writeBufferBytes ?? 0));
    this.engineHeadroomBytes = Math.min(flushBytes, measuredSpace.sizeBytes / 16);
    this.updateReserveTarget(measuredSpace.sizeBytes);
    const minBytes = (deleteReserve?.targetBytes ?? 0) + Math.min(configuredBytes, this.engineHeadroomBytes);
    this.reserveBytes = Math.max(configuredBytes, Math.floor(minBytes));
    this.freeBytes = measuredSpace.freeBytes;
    await this.adjustBallast(Math.min(maxBallastBytes, Math.floor(configuredBytes / 2)));
    if (deleteReserve !== undefined)
      await deleteReserve.resizeToTarget().catch((error: unknown) => this.warnResizeFailed(error));
    this.freeBytes = Math.max(0, this.freeBytes + reservedBytes - this.deleteReserveBytes);
    this.updateState();
    for (const listener of this.listeners) listener();
  }

  private updateReserveTarget(diskBytes: number): void {
    const { deleteReserve } = this.deps;
    const sizes = this.valueFileSizes?.();
    if (deleteReserve === undefined || sizes === undefined) return;
    deleteReserve.targetBytes = deleteReserveBytes(sizes, diskBytes);
    if (sizes.bytes < this.valueFileBytes) this.startsWithoutProgress = 0;
    this.valueFileBytes = sizes.bytes;
  }

  private async adjustBallast(bytes: number): Promise<void> {
    const { ballast, logger } = this.deps;
    const { allocatedBytes } = ballast;
    const minFreeBytes = Math.max(bytes, this.engineHeadroomBytes);
    try {
      if (allocatedBytes > 0 && this.freeBytes < minFreeBytes) {
        await ballast.release();
        this.freeBytes += allocatedBytes;
        logger.warn(
          { bytes: allocatedBytes },
          'the disk is nearly full, so the node has started to use its reserve: free disk space',
        );
      } else if (
        this.isStarted &&
        allocatedBytes === 0 &&
        bytes > 0 &&
        this.freeBytes - bytes >= Math.max(this.resumeThresholdBytes, 2 * minFreeBytes)
      ) {
        await ballast.allocate(bytes);
        this.freeBytes -= bytes;
      }
    } catch (error) {
      this.warnResizeFailed(error);
    }
  }

  private warnResizeFailed(error: unknown): void {
    this.deps.logger.warn(
      { error: messageOf(error) },
      `could not resize a file of the disk reserve: ${fileErrorAdvice(error, 'check the free space and the permissions of the data directory')}`,
    );
  }

  /**
   * The free space at which writes resume. It exceeds the reserve so that a single write does not make the disk full
   * again.
   */
  private get resumeThresholdBytes(): number {
    return this.reserveBytes * 1.25;
  }

  private updateState(): void {
    const { logger, ballast } = this.deps;
    const { freeBytes, reserveBytes, isFull: wasFull } = this;
    const bytes = freeBytes + ballast.allocatedBytes + this.deleteReserveBytes;
    const isFull = bytes - this.backlogBytes() < (wasFull ? this.resumeThresholdBytes : reserveBytes);
    this.state = isFull ? 'full' : bytes < 2 * reserveBytes ? 'nearlyFull' : 'roomy';
    if (!isFull) this.startsWithoutProgress = 0;
    if (isFull === wasFull) return;
    if (isFull) logger.error({ freeBytes, reserveBytes }, 'the disk is full: writes are refused until space is freed');
    else logger.warn({ freeBytes, reserveBytes }, 'the disk has free space again: accepting writes');
  }
}
