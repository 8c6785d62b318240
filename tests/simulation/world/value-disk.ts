/**
 * The simulated disk for value files. Files only grow. A crash keeps any sectors of a write in flight, and any file
 * length up to its end.
 */

import { decompress } from '../../../src/storage/engine/index.js';
import { decodePointer, valueFileName } from '../../../src/storage/value-files/format.js';
import type { Disk, DiskFile } from '../../../src/storage/wal/index.js';
import type { SimWorld } from './world.js';

export const valueDirectory = '/values';
const sectorBytes = 64;

type Inode = { bytes: Buffer; hasDurableName: boolean; isRemoving: boolean };
type PendingValueWrite = { readonly inode: Inode; readonly bytes: Buffer; readonly position: number };

const errnoError = (code: string, path: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${path}`), { code });

export class ValueDisk implements Disk {
  readonly inodes = new Map<string, Inode>();
  private readonly pendingWrites = new Set<PendingValueWrite>();
  /** Whether writes and file creation fail. A failed write stores a part of its bytes. */
  isFull = false;
  openHandles = 0;
  readonly counts = { writes: 0, torn: 0, removed: 0 };

  /** `after` schedules an event of the process, which is cancelled if the process dies. */
  constructor(
    private readonly world: SimWorld,
    private readonly after: (delayMs: number, action: () => void) => void,
  ) {}

  get bytes(): number {
    return [...this.inodes.values()].reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  /** Occasionally takes long, so that rare interleavings occur. */
  private ioDelay(): Promise<void> {
    const { world } = this;
    return new Promise((resolve) => this.after(0.02 + world.fraction() * (world.chance(0.05) ? 30 : 1), resolve));
  }

  crash(): void {
    for (const write of this.pendingWrites) this.tearWrite(write);
    this.pendingWrites.clear();
    this.openHandles = 0;
    for (const [path, inode] of this.inodes) {
      if ((!inode.hasDurableName || inode.isRemoving) && this.world.chance(0.5)) this.inodes.delete(path);
      else Object.assign(inode, { hasDurableName: true, isRemoving: false });
    }
  }

  private tearWrite({ inode, bytes, position }: PendingValueWrite): void {
    const survivingBytes = Buffer.from(bytes.subarray(0, this.world.between(0, bytes.length)));
    for (let offset = 0; offset < survivingBytes.length; offset += sectorBytes) {
      if (this.world.chance(0.3)) survivingBytes.fill(0, offset, Math.min(survivingBytes.length, offset + sectorBytes));
    }
    this.applyWrite({ inode, bytes: survivingBytes, position });
    this.counts.torn++;
  }

  private applyWrite({ inode, bytes, position }: PendingValueWrite): void {
    inode.bytes = Buffer.concat([inode.bytes], Math.max(inode.bytes.length, position + bytes.length));
    bytes.copy(inode.bytes, position);
  }

  /** Returns the value in the tree, or the value that its pointer refers to. */
  resolve(stored: Buffer): Buffer {
    const pointer = decodePointer(stored);
    const inode = pointer && this.inodes.get(`${valueDirectory}/${valueFileName(pointer.file)}`);
    if (pointer === undefined || inode === undefined) return stored;
    const bytes = inode.bytes.subarray(pointer.offset, pointer.offset + pointer.bytes);
    return pointer.isCompressed ? (decompress(bytes) ?? stored) : bytes;
  }

  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  async list(path: string): Promise<readonly string[]> {
    return [...this.inodes.keys()].map((name) => name.slice(path.length + 1)).sort();
  }

  async create(path: string): Promise<DiskFile> {
    if (this.inodes.has(path)) throw errnoError('EEXIST', path);
    if (this.isFull) throw errnoError('ENOSPC', path);
    const inode = { bytes: Buffer.alloc(0), hasDurableName: false, isRemoving: false };
    this.inodes.set(path, inode);
    await this.ioDelay();
    inode.hasDurableName = true;
    return this.open(path);
  }

  rename(): never {
    throw new Error('value files keep their names');
  }

  async remove(path: string): Promise<void> {
    const inode = this.inodes.get(path);
    if (inode === undefined) return;
    inode.isRemoving = true;
    await this.ioDelay();
    this.inodes.delete(path);
    this.counts.removed++;
  }

  async open(path: string): Promise<DiskFile> {
    const inode = this.inodes.get(path);
    if (inode === undefined || inode.isRemoving) throw errnoError('ENOENT', path);
    let isOpen = true;
    this.openHandles++;
    return {
      path,
      writeDurably: (chunks, position, callback) => {
        const write = { inode, bytes: Buffer.concat(chunks), position };
        this.pendingWrites.add(write);
        this.counts.writes++;
        void this.ioDelay().then(() => {
          this.pendingWrites.delete(write);
          if (!write.bytes.equals(Buffer.concat(chunks))) this.world.fail(new Error('what was being written changed'));
          if (this.isFull) this.tearWrite(write);
          else this.applyWrite(write);
          callback(this.isFull ? errnoError('ENOSPC', path) : undefined);
        });
      },
      read: async (position, length, target) => {
        await this.ioDelay();
        if (!isOpen) throw errnoError('EBADF', path);
        const bytes = inode.bytes.subarray(position, position + length);
        return target === undefined ? Buffer.from(bytes) : target.subarray(0, bytes.copy(target));
      },
      sizeBytes: async () => inode.bytes.length,
      truncate: async (sizeBytes) => {
        await this.ioDelay();
        inode.bytes = inode.bytes.subarray(0, sizeBytes);
      },
      close: async () => {
        if (isOpen) this.openHandles--;
        isOpen = false;
      },
    };
  }
}
