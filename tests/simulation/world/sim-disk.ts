/**
 * The simulated machine of a node: the disks of the log and the engine, and the staging files of snapshots. A machine
 * crash loses exactly what was not durable. A process crash keeps what was handed to the operating system.
 */
import { crc32 } from 'node:zlib';
import { firstFeatureLevel } from '../../../src/base/index.js';
import type { DiskSpace } from '../../../src/node/multiraft/index.js';
import type { CompactionDebt, Engine, EngineBatch } from '../../../src/storage/engine/index.js';
import type { SnapshotFiles, StagedSnapshot } from '../../../src/storage/state-machine/index.js';
import type { Disk, DiskFile } from '../../../src/storage/wal/index.js';
import { type MemoryEngine, memoryEngine } from '../../support/storage/memory-engine.js';
import { Violation } from '../checkers/raft-checks.js';
import { imageOf } from './disk-image.js';
import type { SimProcess } from './sim-process.js';
import { ValueDisk } from './value-disk.js';
import type { SimWorld } from './world.js';

/**
 * `writtenTo` is the end of the data written since the file was last started. In a reused file, old content follows it.
 */
type Inode = { current: Buffer; durable: Buffer; hasDurableName: boolean; writtenTo: number };
/** A log file up to `end`, after which damage cannot be distinguished from a torn write. */
type IntactRange = { readonly inode: Inode; readonly end: number };
type UnfinishedLogWrite = { readonly inode: Inode; readonly bytes: Buffer; readonly position: number };

/** The current faults of a machine's disk. */
export type SimDiskFaults = {
  /** The maximum duration of a write. */
  maxWriteMs: number;
  /** The duration of each engine write. */
  engineWriteMs: number;
  /** Whether there is no free space for new log files. */
  isFull: boolean;
  /** The free space left for the engine, which must never run out of it. */
  remainingBytes: number;
  /** Writes of the log do not return before this moment. */
  hangsUntilMs: number;
  /** Received snapshots are not stored before this moment. */
  snapshotsHangUntilMs: number;
  /** The next write fails with EIO. */
  failsNextWrite: boolean;
};

export const noDiskFaults: SimDiskFaults = {
  maxWriteMs: 0.5,
  engineWriteMs: 0,
  isFull: false,
  remainingBytes: Number.POSITIVE_INFINITY,
  hangsUntilMs: 0,
  snapshotsHangUntilMs: 0,
  failsNextWrite: false,
};

/** So small that the minimum free space for the engine is 64 KiB. */
const diskBytes = 1024 * 1024;
const sectorBytes = 512;
const dataTag = 0x64;
const requestTag = 0x71;
/** The prefix of leaderless keys. The rest of such a key has the usual layout. */
const leaderlessTag = 0x4c;

const errnoError = (code: string, path: string): NodeJS.ErrnoException =>
  Object.assign(new Error(`${code}: ${path}`), { code });

export class SimMachine {
  readonly faults: SimDiskFaults = { ...noDiskFaults };
  private readonly inodes = new Map<string, Inode>();
  private pendingWrites: UnfinishedLogWrite[] = [];
  /** The start of the last log write that was reported to the node as durable. */
  private lastWrite: IntactRange | undefined;
  readonly engine: MemoryEngine;
  /** What the engine reports. It has no compactions of its own. */
  compactionDebt: CompactionDebt | undefined;
  /** The time that a lookup in the engine takes. */
  engineLookupMs = 0;
  readonly valueDisk: ValueDisk;
  private stagedSnapshots = new Map<string, Buffer>();
  /** The content of `identity.json`. */
  private identity: string | undefined;
  private stagingNumber = 0;
  private process: SimProcess | undefined;
  private unsyncedBatches = 0;
  readonly counts = { writes: 0, tornWrites: 0, lostBatches: 0, flippedBits: 0 };

  constructor(private readonly world: SimWorld) {
    this.engine = memoryEngine((action) => this.after(0.02, action));
    this.valueDisk = new ValueDisk(world, (delayMs, action) => this.after(delayMs, action));
  }

  /** Attaches the process that uses the machine from now on. */
  boot(process: SimProcess): void {
    this.process = process;
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.inodes.clear();
    this.valueDisk.inodes.clear();
    this.lastWrite = undefined;
    this.stagedSnapshots.clear();
    this.identity = undefined;
    for (const [key] of this.engine.dump()) this.deleteKey(key);
  }

  /** Takes an image of the disk. Returns a function that writes it to `target`; call that while no process runs there. */
  takeImage(target: SimMachine = this): () => void {
    const { identity, stagingNumber, engine } = this;
    const filesOf = ({ inodes, valueDisk, stagedSnapshots }: SimMachine) => [inodes, valueDisk.inodes, stagedSnapshots];
    const restoreFiles = imageOf(filesOf(this), filesOf(target));
    const pairs = engine.dump();
    return () => {
      target.wipe();
      restoreFiles();
      target.identity = identity;
      target.stagingNumber = Math.max(target.stagingNumber, stagingNumber);
      const batch = target.engine.batch();
      for (const [key, value] of pairs) batch.put(key, value);
      batch.write(true, () => {});
      target.crash(true);
    };
  }

  /** A checksum of the identity, the log and the engine's records, wherever their values are stored. */
  get checksum(): number {
    const log = [...this.inodes.values()].map(({ durable }) => durable);
    const records = this.engine.dump().flatMap(([key, value]) => [key, this.valueDisk.resolve(value)]);
    return crc32(Buffer.concat([Buffer.from(this.identity ?? ''), ...log, ...records]));
  }

  /** Like `takeImage`, for the log only. */
  takeLogImage(): () => void {
    const restoreFiles = imageOf([this.inodes]);
    return () => {
      restoreFiles();
      this.lastWrite = undefined;
      this.crash(true);
    };
  }

  /** Only the node's reserve is free, so it counts as full although its writes succeed. Healing faults does not end this. */
  hasOnlyReserve = false;

  /** The disk space as reported to the node. */
  get space(): DiskSpace {
    const { isFull, remainingBytes } = this.faults;
    const freeBytesWhenFull = Number.isFinite(remainingBytes) ? remainingBytes : 0;
    const freeBytes = this.hasOnlyReserve ? diskBytes / 8 : diskBytes;
    return { sizeBytes: diskBytes, freeBytes: isFull ? freeBytesWhenFull : freeBytes };
  }

  /** `identity.json`, which is replaced atomically. */
  get identityFile() {
    return {
      read: (): Promise<string | undefined> => Promise.resolve(this.identity),
      write: async (text: string): Promise<void> => {
        await this.ioDelay();
        this.identity = text;
      },
    };
  }

  /** The level in `identity.json`. */
  get markedLevel(): number {
    return JSON.parse(this.identity ?? '{}').formatVersion ?? firstFeatureLevel;
  }

  /** Overwrites the level and the cluster id in `identity.json`. Call it while no process runs. */
  setMarks(level: number, clusterId: string | undefined): void {
    this.identity = JSON.stringify({ ...JSON.parse(this.identity as string), formatVersion: level, clusterId });
  }

  private deleteKey(key: Buffer): void {
    const batch = this.engine.batch();
    batch.delete(key);
    batch.write(true, () => {});
  }

  private after(delayMs: number, action: () => void): void {
    this.process?.schedule(delayMs, action);
  }

  private ioDelay(extraMs = 0): Promise<void> {
    return new Promise((resolve) =>
      this.after(extraMs + 0.02 + this.world.fraction() * this.faults.maxWriteMs, resolve),
    );
  }

  /** Ends the process. With `isPowerLoss` the machine fails too, and loses what was not durable. */
  crash(isPowerLoss: boolean): void {
    const { world } = this;
    for (const { inode, bytes, position } of this.pendingWrites) {
      // The sectors of a write may reach the disk in any order, or not at all.
      const isComplete = !isPowerLoss && world.chance(0.5);
      let isTorn = false;
      for (let offset = 0; offset < bytes.length; offset += sectorBytes) {
        if (!isComplete && world.chance(0.5)) isTorn = true;
        else bytes.copy(inode.durable, position + offset, offset, Math.min(bytes.length, offset + sectorBytes));
      }
      if (isTorn) this.counts.tornWrites++;
    }
    this.pendingWrites = [];
    for (const [path, inode] of this.inodes) {
      if (!inode.hasDurableName) this.inodes.delete(path);
      else inode.current = Buffer.from(inode.durable);
    }
    const keptBatches = isPowerLoss ? world.between(0, this.unsyncedBatches) : this.unsyncedBatches;
    this.counts.lostBatches += this.unsyncedBatches - keptBatches;
    this.engine.crash(keptBatches);
    this.valueDisk.crash();
    this.unsyncedBatches = 0;
    this.process = undefined;
  }

  /**
   * Flips one bit of the log before its last write; later damage cannot be distinguished from a torn write. `share` is
   * the position in the log, in [0, 1), and random by default. Returns whether there was a bit to flip.
   */
  flipBit(share?: number): boolean {
    const ranges = this.intactRanges();
    if (ranges.length === 0) return false;
    const { inode, offset } = share === undefined ? this.randomPosition(ranges) : positionAt(ranges, share);
    inode.durable[offset] = (inode.durable[offset] as number) ^ (1 << this.world.between(0, 7));
    inode.current = Buffer.from(inode.durable);
    this.counts.flippedBits++;
    return true;
  }

  /**
   * Flips a bit in some of the engine's stored values, of both keys and remembered requests. `fraction` is the fraction to
   * damage, and random by default. Returns whether there was a bit to flip.
   */
  damageValues(fraction?: number): boolean {
    const { world, engine } = this;
    const share = fraction ?? world.pick([0.1, 0.5, 1]);
    const isValue = (key: Buffer): boolean =>
      key[0] === dataTag || key[0] === requestTag || (key[0] === leaderlessTag && key[1] === dataTag);
    const keys = engine.dump().flatMap(([key]) => (isValue(key) ? [key] : []));
    const damaged = keys.filter(() => world.chance(share));
    return damaged.filter((key) => engine.flipBit(key, world.between(0, 1e6))).length > 0;
  }

  /** The file ranges before the last write, in log order. */
  private intactRanges(): readonly IntactRange[] {
    const lastWrite = this.lastWrite;
    if (lastWrite === undefined) return [];
    const segments = [...this.inodes].filter(([path]) => isSegment(path)).sort(([a], [b]) => (a < b ? -1 : 1));
    const inodes = segments.map(([, inode]) => inode);
    const earlierFiles = inodes.slice(0, inodes.indexOf(lastWrite.inode));
    return [...earlierFiles.map((inode) => ({ inode, end: inode.writtenTo })), lastWrite];
  }

  private randomPosition(ranges: readonly IntactRange[]): { readonly inode: Inode; readonly offset: number } {
    const { inode, end } = this.world.pick(ranges);
    return { inode, offset: this.world.between(0, end - 1) };
  }

  get disk(): Disk {
    return {
      makeDirectory: () => Promise.resolve(),
      list: (path) => {
        const names = [...this.inodes.keys()].filter((name) => name.startsWith(`${path}/`));
        return Promise.resolve(names.map((name) => name.slice(path.length + 1)).sort());
      },
      create: (path, sizeBytes) => this.create(path, sizeBytes),
      open: async (path) => this.openHandle(path, this.inode(path)),
      rename: async (from, to) => {
        const inode = this.inode(from);
        await this.ioDelay();
        this.inodes.delete(from);
        this.inodes.set(to, inode);
      },
      remove: async (path) => {
        await this.ioDelay();
        this.inodes.delete(path);
      },
    };
  }

  private inode(path: string): Inode {
    const inode = this.inodes.get(path);
    if (inode === undefined) throw errnoError('ENOENT', path);
    return inode;
  }

  private async create(path: string, sizeBytes: number): Promise<DiskFile> {
    if (this.inodes.has(path)) throw errnoError('EEXIST', path);
    if (this.faults.isFull) throw errnoError('ENOSPC', path);
    const inode: Inode = {
      current: Buffer.alloc(sizeBytes),
      durable: Buffer.alloc(sizeBytes),
      hasDurableName: false,
      writtenTo: 0,
    };
    this.inodes.set(path, inode);
    await this.ioDelay();
    inode.hasDurableName = true;
    return this.openHandle(path, inode);
  }

  private openHandle(path: string, inode: Inode): DiskFile {
    return {
      path,
      writeDurably: (chunks, position, callback) => this.write(path, inode, chunks, position, callback),
      read: (position, length) => Promise.resolve(Buffer.from(inode.current.subarray(position, position + length))),
      sizeBytes: () => Promise.resolve(inode.current.length),
      truncate: async (sizeBytes) => {
        await this.ioDelay();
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
    const pendingWrite = { inode, bytes, position };
    this.pendingWrites.push(pendingWrite);
    const hasFailed = this.faults.failsNextWrite;
    this.faults.failsNextWrite = false;
    const hangMs = Math.max(0, this.faults.hangsUntilMs - this.world.nowMs);
    this.after(hangMs + 0.05 + this.world.fraction() * this.faults.maxWriteMs, () => {
      this.pendingWrites.splice(this.pendingWrites.indexOf(pendingWrite), 1);
      // A failed write may still have reached the disk.
      if (!hasFailed || this.world.chance(0.5)) {
        bytes.copy(inode.durable, position);
        bytes.copy(inode.current, position);
      }
      if (!hasFailed) this.recordWrite(inode, position, bytes.length);
      callback(hasFailed ? errnoError('EIO', path) : undefined);
    });
  }

  private recordWrite(inode: Inode, position: number, bytes: number): void {
    inode.writtenTo = position + bytes;
    // A segment's header does not count as a log write.
    if (position > 0) this.lastWrite = { inode, end: position };
  }

  /** The engine as the process sees it. Unsynced writes are counted, so that a crash can lose them. */
  get processEngine(): Engine {
    const { engine } = this;
    return {
      ...engine,
      compactionDebt: () => this.compactionDebt,
      getMany: (keys, callback) =>
        engine.getMany(keys, (error, values) => {
          if (this.engineLookupMs === 0) callback(error, values);
          else this.after(this.engineLookupMs, () => callback(error, values));
        }),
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
            this.faults.remainingBytes -= bytes;
            if (this.faults.remainingBytes < 0)
              this.world.fail(new Violation('reserve', 'the engine has met the end of the disk'));
            this.unsyncedBatches = sync ? 0 : this.unsyncedBatches + 1;
            const { engineWriteMs } = this.faults;
            if (engineWriteMs === 0) batch.write(sync, callback);
            else this.after(engineWriteMs, () => batch.write(sync, callback));
          },
        };
      },
    };
  }

  get files(): SnapshotFiles {
    return {
      create: async (shardId) => {
        const path = `/staging/shard-${shardId}-${++this.stagingNumber}`;
        const chunks: Buffer[] = [];
        return {
          append: async (bytes) => {
            chunks.push(Buffer.from(bytes));
            await this.ioDelay();
          },
          finish: async (): Promise<StagedSnapshot> => {
            await this.ioDelay(Math.max(0, this.faults.snapshotsHangUntilMs - this.world.nowMs));
            this.stagedSnapshots.set(path, Buffer.concat(chunks));
            return { path };
          },
          abandon: async () => {},
        };
      },
      read: async (path) => {
        const bytes = this.stagedSnapshots.get(path);
        return bytes === undefined ? undefined : chunksOf(bytes);
      },
      remove: async (path) => {
        this.stagedSnapshots.delete(path);
      },
    };
  }
}

async function* chunksOf(bytes: Buffer): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < bytes.length; offset += 4096) yield bytes.subarray(offset, offset + 4096);
}

const isSegment = (path: string): boolean => /\/wal-[^/]*\.log$/.test(path);

/** The byte at this fraction of the concatenated files. */
function positionAt(files: readonly IntactRange[], share: number): { readonly inode: Inode; readonly offset: number } {
  let offset = Math.floor(share * files.reduce((sum, { end }) => sum + end, 0));
  for (const { inode, end } of files) {
    if (offset < end) return { inode, offset };
    offset -= end;
  }
  throw new RangeError(`not a share of the log: ${share}`);
}
