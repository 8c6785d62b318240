/** A disk in memory that loses on a crash exactly what a real one may lose: what was not yet durable. */
import type { Disk, DiskFile } from '../../../src/storage/wal/index.js';

type SimpleFile = { durable: Buffer; current: Buffer };

export class SimpleDisk implements Disk {
  readonly files = new Map<string, SimpleFile>();
  /** The number of writes so far. Each was durable when it was acknowledged. */
  writes = 0;
  /** Fails the next writes with this. */
  writeError: NodeJS.ErrnoException | undefined;
  /** Fails the next creations with this. */
  createError: NodeJS.ErrnoException | undefined;
  /** While set, writes wait until `resume`. */
  private pausedWrites: (() => void)[] | undefined;

  hold(): void {
    this.pausedWrites = [];
  }

  resume(): void {
    const pausedWrites = this.pausedWrites ?? [];
    this.pausedWrites = undefined;
    for (const action of pausedWrites) action();
  }

  /**
   * The disk as a machine that crashes now finds it at its next start. The first `tornBytes` bytes of an unfinished write
   * may have reached it. Code that is still running in the test keeps the old disk, and cannot change the new one.
   */
  afterCrash(tornBytes = 0): SimpleDisk {
    const restartedDisk = new SimpleDisk();
    for (const [path, { durable, current }] of this.files) {
      const tornContent = Buffer.from(durable);
      let remainingBytes = tornBytes;
      for (let at = 0; at < tornContent.length && remainingBytes > 0; at++) {
        if (tornContent[at] === current[at]) continue;
        tornContent[at] = current[at] as number;
        remainingBytes--;
      }
      restartedDisk.files.set(path, { durable: tornContent, current: Buffer.from(tornContent) });
    }
    return restartedDisk;
  }

  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  list(path: string): Promise<readonly string[]> {
    const names = [...this.files.keys()].filter((name) => name.startsWith(`${path}/`));
    return Promise.resolve(names.map((name) => name.slice(path.length + 1)).sort());
  }

  async create(path: string, sizeBytes: number): Promise<DiskFile> {
    if (this.createError !== undefined) throw this.createError;
    if (this.files.has(path)) throw Object.assign(new Error(`${path} exists`), { code: 'EEXIST' });
    this.files.set(path, { durable: Buffer.alloc(sizeBytes), current: Buffer.alloc(sizeBytes) });
    return this.open(path);
  }

  open(path: string): Promise<DiskFile> {
    const file = this.files.get(path);
    if (file === undefined) return Promise.reject(Object.assign(new Error(`no ${path}`), { code: 'ENOENT' }));
    return Promise.resolve({
      path,
      writeDurably: (chunks, position, callback) => {
        const bytes = Buffer.concat(chunks);
        const error = this.writeError;
        if (error === undefined) bytes.copy(file.current, position);
        const finish = (): void => {
          if (error === undefined) {
            this.writes++;
            bytes.copy(file.durable, position);
          }
          setImmediate(() => callback(error));
        };
        if (this.pausedWrites !== undefined) this.pausedWrites.push(finish);
        else finish();
      },
      read: (position, length) => Promise.resolve(Buffer.from(file.current.subarray(position, position + length))),
      sizeBytes: () => Promise.resolve(file.current.length),
      truncate: (sizeBytes) => {
        file.current = file.current.subarray(0, sizeBytes);
        file.durable = Buffer.from(file.current);
        return Promise.resolve();
      },
      close: () => Promise.resolve(),
    });
  }

  rename(from: string, to: string): Promise<void> {
    const file = this.files.get(from);
    if (file !== undefined) this.files.set(to, file);
    this.files.delete(from);
    return Promise.resolve();
  }

  remove(path: string): Promise<void> {
    this.files.delete(path);
    return Promise.resolve();
  }
}
