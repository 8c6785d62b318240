/**
 * A small tmpfs, mounted at a node's data directory, for real disk-full faults: a filler file takes the free space.
 * Requires root on Linux.
 */
import { spawnSync } from 'node:child_process';
import { closeSync, cpSync, mkdirSync, openSync, renameSync, rmSync, statfsSync, writeSync } from 'node:fs';
import { join } from 'node:path';

const refillIntervalMs = 200;
const maxChunkBytes = 1024 * 1024;

export class SmallDisk {
  private fillerFd: number | undefined;
  private timer: NodeJS.Timeout | undefined;

  private constructor(readonly path: string) {}

  /** Returns undefined if this machine or user cannot mount a tmpfs. */
  static mount(path: string, sizeBytes: number): SmallDisk | undefined {
    if (process.platform !== 'linux' || process.getuid?.() !== 0) return undefined;
    mkdirSync(path, { recursive: true });
    const options = `size=${sizeBytes},mode=755`;
    const { status } = spawnSync('mount', ['-t', 'tmpfs', '-o', options, 'ringraft-test', path]);
    return status === 0 ? new SmallDisk(path) : undefined;
  }

  get isFull(): boolean {
    return this.freeBytes === 0;
  }

  get freeBytes(): number {
    const { bavail, bsize } = statfsSync(this.path);
    return bavail * bsize;
  }

  /** Fills the file system once, leaving `reservedBytes` free. */
  fill(reservedBytes = 0): void {
    this.fillerFd ??= openSync(join(this.path, 'filler'), 'a');
    for (let size = maxChunkBytes; size >= 1; size >>= 1) {
      const chunk = Buffer.alloc(size);
      try {
        while (this.freeBytes - size >= reservedBytes) writeSync(this.fillerFd, chunk);
      } catch {
        // This piece does not fit, so a smaller one is tried.
      }
    }
  }

  /** Fills the file system, and keeps filling any space that is freed, until `removeFiller`. */
  keepFull(): void {
    this.fill();
    this.timer ??= setInterval(() => this.fill(), refillIntervalMs);
  }

  removeFiller(): void {
    clearInterval(this.timer);
    this.timer = undefined;
    if (this.fillerFd !== undefined) closeSync(this.fillerFd);
    this.fillerFd = undefined;
    rmSync(join(this.path, 'filler'), { force: true });
  }

  /** Unmounts the file system, and keeps its content in an ordinary directory at the same path. */
  unmountAndKeep(): void {
    this.removeFiller();
    const copyPath = `${this.path}.kept`;
    cpSync(this.path, copyPath, { recursive: true });
    this.unmount();
    rmSync(this.path, { recursive: true });
    renameSync(copyPath, this.path);
  }

  /** Unmounts lazily: a process with open files there keeps them until it ends. */
  unmount(): void {
    this.removeFiller();
    spawnSync('umount', ['-l', this.path]);
  }
}
