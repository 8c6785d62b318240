/** Access to the value files of a directory, with an LRU cache of open file handles. */
import { join } from 'node:path';
import { isFileNotFound } from '../../base/index.js';
import type { Disk, DiskFile } from '../wal/index.js';
import { parseValueFileName, valueFileName } from './format.js';

/** Random reads touch all files alike, so with more files than this, many reads must first open theirs. */
const targetOpenFiles = 1024;
/** The rest of the process's file descriptors is left to the tree's tables, the log, snapshots and sockets. */
const shareOfDescriptors = 1 / 4;
const defaultMaxDescriptors = 1024;

/** `handle` is the result of `openPromise`, once that is known. */
type CachedHandle = { readonly openPromise: Promise<DiskFile>; handle?: DiskFile; userCount: number };

export class OpenFiles {
  /** In LRU order, least recently used first. */
  private readonly handles = new Map<number, CachedHandle>();
  private readonly maxOpenFiles: number;

  constructor(
    private readonly disk: Disk,
    private readonly directory: string,
    maxDescriptors = defaultMaxDescriptors,
  ) {
    this.maxOpenFiles = Math.min(targetOpenFiles, Math.ceil(shareOfDescriptors * maxDescriptors));
  }

  private pathOf(fileNumber: number): string {
    return join(this.directory, valueFileName(fileNumber));
  }

  async list(): Promise<readonly number[]> {
    const names = await this.disk.list(this.directory).catch((error: unknown) => {
      if (isFileNotFound(error)) return [];
      throw error;
    });
    return names.flatMap((name) => parseValueFileName(name) ?? []);
  }

  /** Creates an empty file, which the caller writes and closes. */
  async create(fileNumber: number): Promise<DiskFile> {
    await this.disk.makeDirectory(this.directory);
    return this.disk.create(this.pathOf(fileNumber), 0);
  }

  /** See `DiskFile.read`. */
  read(fileNumber: number, offset: number, bytes: number, into?: Buffer): Promise<Buffer> {
    return this.withHandle(fileNumber, (handle) => handle.read(offset, bytes, into));
  }

  /** See `DiskFile.readNow`. Also returns undefined if the file is not open or the read fails, and `read` then tells why. */
  readNow(fileNumber: number, offset: number, bytes: number): Buffer | undefined {
    const { handles } = this;
    const cached = handles.get(fileNumber);
    if (cached === undefined) return undefined;
    if (handles.size >= this.maxOpenFiles) {
      handles.delete(fileNumber);
      handles.set(fileNumber, cached);
    }
    try {
      return cached.handle?.readNow?.(offset, bytes);
    } catch {
      return undefined;
    }
  }

  sizeBytes(fileNumber: number): Promise<number> {
    return this.withHandle(fileNumber, (handle) => handle.sizeBytes());
  }

  private async withHandle<T>(fileNumber: number, action: (handle: DiskFile) => Promise<T>): Promise<T> {
    const { handles } = this;
    const cached: CachedHandle = handles.get(fileNumber) ?? {
      openPromise: this.disk.open(this.pathOf(fileNumber)),
      userCount: 0,
    };
    handles.delete(fileNumber);
    handles.set(fileNumber, cached);
    cached.userCount++;
    try {
      cached.handle ??= await cached.openPromise;
      return await action(cached.handle);
    } catch (error) {
      // Drops the handle, so that the next use reopens the file.
      if (handles.get(fileNumber) === cached) handles.delete(fileNumber);
      throw error;
    } finally {
      cached.userCount--;
      if (cached.userCount === 0 && handles.get(fileNumber) !== cached) void closeQuietly(cached);
      if (handles.size > this.maxOpenFiles) this.closeOldest();
    }
  }

  private closeOldest(): void {
    for (const fileNumber of this.handles.keys()) {
      if (this.handles.size <= this.maxOpenFiles) return;
      void this.close(fileNumber);
    }
  }

  /** Closes the handle now, or when its current readers have finished. */
  private async close(fileNumber: number): Promise<void> {
    const cached = this.handles.get(fileNumber);
    this.handles.delete(fileNumber);
    if (cached?.userCount === 0) await closeQuietly(cached);
  }

  async remove(fileNumber: number): Promise<void> {
    await this.close(fileNumber);
    await this.disk.remove(this.pathOf(fileNumber));
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.handles.keys()].map((fileNumber) => this.close(fileNumber)));
  }
}

/** Errors are ignored, because the handle was only used for reading. */
const closeQuietly = ({ openPromise }: CachedHandle): Promise<void> =>
  openPromise.then((handle) => handle.close()).catch(() => {});
