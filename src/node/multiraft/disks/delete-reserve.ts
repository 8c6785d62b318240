/**
 * Disk space that the node holds in a file, so that it can log and apply deletes, copy live values out of value files
 * and restart on a disk without any free space. Another program may take whatever becomes free, so the file is never
 * released as a whole: it shrinks by what one write needs, just before that write, and grows again afterwards.
 *
 * Invariants:
 * 1. The file changes its size in one operation at a time. The writes themselves may overlap and nest.
 * 2. While little is free, the node takes back only what it released or freed itself. Another node on the same file
 *    system may have released the rest for a write of its own.
 */

export type ReserveFile = {
  readonly allocatedBytes: number;
  /** Grows only as far as the disk allows. A full disk is not an error. */
  resize(bytes: number): Promise<void>;
};

const mebibyte = 1024 * 1024;
/** Added to the space released for each write, for partial blocks, metadata and errors of the estimate. */
const slackBytes = 256 * 1024;
/** Free space up to this amount may have been released by other nodes on the same file system. */
const otherNodesMarginBytes = 8 * mebibyte;
/** The minimum size, enough for a small log segment and batches of deletes. */
const minBytes = 4 * mebibyte;
/** The maximum allowance for writes accepted before the deletes, and for reopening the engine. */
const maxBacklogBytes = 28 * mebibyte;
const maxShareOfDisk = 0.2;

export type ValueFileSizes = { readonly bytes: number; readonly largestBytes: number };

/** A value file is removed only after its live values have been copied, so the reserve includes the largest one. */
export function deleteReserveBytes({ bytes, largestBytes }: ValueFileSizes, diskBytes: number): number {
  const desiredBytes = minBytes + Math.min(maxBacklogBytes, bytes) + largestBytes;
  return Math.min(Math.ceil(desiredBytes / mebibyte) * mebibyte, Math.floor(diskBytes * maxShareOfDisk));
}

export class DeleteReserve {
  targetBytes: number;
  /** The bytes released for writes in progress. */
  private lentBytes = 0;
  private lastFreeBytes = Number.POSITIVE_INFINITY;
  private resizeQueue: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly file: ReserveFile,
    private readonly freeBytes: () => Promise<number>,
  ) {
    this.targetBytes = file.allocatedBytes;
  }

  get allocatedBytes(): number {
    return this.file.allocatedBytes;
  }

  canLend(bytes: number): boolean {
    return this.lastFreeBytes + this.allocatedBytes >= bytes + slackBytes;
  }

  /** Implements `SpaceLender.lend` of src/storage/engine. */
  async lend<T>(bytes: number, write: () => Promise<T>, freedBytes = 0): Promise<T> {
    const releasedBytes = await this.enqueueResize(() => this.release(bytes));
    let unusedBytes = releasedBytes;
    try {
      const result = await write();
      unusedBytes = Math.max(0, releasedBytes - bytes) + freedBytes;
      return result;
    } finally {
      this.lentBytes -= releasedBytes;
      if (unusedBytes > 0) await this.enqueueResize(() => this.grow(unusedBytes, 0)).catch(() => {});
    }
  }

  /** Brings the file to its target size, as far as there is free space. */
  resizeToTarget(): Promise<void> {
    return this.enqueueResize(() =>
      this.allocatedBytes > this.targetBytes
        ? this.file.resize(this.targetBytes)
        : this.grow(Number.POSITIVE_INFINITY, otherNodesMarginBytes),
    );
  }

  private enqueueResize<T>(operation: () => Promise<T>): Promise<T> {
    const result = this.resizeQueue.then(operation);
    this.resizeQueue = result.catch(() => {});
    return result;
  }

  /**
   * Returns the free space that no write in progress counts on. A file system that reports no free space figure counts
   * as not full.
   */
  private async measureFreeBytes(): Promise<number> {
    const freeBytes = await this.freeBytes().catch(() => Number.POSITIVE_INFINITY);
    this.lastFreeBytes = Math.max(0, freeBytes - this.lentBytes);
    return this.lastFreeBytes;
  }

  private async release(bytes: number): Promise<number> {
    const freeBytes = await this.measureFreeBytes();
    if (freeBytes >= bytes + otherNodesMarginBytes) return 0;
    if (!this.canLend(bytes)) {
      const message = `not enough disk space: ${bytes + slackBytes} bytes are needed, and ${freeBytes + this.allocatedBytes} are free or reserved`;
      throw Object.assign(new Error(message), { code: 'ENOSPC' });
    }
    const releasedBytes = Math.min(this.allocatedBytes, bytes + slackBytes);
    if (releasedBytes > 0) await this.file.resize(this.allocatedBytes - releasedBytes);
    this.lentBytes += releasedBytes;
    return releasedBytes;
  }

  private async grow(maxBytes: number, keepFreeBytes: number): Promise<void> {
    const bytes = Math.min(
      maxBytes,
      this.targetBytes - this.allocatedBytes,
      (await this.measureFreeBytes()) - keepFreeBytes,
    );
    if (bytes <= 0) return;
    await this.file.resize(this.allocatedBytes + bytes);
    await this.measureFreeBytes();
  }
}
