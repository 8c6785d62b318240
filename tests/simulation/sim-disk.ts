/**
 * The machine below a node: the log's disk, the engine's, and the staging files of snapshots. A crash of the machine
 * loses exactly what was not durable; a crash of the process alone keeps what the operating system was given.
 */
import { firstFeatureLevel } from '../../src/base/index.js';
import type { DirectoryLevel, DiskSpace } from '../../src/node/multiraft/index.js';
import { type Engine, type EngineBatch, type MemoryEngine, memoryEngine } from '../../src/storage/engine/index.js';
import type { SnapshotFiles, StagedSnapshot } from '../../src/storage/state-machine/index.js';
import type { Disk, DiskFile } from '../../src/storage/wal/index.js';
import { Violation } from './checks.js';
import { imageOf } from './image.js';
import type { Life } from './life.js';
import { ValueDisk } from './value-disk.js';
import type { World } from './world.js';

/** `writtenTo`: the end of what was written since the file last began; what a reused one held before stands behind it. */
type Inode = { current: Buffer; durable: Buffer; isNamed: boolean; writtenTo: number };
/** A file of the log up to `end`, after which damage cannot be told from a torn write. */
type Sound = { readonly inode: Inode; readonly end: number };
type WriteUnderway = { readonly inode: Inode; readonly bytes: Buffer; readonly position: number };

/** What is wrong with a machine's disk at the moment. */
export type DiskWeather = {
  /** Longest time of a write. */
  slowMs: number;
  /** What each write to the engine takes. */
  engineMs: number;
  /** There is no room for new files of the log. */
  isFull: boolean;
  /** What the engine can write before it meets the end of the disk, which it must not. */
  leftBytes: number;
  /** Writes of the log do not return before this moment. */
  hangsUntilMs: number;
  /** The next write fails with EIO. */
  failNext: boolean;
};

export const fairWeather: DiskWeather = {
  slowMs: 0.5,
  engineMs: 0,
  isFull: false,
  leftBytes: Number.POSITIVE_INFINITY,
  hangsUntilMs: 0,
  failNext: false,
};

/** So small that the least room for the engine is 64 KiB. */
const diskBytes = 1024 * 1024;
const sectorBytes = 512;
const dataTag = 0x64;
const requestTag = 0x71;
/** What leaderless buckets have begins with it, and then as other data do. */
const leaderlessTag = 0x4c;

const failure = (code: string, path: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${path}`), { code });

export class Machine {
  readonly weather: DiskWeather = { ...fairWeather };
  private readonly inodes = new Map<string, Inode>();
  private underway: WriteUnderway[] = [];
  /** The last write of the log that the node was told of as durable, and where it begins. */
  private lastWrite: Sound | undefined;
  readonly engine: MemoryEngine;
  readonly values: ValueDisk;
  private staged = new Map<string, Buffer>();
  private markedLevel = firstFeatureLevel;
  private stagingNumber = 0;
  private life: Life | undefined;
  private unsyncedBatches = 0;
  readonly counts = { writes: 0, tornWrites: 0, lostBatches: 0, flippedBits: 0 };

  constructor(private readonly world: World) {
    this.engine = memoryEngine((action) => this.after(0.02, action));
    this.values = new ValueDisk(world, (delayMs, action) => this.after(delayMs, action));
  }

  /** The process that uses the machine from now on. */
  boot(life: Life): void {
    this.life = life;
  }

  /** Another disk is put in. */
  wipe(): void {
    this.inodes.clear();
    this.values.inodes.clear();
    this.lastWrite = undefined;
    this.staged.clear();
    this.markedLevel = firstFeatureLevel;
    for (const [key] of this.engine.dump()) this.forget(key);
  }

  /** Takes an image of the disk. The result puts it back, while no process runs. */
  image(): () => void {
    const { markedLevel, engine } = this;
    const putFilesBack = imageOf([this.inodes, this.values.inodes, this.staged]);
    const pairs = engine.dump();
    return () => {
      this.wipe();
      putFilesBack();
      this.markedLevel = markedLevel;
      const batch = engine.batch();
      for (const [key, value] of pairs) batch.put(key, value);
      batch.write(true, () => {});
      this.crash(true);
    };
  }

  /** The same for the log alone. */
  logImage(): () => void {
    const putFilesBack = imageOf([this.inodes]);
    return () => {
      putFilesBack();
      this.lastWrite = undefined;
      this.crash(true);
    };
  }

  /** As the node is told. */
  get space(): DiskSpace {
    const { isFull, leftBytes } = this.weather;
    const leftOfFull = Number.isFinite(leftBytes) ? leftBytes : 0;
    return { sizeBytes: diskBytes, freeBytes: isFull ? leftOfFull : diskBytes };
  }

  /** What `identity.json` says; it is replaced whole, or not at all. */
  get directoryLevel(): DirectoryLevel {
    const machine = this;
    return {
      get current() {
        return machine.markedLevel;
      },
      raise: async (level) => {
        if (level <= machine.markedLevel) return;
        await machine.soon();
        machine.markedLevel = Math.max(machine.markedLevel, level);
      },
    };
  }

  private forget(key: Buffer): void {
    const batch = this.engine.batch();
    batch.delete(key);
    batch.write(true, () => {});
  }

  private after(delayMs: number, action: () => void): void {
    this.life?.schedule(delayMs, action);
  }

  private soon(): Promise<void> {
    return new Promise((resolve) => this.after(0.02 + this.world.fraction() * this.weather.slowMs, resolve));
  }

  /** The process ends. `power`: the machine with it, and what was not durable is lost. */
  crash(power: boolean): void {
    const { world } = this;
    for (const { inode, bytes, position } of this.underway) {
      // The sectors of a write may reach the disk in any order, or not at all.
      const whole = !power && world.chance(0.5);
      let torn = false;
      for (let at = 0; at < bytes.length; at += sectorBytes) {
        if (!whole && world.chance(0.5)) torn = true;
        else bytes.copy(inode.durable, position + at, at, Math.min(bytes.length, at + sectorBytes));
      }
      if (torn) this.counts.tornWrites++;
    }
    this.underway = [];
    for (const [path, inode] of this.inodes) {
      if (!inode.isNamed) this.inodes.delete(path);
      else inode.current = Buffer.from(inode.durable);
    }
    const keep = power ? world.between(0, this.unsyncedBatches) : this.unsyncedBatches;
    this.counts.lostBatches += this.unsyncedBatches - keep;
    this.engine.crash(keep);
    this.values.crash();
    this.unsyncedBatches = 0;
    this.life = undefined;
  }

  /**
   * Flips one bit of the log, as a bad disk would, but neither in its last write nor after it: damage there cannot be told from a
   * torn write. Whether there was something to flip. `share`: where in the log, of [0, 1); drawn when absent.
   */
  flipBit(share?: number): boolean {
    const places = this.soundPlaces();
    if (places.length === 0) return false;
    const { inode, at } = share === undefined ? this.drawPlace(places) : placeAt(places, share);
    inode.durable[at] = (inode.durable[at] as number) ^ (1 << this.world.between(0, 7));
    inode.current = Buffer.from(inode.durable);
    this.counts.flippedBits++;
    return true;
  }

  /**
   * Flips a bit in each of some values that the engine has on disk, of keys and of what is remembered of requests. Whether there was
   * something to flip. `part`: how many of them; drawn when absent.
   */
  damageValues(part?: number): boolean {
    const { world, engine } = this;
    const share = part ?? world.pick([0.1, 0.5, 1]);
    const isValue = (key: Buffer): boolean =>
      key[0] === dataTag || key[0] === requestTag || (key[0] === leaderlessTag && key[1] === dataTag);
    const keys = engine.dump().flatMap(([key]) => (isValue(key) ? [key] : []));
    const damaged = keys.filter(() => world.chance(share));
    return damaged.filter((key) => engine.flipBit(key, world.between(0, 1e6))).length > 0;
  }

  /** What stands before the last write, in the order of the log. */
  private soundPlaces(): readonly Sound[] {
    const last = this.lastWrite;
    if (last === undefined) return [];
    const segments = [...this.inodes].filter(([path]) => isSegment(path)).sort(([a], [b]) => (a < b ? -1 : 1));
    const inodes = segments.map(([, inode]) => inode);
    const before = inodes.slice(0, inodes.indexOf(last.inode));
    return [...before.map((inode) => ({ inode, end: inode.writtenTo })), last];
  }

  private drawPlace(places: readonly Sound[]): { readonly inode: Inode; readonly at: number } {
    const { inode, end } = this.world.pick(places);
    return { inode, at: this.world.between(0, end - 1) };
  }

  get disk(): Disk {
    return {
      makeDirectory: () => Promise.resolve(),
      list: (path) => {
        const names = [...this.inodes.keys()].filter((name) => name.startsWith(`${path}/`));
        return Promise.resolve(names.map((name) => name.slice(path.length + 1)).sort());
      },
      create: (path, sizeBytes) => this.create(path, sizeBytes),
      open: async (path) => this.handle(path, this.inode(path)),
      rename: async (from, to) => {
        const inode = this.inode(from);
        await this.soon();
        this.inodes.delete(from);
        this.inodes.set(to, inode);
      },
      remove: async (path) => {
        await this.soon();
        this.inodes.delete(path);
      },
    };
  }

  private inode(path: string): Inode {
    const inode = this.inodes.get(path);
    if (inode === undefined) throw failure('ENOENT', path);
    return inode;
  }

  private async create(path: string, sizeBytes: number): Promise<DiskFile> {
    if (this.inodes.has(path)) throw failure('EEXIST', path);
    if (this.weather.isFull) throw failure('ENOSPC', path);
    const inode: Inode = {
      current: Buffer.alloc(sizeBytes),
      durable: Buffer.alloc(sizeBytes),
      isNamed: false,
      writtenTo: 0,
    };
    this.inodes.set(path, inode);
    await this.soon();
    inode.isNamed = true;
    return this.handle(path, inode);
  }

  private handle(path: string, inode: Inode): DiskFile {
    return {
      path,
      writeDurably: (chunks, position, callback) => this.write(path, inode, chunks, position, callback),
      read: (position, length) => Promise.resolve(Buffer.from(inode.current.subarray(position, position + length))),
      sizeBytes: () => Promise.resolve(inode.current.length),
      truncate: async (sizeBytes) => {
        await this.soon();
        inode.current = Buffer.from(inode.current.subarray(0, sizeBytes));
        inode.durable = Buffer.from(inode.current);
      },
      close: () => Promise.resolve(),
    };
  }

  private write(
    path: string,
    inode: Inode,
    chunks: readonly Buffer[],
    position: number,
    callback: (error: Error | undefined) => void,
  ): void {
    this.counts.writes++;
    const bytes = Buffer.concat(chunks);
    const underway = { inode, bytes, position };
    this.underway.push(underway);
    const failed = this.weather.failNext;
    this.weather.failNext = false;
    const hangMs = Math.max(0, this.weather.hangsUntilMs - this.world.nowMs);
    this.after(hangMs + 0.05 + this.world.fraction() * this.weather.slowMs, () => {
      this.underway.splice(this.underway.indexOf(underway), 1);
      // A failed write may still have reached the disk.
      if (!failed || this.world.chance(0.5)) {
        bytes.copy(inode.durable, position);
        bytes.copy(inode.current, position);
      }
      if (!failed) this.noteWritten(inode, position, bytes.length);
      callback(failed ? failure('EIO', path) : undefined);
    });
  }

  private noteWritten(inode: Inode, position: number, bytes: number): void {
    inode.writtenTo = position + bytes;
    // A segment begins with its header, which is no write of the log yet.
    if (position > 0) this.lastWrite = { inode, end: position };
  }

  /** The engine as the process sees it: what it wrote without a sync is counted, for a crash to lose. */
  get store(): Engine {
    const { engine } = this;
    return {
      ...engine,
      batch: (): EngineBatch => {
        const batch = engine.batch();
        let bytes = 0;
        return {
          put: (key, value) => {
            bytes += key.length + value.length;
            batch.put(key, value);
          },
          delete: (key) => batch.delete(key),
          get size() {
            return batch.size;
          },
          write: (sync, callback) => {
            this.weather.leftBytes -= bytes;
            if (this.weather.leftBytes < 0)
              this.world.fail(new Violation('reserve', 'the engine has met the end of the disk'));
            this.unsyncedBatches = sync ? 0 : this.unsyncedBatches + 1;
            const { engineMs } = this.weather;
            if (engineMs === 0) batch.write(sync, callback);
            else this.after(engineMs, () => batch.write(sync, callback));
          },
        };
      },
    };
  }

  get files(): SnapshotFiles {
    return {
      create: async (shardId) => {
        const path = `/staging/shard-${shardId}-${++this.stagingNumber}`;
        const pieces: Buffer[] = [];
        return {
          append: async (bytes) => {
            pieces.push(Buffer.from(bytes));
            await this.soon();
          },
          finish: async (): Promise<StagedSnapshot> => {
            await this.soon();
            this.staged.set(path, Buffer.concat(pieces));
            return { path };
          },
          abandon: async () => {},
        };
      },
      read: async (path) => {
        const bytes = this.staged.get(path);
        return bytes === undefined ? undefined : pieces(bytes);
      },
      remove: async (path) => {
        this.staged.delete(path);
      },
    };
  }
}

async function* pieces(bytes: Buffer): AsyncGenerator<Buffer> {
  for (let at = 0; at < bytes.length; at += 4096) yield bytes.subarray(at, at + 4096);
}

const isSegment = (path: string): boolean => /\/wal-[^/]*\.log$/.test(path);

/** The byte at this share of all files together. */
function placeAt(files: readonly Sound[], share: number): { readonly inode: Inode; readonly at: number } {
  let at = Math.floor(share * files.reduce((sum, { end }) => sum + end, 0));
  for (const { inode, end } of files) {
    if (at < end) return { inode, at };
    at -= end;
  }
  throw new RangeError(`not a share of the log: ${share}`);
}
