/**
 * The LevelDB adapter of the engine port, for machines without a RocksDB binding.
 */
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import { asBuffer, RingraftError } from '../../base/index.js';
import { loadClassicLevel } from './classic-binding.js';
import { type DeletionSample, DeletionSampler } from './deletion-sampler.js';
import type {
  Engine,
  EngineBatch,
  EngineCallback,
  EngineIterator,
  EngineMemory,
  EnginePair,
  EngineRange,
  EngineTable,
} from './engine.js';
import { openError } from './engine-errors.js';

type LevelDb = ClassicLevel<Buffer, Buffer>;
type ChainedBatch = ReturnType<LevelDb['batch']>;
type LevelIterator = ReturnType<LevelDb['iterator']>;

const defaultMemory: EngineMemory = { blockCacheBytes: 32 * 1024 * 1024, writeBufferBytes: 16 * 1024 * 1024 };

/** A suffix that makes any key longer than the maximum key length, so that no stored key equals the result. */
const oversizeSuffix = Buffer.alloc(66_000);

class ClassicBatch implements EngineBatch {
  size = 0;
  private readonly deletionSamples: DeletionSample[] = [];

  constructor(
    private readonly batch: ChainedBatch,
    private readonly deletionSampler: DeletionSampler,
  ) {}

  put(key: Buffer, value: Buffer): void {
    this.batch.put(key, value);
    this.size++;
  }

  delete(key: Buffer): void {
    this.batch.del(key);
    this.size++;
    const sample = this.deletionSampler.sample(key);
    if (sample !== undefined) this.deletionSamples.push(sample);
  }

  /**
   * Always syncs. When its memtable is full, LevelDB starts a new log and closes the old one without syncing it
   * (`MakeRoomForWrite` in db_impl.cc). A sync covers only the new log, and recovery reads the intact part of each log
   * and then continues with the next. An unsynced batch could therefore be lost while a later one survives, which would
   * break rule 3 of the engine contract.
   */
  write(_sync: boolean, callback: (error: Error | undefined) => void): void {
    this.batch.write({ sync: true }).then(
      () => {
        this.deletionSampler.add(this.deletionSamples);
        callback(undefined);
      },
      (error: Error) => callback(error),
    );
  }
}

class ClassicIterator implements EngineIterator {
  constructor(
    private readonly iterator: LevelIterator,
    private readonly keysOnly: boolean,
  ) {}

  next(count: number, callback: EngineCallback<readonly EnginePair[]>): void {
    this.iterator.nextv(count).then(
      (pairs) =>
        callback(
          undefined,
          (pairs as [Buffer, Buffer][]).map(
            ([key, value]) => [asBuffer(key), this.keysOnly ? Buffer.alloc(0) : asBuffer(value)] as const,
          ),
        ),
      (error: Error) => callback(error, []),
    );
  }

  seek(key: Buffer): void {
    this.iterator.seek(key);
  }

  close(callback: () => void = () => {}): void {
    this.iterator.close().then(callback, callback);
  }
}

class ClassicEngine implements Engine {
  readonly name = 'classic-level';
  readonly deletionSampler = new DeletionSampler();
  private openedDb: LevelDb | undefined;

  constructor(
    private readonly path: string,
    private readonly memory: EngineMemory,
  ) {}

  private get db(): LevelDb {
    if (this.openedDb === undefined) throw new RingraftError('CLOSED', 'the engine is not open');
    return this.openedDb;
  }

  async open(): Promise<void> {
    // Imported lazily, because most nodes use RocksDB.
    const { ClassicLevel } = await loadClassicLevel();
    const db: LevelDb = new ClassicLevel(this.path, {
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
      cacheSize: this.memory.blockCacheBytes,
      writeBufferSize: this.memory.writeBufferBytes,
    });
    // The database also opens itself on the next turn of the event loop, and would emit a failure as an `error` event.
    db.on('error', () => {});
    try {
      await db.open();
    } catch (error) {
      throw openError(this.path, (error as { cause?: unknown }).cause ?? error);
    }
    this.openedDb = db;
  }

  async close(): Promise<void> {
    await this.openedDb?.close();
  }

  getMany(keys: readonly Buffer[], callback: EngineCallback<readonly (Buffer | undefined)[]>): void {
    this.db.getMany([...keys]).then(
      (values) =>
        callback(
          undefined,
          values.map((value) => (value === undefined ? undefined : asBuffer(value))),
        ),
      (error: Error) => callback(error, []),
    );
  }

  batch(): EngineBatch {
    return new ClassicBatch(this.db.batch(), this.deletionSampler);
  }

  iterate({ gte, lt, reverse = false, keysOnly = false }: EngineRange): EngineIterator {
    const iterator = this.db.iterator({ gte, lt, reverse, keys: true, values: true });
    return new ClassicIterator(iterator, keysOnly);
  }

  tables(): readonly EngineTable[] {
    const listing = this.db.getProperty('leveldb.sstables');
    const levelOneOffset = listing.indexOf('\n--- level 1 ');
    return [...listing.matchAll(tableLinePattern)].map(({ 1: fileNumber, 2: bytes, 3: keyRangeText, index }) => ({
      path: join(this.path, `${(fileNumber as string).padStart(6, '0')}.ldb`),
      bytes: Number(bytes),
      isCompacted: index > levelOneOffset,
      beginsWith: ({ userKey, sequence, type }) =>
        (keyRangeText as string).startsWith(`'${escapeKey(userKey)}' @ ${sequence} : ${type} .. '`),
      // The key range is not reported: in LevelDB's list of table files, an escaped byte is indistinguishable from
      // literal text that looks like an escape.
      keys: undefined,
    }));
  }

  /**
   * LevelDB flushes the memtable, tombstones included, to the lowest level above which nothing overlaps its range
   * (`PickLevelForMemTableOutput` in version_set.cc), and does not compact that level. So this method then deletes two
   * unused keys at the ends of the range, whose tombstones land above that level, and compacts again.
   */
  async compactRange(gte: Buffer, lt: Buffer): Promise<void> {
    const compact = (): Promise<void> => this.db.compactRange(gte, lt, { keyEncoding: 'buffer' });
    await compact();
    await this.db.batch(
      [gte, lt].map((key) => ({ type: 'del', key: Buffer.concat([key, oversizeSuffix]) })),
      { sync: true },
    );
    await compact();
  }

  approximateBytes(gte: Buffer, lt: Buffer): Promise<number | undefined> {
    return this.db.approximateSize(gte, lt, { keyEncoding: 'buffer' });
  }
}

/** Matches the number, size, first key and last key of a table file: ` 5:8123['k0' @ 1 : 1 .. 'k99' @ 100 : 1]`. */
const tableLinePattern = /^ (\d+):(\d+)\[('.*)\]$/gm;

/** Escapes a key the way LevelDB prints it. */
const escapeKey = (key: Buffer): string =>
  key.toString('latin1').replace(/[^ -~]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`);

/** One LevelDB database in this directory. `open` rejects with LOCKED when another process has it. */
export const classicEngine = (path: string, memory = defaultMemory): Engine => new ClassicEngine(path, memory);
