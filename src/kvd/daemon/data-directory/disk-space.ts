/**
 * The file system side of disk space monitoring: it measures free space and manages the files that hold parts of the
 * reserve.
 */

import { randomFillSync } from 'node:crypto';
import { constants } from 'node:fs';
import { open, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { isDiskFullError } from '../../../base/index.js';
import {
  type Ballast,
  DeleteReserve,
  type DiskSpace,
  DiskSpaceMonitor,
  type DiskSpaceMonitorDeps,
  defaultReserveBytes,
  type ReserveFile,
} from '../../../node/multiraft/index.js';
import type { SegmentSpace } from '../../../storage/wal/index.js';

export type FileSystemSpace = DiskSpace & { readonly usedBytes: number };

export async function measureSpace(directory: string): Promise<FileSystemSpace> {
  const { bsize, bavail, blocks, bfree } = await statfs(directory);
  return { freeBytes: bavail * bsize, sizeBytes: blocks * bsize, usedBytes: (blocks - bfree) * bsize };
}

/** The configured reserve, or the default for the file system. 0 if its size is unknown. */
export async function diskReserveBytes(directory: string, configuredBytes: number | undefined): Promise<number> {
  return configuredBytes ?? defaultReserveBytes((await measureSpace(directory).catch(() => undefined))?.sizeBytes ?? 0);
}

const chunkBytes = 1024 * 1024;

class FillerFile implements Ballast, ReserveFile {
  private constructor(
    private readonly path: string,
    public allocatedBytes: number,
  ) {}

  /** Takes over the file that an earlier run left at `path`, if there is one. */
  static async open(path: string): Promise<FillerFile> {
    const existingStats = await stat(path).catch(() => undefined);
    return new FillerFile(path, existingStats?.size ?? 0);
  }

  async resize(bytes: number): Promise<void> {
    await this.setSize(bytes).catch((error: unknown) => {
      if (!isDiskFullError(error)) throw error;
    });
  }

  async allocate(bytes: number): Promise<void> {
    await this.setSize(bytes).catch(async (error: unknown) => {
      await this.release();
      throw error;
    });
  }

  async release(): Promise<void> {
    await rm(this.path, { force: true });
    this.allocatedBytes = 0;
  }

  /** Detects a file that was deleted or truncated by hand. */
  async refreshAllocatedBytes(): Promise<void> {
    const { allocatedBytes } = this;
    const size = (await stat(this.path).catch(() => undefined))?.size ?? 0;
    if (allocatedBytes === this.allocatedBytes) this.allocatedBytes = Math.min(allocatedBytes, size);
  }

  private async setSize(bytes: number): Promise<void> {
    const file = await open(this.path, constants.O_WRONLY | constants.O_CREAT, 0o600);
    try {
      const { size } = await file.stat();
      if (bytes < size) await file.truncate(bytes);
      this.allocatedBytes = Math.min(bytes, size);
      // The content is random, because some file systems store zeros without using space.
      const chunk = randomFillSync(Buffer.allocUnsafe(Math.min(chunkBytes, bytes - this.allocatedBytes)));
      for (let offset = this.allocatedBytes; offset < bytes; this.allocatedBytes = offset) {
        offset += (await file.write(chunk, 0, Math.min(chunk.length, bytes - offset), offset)).bytesWritten;
      }
    } finally {
      await file.close();
    }
  }
}

/** Creates the disk space monitor for a data directory, with its files `reserve` and `delete-reserve`. */
export async function openDiskSpaceMonitor(
  directory: string,
  deps: Pick<DiskSpaceMonitorDeps, 'clock' | 'logger' | 'reserveBytes' | 'writeBufferBytes'>,
): Promise<DiskSpaceMonitor> {
  const ballast = await FillerFile.open(join(directory, 'reserve'));
  const deleteReserveFile = await FillerFile.open(join(directory, 'delete-reserve'));
  const deleteReserve = new DeleteReserve(deleteReserveFile, async () => (await measureSpace(directory)).freeBytes);
  const readSpace = async (): Promise<DiskSpace> => {
    await Promise.all([ballast.refreshAllocatedBytes(), deleteReserveFile.refreshAllocatedBytes()]);
    return measureSpace(directory);
  };
  return new DiskSpaceMonitor({ ...deps, readSpace, ballast, deleteReserve });
}

/**
 * The attempts to create a log segment are limited, because each failure may lose the space that the delete reserve
 * released for it.
 */
const maxSegmentAttempts = 4;

/**
 * Creates a log segment with space from the delete reserve, and retries if another writer takes that space first.
 * RocksDB takes all free space every second while it retries writing a table. Without these attempts the log would
 * refuse deletes until its own retry, although the delete reserve has space.
 */
async function lendForSegment<T>(diskSpace: DiskSpaceMonitor, bytes: number, create: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await diskSpace.lend(bytes, create);
    } catch (error) {
      if (attempt === maxSegmentAttempts || !isDiskFullError(error)) throw error;
    }
  }
}

export const segmentSpace = (directory: string, diskSpace: DiskSpaceMonitor): SegmentSpace => ({
  hasFreeSpaceFor: async (bytes) =>
    diskSpace.keepsHeadroomAfter(bytes, (await measureSpace(directory).catch(() => diskSpace)).freeBytes),
  lend: (bytes, create) => lendForSegment(diskSpace, bytes, create),
});
