/** The disk port over real files. */
import { constants, read, readSync, write, writeSync, writev, writevSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { syncDirectory, syncHandle } from '../../base/index.js';
import type { Disk, DiskFile } from './disk.js';
import { ReadPlacement } from './read-placement.js';
import { WritePlacement } from './write-placement.js';

const zeroChunkBytes = 1024 * 1024;
/** With more pieces than this, copying them into one buffer is cheaper than `writev`. */
const maxPieces = 64;

/**
 * The policies that decide which writes and reads run on the event loop's thread. If one is absent, that kind of I/O
 * always runs in the thread pool.
 */
type Placements = { readonly writes?: WritePlacement; readonly reads?: ReadPlacement };

class NodeDiskFile implements DiskFile {
  constructor(
    readonly path: string,
    private readonly handle: FileHandle,
    private readonly placements: Placements,
  ) {}

  // The file is open with O_DSYNC: a write is durable when it returns, in one system call.
  writeDurably(chunks: readonly Buffer[], position: number, callback: (error: Error | undefined) => void): void {
    const total = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    const pieces = chunks.length > maxPieces ? [Buffer.concat(chunks)] : (chunks as Buffer[]);
    const done = (error: NodeJS.ErrnoException | null, written: number): void => {
      if (error !== null) callback(error);
      else if (written !== total) this.writeRest(Buffer.concat(chunks).subarray(written), position + written, callback);
      else callback(undefined);
    };
    if (this.placements.writes?.isHere(total, performance.now()) === true) {
      // Writes after this turn's messages are sent, so that the other replicas write to their disks in parallel.
      setImmediate(() => this.writeHere(pieces, position, done));
    } else if (pieces.length === 1) {
      write(this.handle.fd, pieces[0] as Buffer, 0, total, position, done);
    } else {
      writev(this.handle.fd, pieces, position, done);
    }
  }

  private writeHere(
    pieces: Buffer[],
    position: number,
    done: (error: NodeJS.ErrnoException | null, written: number) => void,
  ): void {
    const { fd } = this.handle;
    const [first] = pieces;
    const beganMs = performance.now();
    let written: number;
    try {
      written =
        pieces.length === 1 && first !== undefined
          ? writeSync(fd, first, 0, first.length, position)
          : writevSync(fd, pieces, position);
    } catch (error) {
      done(error as NodeJS.ErrnoException, 0);
      return;
    }
    this.placements.writes?.note(beganMs, performance.now());
    done(null, written);
  }

  private writeRest(rest: Buffer, position: number, callback: (error: Error | undefined) => void): void {
    write(this.handle.fd, rest, 0, rest.length, position, (error, written) => {
      if (error !== null) callback(error);
      else if (written === 0) callback(new Error(`nothing more could be written to ${this.path}`));
      else if (written < rest.length) this.writeRest(rest.subarray(written), position + written, callback);
      else callback(undefined);
    });
  }

  async read(position: number, length: number, into?: Buffer): Promise<Buffer> {
    const bytes = into ?? Buffer.allocUnsafe(length);
    let filled = this.mayReadHere(length) ? this.readHere(bytes, length, position) : 0;
    while (filled < length) {
      const bytesRead = await this.readInPool(bytes, filled, length - filled, position + filled);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return bytes.subarray(0, filled);
  }

  /** `FileHandle.read` takes several promises more, which is much for a small read. */
  private readInPool(into: Buffer, at: number, length: number, position: number): Promise<number> {
    return new Promise((resolve, reject) =>
      read(this.handle.fd, into, at, length, position, (error, bytes) => (error ? reject(error) : resolve(bytes))),
    );
  }

  readNow(position: number, length: number): Buffer | undefined {
    if (!this.mayReadHere(length)) return undefined;
    const bytes = Buffer.allocUnsafe(length);
    return this.readHere(bytes, length, position) === length ? bytes : undefined;
  }

  private mayReadHere(length: number): boolean {
    return this.placements.reads?.isHere(length, performance.now()) === true;
  }

  /** Reads on the event loop's thread, and returns the number of bytes read. */
  private readHere(into: Buffer, length: number, position: number): number {
    const beganMs = performance.now();
    const bytes = readSync(this.handle.fd, into, 0, length, position);
    this.placements.reads?.note(beganMs, performance.now());
    return bytes;
  }

  async sizeBytes(): Promise<number> {
    return (await this.handle.stat()).size;
  }

  async truncate(sizeBytes: number): Promise<void> {
    await this.handle.truncate(sizeBytes);
    await syncHandle(this.handle);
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
    for (let at = 0; at < sizeBytes; ) {
      // The write that fills the disk may be short without failing. The next one fails.
      at += (await file.write(zeros, 0, Math.min(zeros.length, sizeBytes - at), at)).bytesWritten;
    }
    await syncHandle(file);
  } finally {
    await file.close();
  }
}

/**
 * Value files grow, so each write also syncs the file system's journal and must never run on the event loop's thread.
 * Their reads are frequent and small, and may run there.
 */
export function nodeDisk(use: 'log' | 'values' = 'log'): Disk {
  const placements = use === 'log' ? { writes: new WritePlacement() } : { reads: new ReadPlacement() };
  return {
    async makeDirectory(path) {
      const first = await mkdir(path, { recursive: true });
      if (first !== undefined) await syncDirectory(dirname(first));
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
      return new NodeDiskFile(path, await open(path, openFlags), placements);
    },
    async open(path) {
      return new NodeDiskFile(path, await open(path, openFlags), placements);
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
