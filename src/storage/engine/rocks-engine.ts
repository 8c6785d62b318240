/** The RocksDB adapter of the engine port. What the public API of `level-rocksdb` cannot serve is in rocks-internals.ts. */
import { mkdir, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { RocksLevel } from 'level-rocksdb';
import { assert, emptyBytes, RingraftError } from '../../base/index.js';
import { BlockCacheAdmission } from './block-cache-admission.js';
import { compactionDebtOf } from './compaction-debt.js';
import { lowerCompactionPriority } from './compaction-priority.js';
import { type DeletionSample, DeletionSampler } from './deletion-sampler.js';
import type {
  CompactionDebt,
  Engine,
  EngineBatch,
  EngineCallback,
  EngineIterator,
  EngineMemory,
  EngineMemoryUse,
  EnginePair,
  EngineRange,
  EngineTable,
} from './engine.js';
import { openError } from './engine-errors.js';
import { loadRocksdb } from './rocks-binding.js';
import {
  drainReadAhead,
  hasReadToEnd,
  type NativeIterator,
  type ReusableBatch,
  RocksInternals,
} from './rocks-internals.js';
import { TableSyncer } from './table-syncer.js';

const defaultMemory: EngineMemory = { blockCacheBytes: 8 * 1024 * 1024, writeBufferBytes: 16 * 1024 * 1024 };

/** A larger batch is not reused, so that garbage collection frees its memory. */
const maxPooledBatchBytes = 2 * 1024 * 1024;
const maxPooledBatches = 2;

const recoveryPauseMs = 100;
const maxRecoveryMs = 20_000;
/** A key that is never stored. */
const unusedKey = Buffer.of(0);

/**
 * A pool of native write batches. The binding frees a batch only when V8 collects it, and V8 does not know its size, so
 * hundreds of megabytes would pile up. Batches are therefore reused, together with their memory.
 */
class BatchPool {
  private readonly freeBatches: ReusableBatch[] = [];
  /** Whether a write has failed. */
  hasWriteFailed = false;
  /** The binding checks nothing: a write or a seek after the database was closed is a segmentation fault. */
  isDatabaseClosed = false;

  constructor(private readonly internals: RocksInternals) {}

  acquire(): ReusableBatch {
    return this.freeBatches.pop() ?? this.internals.batch();
  }

  release(batch: ReusableBatch, bytes: number): void {
    if (bytes > maxPooledBatchBytes || this.freeBatches.length === maxPooledBatches) return;
    batch.clear();
    this.freeBatches.push(batch);
  }
}

class RocksBatch implements EngineBatch {
  size = 0;
  private bytes = 0;
  private batch: ReusableBatch | undefined;
  private readonly deletionSamples: DeletionSample[] = [];

  constructor(
    private readonly pool: BatchPool,
    private readonly deletionSampler: DeletionSampler,
  ) {
    this.batch = pool.acquire();
  }

  /** The native batch. After the write it returns to the pool, and another `RocksBatch` may own it. */
  private get nativeBatch(): ReusableBatch {
    assert(this.batch !== undefined, 'a batch must not be used after it was written');
    return this.batch;
  }

  put(key: Buffer, value: Buffer): void {
    assert(key.length > 0, 'a key must not be empty');
    this.nativeBatch.put(key, value);
    this.size++;
    this.bytes += key.length + value.length;
  }

  delete(key: Buffer): void {
    assert(key.length > 0, 'a key must not be empty');
    this.nativeBatch.delete(key);
    this.size++;
    this.bytes += key.length;
    const sample = this.deletionSampler.sample(key);
    if (sample !== undefined) this.deletionSamples.push(sample);
  }

  /**
   * Always syncs. A sync covers all of RocksDB's logs, but after a crash the unsynced tail of an older log can be
   * missing while a newer log exists, and recovery continues past the gap. The reason is that the binding turns
   * `paranoid_checks` off, so `RecoverLogFiles` (db_impl_open.cc) never sees the damage at which `kPointInTimeRecovery`
   * would stop. That would break rule 3 of the engine contract.
   */
  write(_sync: boolean, callback: (error: Error | undefined) => void): void {
    const batch = this.nativeBatch;
    this.batch = undefined;
    if (this.pool.isDatabaseClosed) {
      setImmediate(callback, notOpenError());
      return;
    }
    batch.writeAndSync((error) => {
      this.pool.release(batch, this.bytes);
      this.deletionSampler.add(this.deletionSamples);
      if (error) this.pool.hasWriteFailed = true;
      callback(error ?? undefined);
    });
  }
}

const asciiBytes = Array.from({ length: 0x80 }, (_, byte) => Buffer.of(byte));
const nonAsciiByte = Buffer.of(0xff);

/** The binding decodes a string as UTF-8, which preserves only ASCII. */
const firstByteOf = (text: string): Buffer =>
  text === '' ? emptyBytes : (asciiBytes[text.charCodeAt(0)] ?? nonAsciiByte);

const toPair = (key: Buffer, value: Buffer | string | undefined): EnginePair => [
  key,
  typeof value === 'string' ? firstByteOf(value) : (value ?? emptyBytes),
];

class RocksRangeIterator implements EngineIterator {
  constructor(
    private readonly iterator: NativeIterator,
    private readonly database: { readonly isDatabaseClosed: boolean },
  ) {}

  next(count: number, callback: EngineCallback<readonly EnginePair[]>): void {
    if (this.database.isDatabaseClosed) {
      setImmediate(callback, notOpenError(), []);
      return;
    }
    const pairs: EnginePair[] = [];
    const readNext = (): void => {
      this.iterator.next((error, key, value) => {
        if (error) return callback(error, pairs);
        if (key === undefined) return callback(undefined, pairs);
        pairs.push(toPair(key, value));
        drainReadAhead(this.iterator, pairs, count, toPair);
        // The binding's first read returns a single pair, without read-ahead.
        if (pairs.length > 1 || count === 1 || hasReadToEnd(this.iterator)) callback(undefined, pairs);
        else readNext();
      });
    };
    readNext();
  }

  seek(key: Buffer): void {
    if (!this.database.isDatabaseClosed) this.iterator.seek(key);
  }

  close(callback: () => void = () => {}): void {
    // Closing the database has ended the iterator, and the binding would never call back.
    if (this.database.isDatabaseClosed) setImmediate(callback);
    else this.iterator.end(() => callback());
  }
}

type OpenDatabase = { readonly level: RocksLevel; readonly internals: RocksInternals; readonly batchPool: BatchPool };

class RocksEngine implements Engine {
  readonly name = 'rocksdb';
  readonly deletionSampler = new DeletionSampler();
  private database: OpenDatabase | undefined;
  private readonly tableSyncer: TableSyncer;
  private readonly cacheAdmission: BlockCacheAdmission;

  constructor(
    private readonly path: string,
    private readonly memory: EngineMemory,
  ) {
    this.tableSyncer = new TableSyncer(path);
    this.cacheAdmission = new BlockCacheAdmission(memory.blockCacheBytes, () => this.numberOf('live-sst-files-size'));
  }

  private get db(): OpenDatabase {
    if (this.database === undefined) throw notOpenError();
    return this.database;
  }

  async open(): Promise<void> {
    // Loaded lazily, because not every machine has a build of RocksDB.
    const { default: levelRocksdb } = await loadRocksdb();
    await mkdir(this.path, { recursive: true });
    const level = await new Promise<RocksLevel>((resolve, reject) => {
      levelRocksdb(
        this.path,
        {
          keyEncoding: 'binary',
          valueEncoding: 'binary',
          cacheSize: this.memory.blockCacheBytes,
          writeBufferSize: this.memory.writeBufferBytes,
          compression: true,
        },
        (error, db) => {
          if (error || db === undefined) reject(openError(this.path, error?.cause ?? error));
          else resolve(db);
        },
      );
    });
    const internals = new RocksInternals(level);
    this.database = { level, internals, batchPool: new BatchPool(internals) };
    this.tableSyncer.start();
    await lowerCompactionPriority();
  }

  async close(): Promise<void> {
    if (this.database?.batchPool.hasWriteFailed === true) await this.waitForRecovery();
    if (this.database === undefined) return;
    const { level, batchPool } = this.database;
    this.database = undefined;
    batchPool.isDatabaseClosed = true;
    await this.tableSyncer.stop();
    await new Promise<void>((resolve, reject) => level.close((error) => (error ? reject(error) : resolve())));
  }

  /**
   * Waits for RocksDB's background recovery, unless the disk has no space for a table file, in which case it cannot
   * succeed.
   */
  private async waitForRecovery(): Promise<void> {
    const { bavail, bsize } = await statfs(this.path);
    if (bavail * bsize >= this.memory.writeBufferBytes) await this.recover(maxRecoveryMs);
  }

  /**
   * After it found no space for a table, RocksDB retries every second and refuses writes meanwhile (`RecoverFromRetryableBGIOError` in
   * error_handler.cc). Closing it between two tries never returns: that thread ends without clearing `recovery_in_prog_`.
   */
  readonly recover = async (maxMs: number): Promise<boolean> => {
    for (let waitedMs = 0; this.database !== undefined; waitedMs += recoveryPauseMs) {
      if (await this.acceptsWrites()) return true;
      if (waitedMs >= maxMs) break;
      await setTimeout(recoveryPauseMs);
    }
    return false;
  };

  private acceptsWrites(): Promise<boolean> {
    const batch = this.batch();
    batch.delete(unusedKey);
    return new Promise((resolve) => batch.write(false, (error) => resolve(error === undefined)));
  }

  getMany(keys: readonly Buffer[], callback: EngineCallback<readonly (Buffer | undefined)[]>): void {
    // A scan can outlive the engine. It continues in a callback, where an exception would end the process.
    if (this.database === undefined) setImmediate(callback, notOpenError(), []);
    else this.database.internals.getMany(keys, this.cacheAdmission.admits(keys), callback);
  }

  batch(): EngineBatch {
    return new RocksBatch(this.db.batchPool, this.deletionSampler);
  }

  iterate({
    gte,
    lt,
    reverse = false,
    keysOnly = false,
    firstBytesOnly = false,
    readAheadBytes,
  }: EngineRange): EngineIterator {
    const options = {
      gte,
      lt,
      reverse,
      values: !keysOnly,
      // Each Buffer from the binding has memory of its own, which costs more than reading the pair. A string is cheap.
      valueAsBuffer: !keysOnly && !firstBytesOnly,
      ...(readAheadBytes === undefined ? {} : { highWaterMark: readAheadBytes }),
    };
    return new RocksRangeIterator(this.db.internals.iterator(options), this.db.batchPool);
  }

  private numberOf(property: string): number {
    return Number(this.db.internals.property(property));
  }

  readonly memoryUse = (): EngineMemoryUse | undefined => {
    if (this.database === undefined) return undefined;
    // RocksDB reports the indexes of the current files only, but the file sizes of all versions that are in use.
    const tableIndexBytes = this.numberOf('estimate-table-readers-mem');
    const liveBytes = this.numberOf('live-sst-files-size');
    const retainedBytes = Math.max(0, this.numberOf('total-sst-files-size') - liveBytes);
    return {
      writeBufferBytes: this.numberOf('size-all-mem-tables'),
      blockCacheBytes: this.numberOf('block-cache-usage'),
      tableIndexBytes,
      retainedIndexBytes: liveBytes === 0 ? 0 : Math.round((tableIndexBytes * retainedBytes) / liveBytes),
    };
  };

  readonly compactionDebt = (): CompactionDebt | undefined =>
    this.database &&
    compactionDebtOf({
      pendingBytes: this.numberOf('estimate-pending-compaction-bytes'),
      treeBytes: this.numberOf('live-sst-files-size'),
      levelZeroFiles: this.numberOf('num-files-at-level0'),
    });

  tables(): readonly EngineTable[] {
    const listing = this.db.internals.property('sstables');
    const levelOneOffset = listing.indexOf('\n--- level 1 ');
    return [...listing.matchAll(tableLinePattern)].map(
      ({ 1: fileNumber, 2: bytes, 3: firstKeyText, 4: firstKeyHex, 5: lastKeyHex, index }) => ({
        path: join(this.path, `${(fileNumber as string).padStart(6, '0')}.sst`),
        bytes: Number(bytes),
        isCompacted: index > levelOneOffset,
        beginsWith: ({ userKey, sequence, type }) =>
          firstKeyText === `'${userKey.toString('hex').toUpperCase()}' seq:${sequence}, type:${type}`,
        keys: { gte: Buffer.from(firstKeyHex as string, 'hex'), lte: Buffer.from(lastKeyHex as string, 'hex') },
      }),
    );
  }

  /**
   * RocksDB moves a file that overlaps nothing below it down a level unchanged, tombstones included. It compacts that
   * file only after a later write and the release of a snapshot, as when an iterator is closed
   * (`ComputeBottommostFilesMarkedForCompaction` in version_set.cc).
   */
  compactRange(gte: Buffer, lt: Buffer): Promise<void> {
    return new Promise((resolve, reject) => {
      this.db.level.compactRange(gte, lt, (error) => (error ? reject(error) : resolve()));
    });
  }

  approximateBytes(gte: Buffer, lt: Buffer): Promise<number | undefined> {
    return new Promise((resolve, reject) => {
      this.db.level.approximateSize(gte, lt, (error, bytes) => (error ? reject(error) : resolve(bytes)));
    });
  }
}

/**
 * Matches the number, size, sequence numbers, first key and last key of a table file:
 *   8:8914[1 .. 500]['6B30' seq:1, type:1 .. '6B39' seq:100, type:1](0)
 */
const tableLinePattern =
  /^ (\d+):(\d+)\[\d+ \.\. \d+\]\[('([0-9A-F]*)' seq:\d+, type:\d+) \.\. '([0-9A-F]*)' seq:\d+, type:\d+\]/gm;

const notOpenError = (): RingraftError => new RingraftError('CLOSED', 'the engine is not open');

/** One RocksDB database in this directory. `open` rejects with LOCKED when another process has it. */
export const rocksEngine = (path: string, memory = defaultMemory): Engine => new RocksEngine(path, memory);
