/** Access to the value files of a directory, with an LRU cache of open file handles. */
import { join } from 'node:path';
import { isMissing } from '../../base/index.js';
import type { Disk, DiskFile } from '../wal/index.js';
import { fileOfName, nameOfFile } from './format.js';

/** Random reads touch all files alike, so with more files than this, many reads must first open theirs. */
const wantedOpenFiles = 1024;
/** The rest of the process's file descriptors is left to the tree's tables, the log, snapshots and sockets. */
const shareOfDescriptors = 1 / 4;
const usualDescriptors = 1024;

/** `handle` is the result of `opening`, once that is known. */
type Opened = { readonly opening: Promise<DiskFile>; handle?: DiskFile; users: number };

export class OpenFiles {
  /** In LRU order, least recently used first. */
  private readonly opened = new Map<number, Opened>();
  private readonly maxOpenFiles: number;

  constructor(
    private readonly disk: Disk,
    private readonly directory: string,
    maxDescriptors = usualDescriptors,
  ) {
    this.maxOpenFiles = Math.min(wantedOpenFiles, Math.ceil(shareOfDescriptors * maxDescriptors));
  }

  private pathOf(file: number): string {
    return join(this.directory, nameOfFile(file));
  }

  async list(): Promise<readonly number[]> {
    const names = await this.disk.list(this.directory).catch((error: unknown) => {
      if (isMissing(error)) return [];
      throw error;
    });
    return names.flatMap((name) => fileOfName(name) ?? []);
  }

  /** Creates an empty file, which the caller writes and closes. */
  async create(file: number): Promise<DiskFile> {
    await this.disk.makeDirectory(this.directory);
    return this.disk.create(this.pathOf(file), 0);
  }

  /** See `DiskFile.read`. */
  read(file: number, offset: number, bytes: number, into?: Buffer): Promise<Buffer> {
    return this.use(file, (handle) => handle.read(offset, bytes, into));
  }

  /** See `DiskFile.readNow`. Also returns undefined if the file is not open or the read fails, and `read` then tells why. */
  readNow(file: number, offset: number, bytes: number): Buffer | undefined {
    const { opened } = this;
    const one = opened.get(file);
    if (one === undefined) return undefined;
    if (opened.size >= this.maxOpenFiles) {
      opened.delete(file);
      opened.set(file, one);
    }
    try {
      return one.handle?.readNow?.(offset, bytes);
    } catch {
      return undefined;
    }
  }

  sizeBytes(file: number): Promise<number> {
    return this.use(file, (handle) => handle.sizeBytes());
  }

  private async use<T>(file: number, work: (handle: DiskFile) => Promise<T>): Promise<T> {
    const { opened } = this;
    const one: Opened = opened.get(file) ?? { opening: this.disk.open(this.pathOf(file)), users: 0 };
    opened.delete(file);
    opened.set(file, one);
    one.users++;
    try {
      one.handle ??= await one.opening;
      return await work(one.handle);
    } catch (error) {
      // Drops the handle, so that the next use reopens the file.
      if (opened.get(file) === one) opened.delete(file);
      throw error;
    } finally {
      one.users--;
      if (one.users === 0 && opened.get(file) !== one) void closeQuietly(one);
      if (opened.size > this.maxOpenFiles) this.closeOldest();
    }
  }

  private closeOldest(): void {
    for (const file of this.opened.keys()) {
      if (this.opened.size <= this.maxOpenFiles) return;
      void this.close(file);
    }
  }

  /** Closes the handle now, or when its current readers have finished. */
  private async close(file: number): Promise<void> {
    const one = this.opened.get(file);
    this.opened.delete(file);
    if (one?.users === 0) await closeQuietly(one);
  }

  async remove(file: number): Promise<void> {
    await this.close(file);
    await this.disk.remove(this.pathOf(file));
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.opened.keys()].map((file) => this.close(file)));
  }
}

/** Errors are ignored, because the handle was only used for reading. */
const closeQuietly = ({ opening }: Opened): Promise<void> => opening.then((handle) => handle.close()).catch(() => {});
