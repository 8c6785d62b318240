/**
 * An in-memory implementation of the disk port, in which a crash loses exactly what a real machine may lose.
 *
 * Every file has the bytes that a reader sees and the bytes that are durable. Data that the port promises to be durable
 * becomes so when its callback or promise runs, never before: a crash in between loses it, or leaves a part of it (a
 * torn write).
 */
import type { Disk, DiskFile } from '../../../src/storage/wal/index.js';

/** An operation whose effect is not durable yet. */
type PendingDiskOperation = {
  readonly settle: () => void;
  readonly tear: (keepBytes: number) => void;
  isAborted: boolean;
};
type Inode = { bytes: Buffer; durable: Buffer };

const errnoError = (code: string, path: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${path}`), { code });

export class MemoryDisk implements Disk {
  /** What a reader sees. */
  private names = new Map<string, Inode>();
  private readonly durableNames = new Map<string, Inode>();
  private readonly pendingOperations: PendingDiskOperation[] = [];
  private pausedOperations: 'none' | 'writes' | 'all' = 'none';
  private generation = 0;
  /** Bytes that may still be allocated. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** The nth durable write from now fails with EIO (1: the next; 0: none). Later writes succeed. */
  failWrite = 0;
  /** Selects the existing paths whose removal or renaming fails. */
  failRemove: ((path: string) => boolean) | undefined;
  /** The number of turns until an operation is durable. A disk may complete independent operations in any order. */
  turns: () => number = () => 1;
  readonly counts = { writes: 0, creates: 0, removes: 0 };

  /** From now on no operation, or no write, becomes durable until `release`. */
  hold(scope: 'writes' | 'all' = 'all'): void {
    this.pausedOperations = scope;
  }

  release(): void {
    this.pausedOperations = 'none';
    for (const operation of this.pendingOperations.splice(0)) operation.settle();
  }

  /** The number of pending operations. */
  get pendingCount(): number {
    return this.pendingOperations.length;
  }

  /**
   * Simulates a power failure. Data that was not durable is lost, but the first `tornBytes` of a write in flight reach
   * the disk. Handles opened before are dead: their callbacks never run.
   */
  crash(tornBytes = 0): void {
    this.generation++;
    for (const operation of this.pendingOperations.splice(0)) {
      operation.tear(tornBytes);
      operation.isAborted = true;
    }
    this.pausedOperations = 'none';
    this.names = new Map(this.durableNames);
    for (const inode of this.names.values()) inode.bytes = Buffer.from(inode.durable);
  }

  /** Flips one bit of what is durable. */
  flipBit(path: string, bit: number): void {
    const inode = this.inode(path);
    const at = bit >>> 3;
    for (const bytes of [inode.bytes, inode.durable]) bytes[at] = (bytes[at] as number) ^ (1 << (bit & 7));
  }

  /** The durable image: path to bytes. */
  image(): Map<string, Buffer> {
    return new Map([...this.durableNames].map(([path, inode]) => [path, Buffer.from(inode.durable)]));
  }

  static fromImage(image: ReadonlyMap<string, Buffer>): MemoryDisk {
    const disk = new MemoryDisk();
    for (const [path, bytes] of image) {
      const inode: Inode = { bytes: Buffer.from(bytes), durable: Buffer.from(bytes) };
      disk.names.set(path, inode);
      disk.durableNames.set(path, inode);
    }
    return disk;
  }

  private inode(path: string): Inode {
    const inode = this.names.get(path);
    if (inode === undefined) throw errnoError('ENOENT', path);
    return inode;
  }

  /** Makes an effect durable later: on another turn, or when `release` is called. */
  private scheduleDurable(effect: () => void, done: () => void, tear?: (keepBytes: number) => void): void {
    const isWrite = tear !== undefined;
    const settle = (): void => {
      effect();
      done();
    };
    const operation: PendingDiskOperation = { isAborted: false, tear: tear ?? (() => {}), settle };
    this.pendingOperations.push(operation);
    let turns = this.turns();
    const turn = (): void => {
      const at = this.pendingOperations.indexOf(operation);
      const isPaused = this.pausedOperations === 'all' || (this.pausedOperations === 'writes' && isWrite);
      if (operation.isAborted || isPaused || at < 0) return;
      if (--turns > 0) {
        setImmediate(turn);
        return;
      }
      this.pendingOperations.splice(at, 1);
      operation.settle();
    };
    setImmediate(turn);
  }

  private durably(effect: () => void): Promise<void> {
    return new Promise((resolve) => this.scheduleDurable(effect, resolve));
  }

  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  list(path: string): Promise<readonly string[]> {
    const prefix = `${path}/`;
    const paths = [...this.names.keys()].filter((name) => name.startsWith(prefix));
    return Promise.resolve(paths.map((name) => name.slice(prefix.length)).sort());
  }

  async create(path: string, sizeBytes: number): Promise<DiskFile> {
    if (this.names.has(path)) throw errnoError('EEXIST', path);
    if (sizeBytes > this.freeBytes) throw errnoError('ENOSPC', path);
    this.freeBytes -= sizeBytes;
    this.counts.creates++;
    const inode: Inode = { bytes: Buffer.alloc(sizeBytes), durable: Buffer.alloc(sizeBytes) };
    this.names.set(path, inode);
    await this.durably(() => {
      this.durableNames.set(path, inode);
    });
    return this.fileHandleOf(path, inode);
  }

  async open(path: string): Promise<DiskFile> {
    return this.fileHandleOf(path, this.inode(path));
  }

  rename(from: string, to: string): Promise<void> {
    const inode = this.names.get(from);
    if (inode === undefined) return Promise.reject(errnoError('ENOENT', from));
    if (this.failRemove?.(from) === true) return Promise.reject(errnoError('EIO', from));
    this.names.delete(from);
    this.names.set(to, inode);
    return this.durably(() => {
      this.durableNames.delete(from);
      this.durableNames.set(to, inode);
    });
  }

  remove(path: string): Promise<void> {
    if (this.names.has(path) && this.failRemove?.(path) === true) return Promise.reject(errnoError('EIO', path));
    const inode = this.names.get(path);
    this.names.delete(path);
    return this.durably(() => {
      if (!this.durableNames.delete(path)) return;
      this.counts.removes++;
      this.freeBytes += inode?.durable.length ?? 0;
    });
  }

  private fileHandleOf(path: string, inode: Inode): DiskFile {
    const { generation } = this;
    const checkAlive = (): void => {
      if (generation !== this.generation) throw errnoError('EBADF', path);
    };
    return {
      path,
      writeDurably: (chunks, position, callback) => {
        checkAlive();
        this.write(path, inode, Buffer.concat(chunks), position, callback);
      },
      read: async (position, length, into) => {
        checkAlive();
        const bytes = inode.bytes.subarray(position, position + length);
        return into === undefined ? Buffer.from(bytes) : into.subarray(0, bytes.copy(into));
      },
      sizeBytes: async () => inode.bytes.length,
      truncate: (sizeBytes) => {
        checkAlive();
        inode.bytes = Buffer.from(inode.bytes.subarray(0, sizeBytes));
        return this.durably(() => {
          inode.durable = Buffer.from(inode.durable.subarray(0, sizeBytes));
        });
      },
      close: () => Promise.resolve(),
    };
  }

  private write(
    path: string,
    inode: Inode,
    bytes: Buffer,
    position: number,
    callback: (error: Error | undefined) => void,
  ): void {
    this.counts.writes++;
    if (this.failWrite > 0 && --this.failWrite === 0) {
      setImmediate(() => callback(errnoError('EIO', path)));
      return;
    }
    inode.bytes = overwrite(inode.bytes, bytes, position);
    this.scheduleDurable(
      () => {
        inode.durable = overwrite(inode.durable, bytes, position);
      },
      () => callback(undefined),
      (keepBytes) => {
        inode.durable = overwrite(inode.durable, bytes.subarray(0, keepBytes), position);
      },
    );
  }
}

function overwrite(bytes: Buffer, chunk: Buffer, position: number): Buffer {
  const end = position + chunk.length;
  const result = end > bytes.length ? Buffer.concat([bytes, Buffer.alloc(end - bytes.length)]) : bytes;
  chunk.copy(result, position);
  return result;
}
