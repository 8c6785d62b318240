/** The disk port over real files. */
import { constants, read, readSync, write, writeSync, writev, writevSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { fsyncFileHandle, type Logger, syncDirectory } from '../../base/index.js';
import type { Disk, DiskFile } from './disk.js';
import { InlineReadPolicy } from './inline-read-policy.js';
import { InlineWritePolicy } from './inline-write-policy.js';

const zeroChunkBytes = 1024 * 1024;

/**
 * The policies that decide which writes and reads run on the event loop's thread. If one is absent, that kind of I/O
 * always runs in the thread pool.
 */
type IoPolicies = { readonly writes?: InlineWritePolicy; readonly reads?: InlineReadPolicy };

class NodeDiskFile implements DiskFile {
  constructor(
    readonly path: string,
    private readonly handle: FileHandle,
    private readonly ioPolicies: IoPolicies,
  ) {}

  // The file is open with O_DSYNC: a write is durable when it returns. Above 1,024 chunks it takes several system calls.
  writeDurably(chunks: readonly Buffer[], position: number, callback: (error: Error | undefined) => void): void {
    const totalBytes = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    const buffers = chunks as Buffer[];
    const done = (error: NodeJS.ErrnoException | null, writtenBytes: number): void => {
      if (error !== null) callback(error);
      else if (writtenBytes !== totalBytes)
        this.writeRemainder(Buffer.concat(chunks).subarray(writtenBytes), position + writtenBytes, callback);
      else callback(undefined);
    };
    if (this.ioPolicies.writes?.shouldRunInline(totalBytes, performance.now()) === true) {
      // Writes after this turn's messages are sent, so that the other replicas write to their disks in parallel.
      setImmediate(() => this.writeInline(buffers, position, done));
    } else if (buffers.length === 1) {
      write(this.handle.fd, buffers[0] as Buffer, 0, totalBytes, position, done);
    } else {
      writev(this.handle.fd, buffers, position, done);
    }
  }

  private writeInline(
    buffers: Buffer[],
    position: number,
    done: (error: NodeJS.ErrnoException | null, writtenBytes: number) => void,
  ): void {
    const { fd } = this.handle;
    const [firstBuffer] = buffers;
    const startedMs = performance.now();
    let writtenBytes: number;
    try {
      writtenBytes =
        buffers.length === 1 && firstBuffer !== undefined
          ? writeSync(fd, firstBuffer, 0, firstBuffer.length, position)
          : writevSync(fd, buffers, position);
    } catch (error) {
      done(error as NodeJS.ErrnoException, 0);
      return;
    }
    this.ioPolicies.writes?.recordDuration(startedMs, performance.now());
    done(null, writtenBytes);
  }

  private writeRemainder(remainder: Buffer, position: number, callback: (error: Error | undefined) => void): void {
    write(this.handle.fd, remainder, 0, remainder.length, position, (error, writtenBytes) => {
      if (error !== null) callback(error);
      else if (writtenBytes === 0) callback(new Error(`nothing more could be written to ${this.path}`));
      else if (writtenBytes < remainder.length)
        this.writeRemainder(remainder.subarray(writtenBytes), position + writtenBytes, callback);
      else callback(undefined);
    });
  }

  async read(position: number, length: number, buffer?: Buffer): Promise<Buffer> {
    const bytes = buffer ?? Buffer.allocUnsafe(length);
    let filledBytes = this.mayReadInline(length) ? this.readInline(bytes, length, position) : 0;
    while (filledBytes < length) {
      const bytesRead = await this.readInPool(bytes, filledBytes, length - filledBytes, position + filledBytes);
      if (bytesRead === 0) break;
      filledBytes += bytesRead;
    }
    return bytes.subarray(0, filledBytes);
  }

  /** `FileHandle.read` takes several promises more, which is much for a small read. */
  private readInPool(buffer: Buffer, offset: number, length: number, position: number): Promise<number> {
    return new Promise((resolve, reject) =>
      read(this.handle.fd, buffer, offset, length, position, (error, bytes) =>
        error ? reject(error) : resolve(bytes),
      ),
    );
  }

  readNow(position: number, length: number): Buffer | undefined {
    if (!this.mayReadInline(length)) return undefined;
    const bytes = Buffer.allocUnsafe(length);
    return this.readInline(bytes, length, position) === length ? bytes : undefined;
  }

  private mayReadInline(length: number): boolean {
    return this.ioPolicies.reads?.shouldRunInline(length, performance.now()) === true;
  }

  /** Reads on the event loop's thread, and returns the number of bytes read. */
  private readInline(buffer: Buffer, length: number, position: number): number {
    const startedMs = performance.now();
    const bytes = readSync(this.handle.fd, buffer, 0, length, position);
    this.ioPolicies.reads?.recordDuration(startedMs, performance.now());
    return bytes;
  }

  async sizeBytes(): Promise<number> {
    return (await this.handle.stat()).size;
  }

  async truncate(sizeBytes: number): Promise<void> {
    await this.handle.truncate(sizeBytes);
    await fsyncFileHandle(this.handle);
  }

  close(): Promise<void> {
    return this.handle.close();
  }
}

const openFlags = constants.O_RDWR | constants.O_DSYNC;

async function fillWithZeros(path: string, sizeBytes: number): Promise<void> {
  const file = await open(path, 'wx');
  try {
    const zeros = Buffer.alloc(Math.min(zeroChunkBytes, sizeBytes));
    for (let offset = 0; offset < sizeBytes;) {
      // The write that fills the disk may be short without failing. The next one fails.
      offset += (await file.write(zeros, 0, Math.min(zeros.length, sizeBytes - offset), offset)).bytesWritten;
    }
    await fsyncFileHandle(file);
  } finally {
    await file.close();
  }
}

/**
 * Value files grow, so each write also syncs the file system's journal and must never run on the event loop's thread.
 * Their reads are frequent and small, and may run there.
 */
export function nodeDisk(purpose: 'log' | 'values' = 'log', logger?: Logger): Disk {
  const ioPolicies = purpose === 'log' ? { writes: new InlineWritePolicy(logger) } : { reads: new InlineReadPolicy() };
  return {
    async makeDirectory(path) {
      const firstCreated = await mkdir(path, { recursive: true });
      if (firstCreated !== undefined) await syncDirectory(dirname(firstCreated));
    },
    async list(path) {
      return (await readdir(path)).sort();
    },
    async create(path, sizeBytes) {
      try {
        // Writes real zeros, so that later writes change no metadata and their sync is one disk write.
        await fillWithZeros(path, sizeBytes);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') await rm(path, { force: true });
        throw error;
      }
      await syncDirectory(dirname(path));
      return new NodeDiskFile(path, await open(path, openFlags), ioPolicies);
    },
    async open(path) {
      return new NodeDiskFile(path, await open(path, openFlags), ioPolicies);
    },
    async rename(from, to) {
      await rename(from, to);
      await syncDirectory(dirname(to));
    },
    async remove(path) {
      await rm(path, { force: true });
      await syncDirectory(dirname(path));
    },
  };
}
