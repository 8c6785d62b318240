/**
 * The simulated disk for value files. Files only grow. A crash keeps any sectors of a write in flight, and any file
 * length up to its end.
 */
import { decodePointer, nameOfFile } from '../../src/storage/value-files/format.js';
import { decompressOnly } from '../../src/storage/value-files/index.js';
import type { Disk, DiskFile } from '../../src/storage/wal/index.js';
import type { World } from './world.js';

export const valueDirectory = '/values';
const sectorBytes = 64;

type Inode = { bytes: Buffer; isNamed: boolean; isRemoving: boolean };
type Write = { readonly inode: Inode; readonly bytes: Buffer; readonly position: number };

const failure = (code: string, path: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${path}`), { code });

export class ValueDisk implements Disk {
  readonly inodes = new Map<string, Inode>();
  private readonly underWay = new Set<Write>();
  /** Whether writes and file creation fail. A failed write stores a part of its bytes. */
  isFull = false;
  openHandles = 0;
  readonly counts = { writes: 0, torn: 0, removed: 0 };

  /** `after` schedules an event of the process, which is cancelled if the process dies. */
  constructor(
    private readonly world: World,
    private readonly after: (delayMs: number, action: () => void) => void,
  ) {}

  get bytes(): number {
    return [...this.inodes.values()].reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  /** Occasionally takes long, so that rare interleavings occur. */
  private soon(): Promise<void> {
    const { world } = this;
    return new Promise((resolve) => this.after(0.02 + world.fraction() * (world.chance(0.05) ? 30 : 1), resolve));
  }

  crash(): void {
    for (const write of this.underWay) this.tear(write);
    this.underWay.clear();
    this.openHandles = 0;
    for (const [path, inode] of this.inodes) {
      if ((!inode.isNamed || inode.isRemoving) && this.world.chance(0.5)) this.inodes.delete(path);
      else Object.assign(inode, { isNamed: true, isRemoving: false });
    }
  }

  private tear({ inode, bytes, position }: Write): void {
    const left = Buffer.from(bytes.subarray(0, this.world.between(0, bytes.length)));
    for (let at = 0; at < left.length; at += sectorBytes) {
      if (this.world.chance(0.3)) left.fill(0, at, Math.min(left.length, at + sectorBytes));
    }
    this.settle({ inode, bytes: left, position });
    this.counts.torn++;
  }

  private settle({ inode, bytes, position }: Write): void {
    inode.bytes = Buffer.concat([inode.bytes], Math.max(inode.bytes.length, position + bytes.length));
    bytes.copy(inode.bytes, position);
  }

  /** Returns the value in the tree, or the value that its pointer refers to. */
  resolve(stored: Buffer): Buffer {
    const pointer = decodePointer(stored);
    const inode = pointer && this.inodes.get(`${valueDirectory}/${nameOfFile(pointer.file)}`);
    if (pointer === undefined || inode === undefined) return stored;
    const bytes = inode.bytes.subarray(pointer.offset, pointer.offset + pointer.bytes);
    return pointer.isCompressed ? (decompressOnly.decompress(bytes) ?? stored) : bytes;
  }

  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  async list(path: string): Promise<readonly string[]> {
    return [...this.inodes.keys()].map((name) => name.slice(path.length + 1)).sort();
  }

  async create(path: string): Promise<DiskFile> {
    if (this.inodes.has(path)) throw failure('EEXIST', path);
    if (this.isFull) throw failure('ENOSPC', path);
    const inode = { bytes: Buffer.alloc(0), isNamed: false, isRemoving: false };
    this.inodes.set(path, inode);
    await this.soon();
    inode.isNamed = true;
    return this.open(path);
  }

  rename(): never {
    throw new Error('value files keep their names');
  }

  async remove(path: string): Promise<void> {
    const inode = this.inodes.get(path);
    if (inode === undefined) return;
    inode.isRemoving = true;
    await this.soon();
    this.inodes.delete(path);
    this.counts.removed++;
  }

  async open(path: string): Promise<DiskFile> {
    const inode = this.inodes.get(path);
    if (inode === undefined || inode.isRemoving) throw failure('ENOENT', path);
    let isOpen = true;
    this.openHandles++;
    return {
      path,
      writeDurably: (chunks, position, callback) => {
        const write = { inode, bytes: Buffer.concat(chunks), position };
        this.underWay.add(write);
        this.counts.writes++;
        void this.soon().then(() => {
          this.underWay.delete(write);
          if (!write.bytes.equals(Buffer.concat(chunks))) this.world.fail(new Error('what was being written changed'));
          if (this.isFull) this.tear(write);
          else this.settle(write);
          callback(this.isFull ? failure('ENOSPC', path) : undefined);
        });
      },
      read: async (position, length, into) => {
        await this.soon();
        if (!isOpen) throw failure('EBADF', path);
        const bytes = inode.bytes.subarray(position, position + length);
        return into === undefined ? Buffer.from(bytes) : into.subarray(0, bytes.copy(into));
      },
      sizeBytes: async () => inode.bytes.length,
      truncate: async (sizeBytes) => {
        await this.soon();
        inode.bytes = inode.bytes.subarray(0, sizeBytes);
      },
      close: async () => {
        if (isOpen) this.openHandles--;
        isOpen = false;
      },
    };
  }
}
