/**
 * The storage engine port: the ordered key-value interface under the state machine. It is the part of an LSM tree that
 * Ringraft needs.
 *
 * Contract (tests/conformance/engine.test.ts runs it against every adapter):
 * 1. Keys are ordered as unsigned bytes. `put` and `delete` copy their arguments, so the caller may change them
 *    afterwards. Values may be empty. Keys must not be empty, and must be shorter than 66,000 bytes.
 * 2. A batch is atomic: after a crash it is present completely or not at all.
 * 3. With `sync`, the batch and every earlier batch are durable when the callback runs. Without it, they survive a
 *    process crash, but a machine crash may lose the latest ones. What survives any crash is a prefix of the batches.
 *    Otherwise a shard's applied position would cover missing changes, and they would never be applied again.
 *    RocksDB and LevelDB keep that prefix only if every batch is synced, so their adapters ignore `sync`.
 * 4. Batches that are written one after another become visible in that order.
 * 5. An iterator sees a snapshot of the state at its creation, which is synchronous.
 * 6. Callbacks run on a later turn of the event loop, never before the call returns.
 * 7. An on-disk engine fails a batch or an iterator that outlives `close`: the callback gets an error, and nothing is
 *    written.
 */
import type { DeletionSampler } from './deletion-sampler.js';
import type { StoredKey } from './table-file.js';

export type EngineCallback<T> = (error: Error | undefined, result: T) => void;

export type EngineBatch = {
  put(key: Buffer, value: Buffer): void;
  delete(key: Buffer): void;
  /** The number of puts and deletes in the batch. */
  readonly size: number;
  /** Writes the batch, which must not be used afterwards. */
  write(sync: boolean, callback: (error: Error | undefined) => void): void;
};

export type EngineRange = {
  readonly gte: Buffer;
  /** Exclusive end. */
  readonly lt: Buffer;
  readonly reverse?: boolean;
  /** If set, values are returned empty. */
  readonly keysOnly?: boolean;
  /**
   * A hint that only the first byte of each value is needed. The engine may then return just that byte, or 0xff in place of one
   * above 0x7f. The range must have no values in value files.
   */
  readonly firstBytesOnly?: boolean;
  /** A hint of how many bytes are worth reading ahead. */
  readonly readAheadBytes?: number;
  /** If set, a pair whose value comes from a value file has `bytesInTree`. */
  readonly withBytesInTree?: boolean;
};

/** `bytesInTree` is the size of the pointer that the tree holds in place of the value. */
export type EnginePair = readonly [key: Buffer, value: Buffer, bytesInTree?: number];

export type EngineIterator = {
  /** Returns up to `count` further pairs. The result is empty only when the range is exhausted. */
  next(count: number, callback: EngineCallback<readonly EnginePair[]>): void;
  /**
   * Moves to this key of the range or, if it is missing, to the next one in the iterator's direction, within the
   * iterator's snapshot. No `next` may be in flight. The call may read from disk.
   */
  seek(key: Buffer): void;
  close(callback?: () => void): void;
};

/** A table file (SSTable) as the engine's manifest describes it. The file is immutable until the engine removes it. */
export type EngineTable = {
  readonly path: string;
  readonly bytes: number;
  /** False for a file of level 0. That is a flushed write buffer, whose keys may repeat in the other files of its level. */
  readonly isCompacted: boolean;
  /** Whether the file begins with this key. */
  readonly beginsWith: (key: StoredKey) => boolean;
  /** The first and last key of the file. Undefined if the engine does not report them unambiguously. */
  readonly keys: KeyRange | undefined;
};

/** Both ends are inclusive. */
export type KeyRange = { readonly gte: Buffer; readonly lte: Buffer };

export type ValueFileMetrics = {
  readonly files: number;
  readonly bytes: number;
  /** An estimate. */
  readonly liveBytes: number;
  /** Bytes written since the engine was opened, including moved values. */
  readonly writtenBytes: number;
  /** Bytes moved out of files that were garbage collected. */
  readonly movedBytes: number;
};

/** Access to the value files in which an engine keeps large values outside its LSM tree (`src/storage/value-files`). */
export type SeparatedValues = {
  /** Describes, for the operator, the files that are missing or truncated. Must be called before any write. */
  findDamagedFiles(): Promise<readonly string[]>;
  /**
   * Like `getMany`, but reads only the tree and no value file, to find out whether the tree is readable. The results
   * may be pointers.
   */
  getManyFromTreeOnly(keys: readonly Buffer[], callback: EngineCallback<readonly (Buffer | undefined)[]>): void;
  /**
   * Starts garbage collection of replaced and deleted values. Until then the engine makes no writes of its own. Call it
   * again when free space becomes low.
   */
  startReclaiming(): void;
  /** The approximate size of the live values of a key range. */
  liveBytesIn(gte: Buffer, lt: Buffer): number;
  hasFiles(): boolean;
  largestFileBytes(): number;
  /**
   * Whether a write, including one by the reclaimer, found the disk full. The engine then accepts no writes until it is
   * reopened.
   */
  hasRunOutOfSpace(): boolean;
  metrics(): ValueFileMetrics;
};

/**
 * Lets a lookup skip values larger than `maxBytes`. For such a value it calls `onSkipped` with the approximate size,
 * and returns undefined.
 */
export type SkipLargeValues = {
  readonly maxBytes: number;
  readonly onSkipped: (keyIndex: number, bytes: number) => void;
};

export type EngineMemoryUse = {
  /** All memtables, including those that are being flushed or that an iterator still reads. */
  readonly writeBufferBytes: number;
  readonly blockCacheBytes: number;
  /** The indexes and filters of the current table files. They grow with the data, outside the block cache. */
  readonly tableIndexBytes: number;
  /** An estimate of the same for the files that a compaction has replaced, and that an iterator still reads. */
  readonly retainedIndexBytes: number;
};

export type CompactionDebt = {
  /** An estimate of the bytes that compactions have yet to rewrite. */
  readonly bytes: number;
  /** Whether the debt is above its limit, so that bulk writers must slow down. */
  readonly isBehind: boolean;
};

export type Engine = {
  readonly name: string;
  open(): Promise<void>;
  /** Lets everything in flight finish, then closes. */
  close(): Promise<void>;
  /**
   * After a write found the disk full, waits up to `maxMs` for the engine's background retries to succeed. Resolves to
   * false if they have not, in which case `close` might never return. Absent if the engine does not retry.
   */
  readonly recover?: (maxMs: number) => Promise<boolean>;
  /**
   * Returns the values in the order of `keys`, with undefined for a missing key. `skipLarge` applies only to values in
   * value files, because the tree does not report sizes.
   */
  getMany(
    keys: readonly Buffer[],
    callback: EngineCallback<readonly (Buffer | undefined)[]>,
    skipLarge?: SkipLargeValues,
  ): void;
  batch(): EngineBatch;
  iterate(range: EngineRange): EngineIterator;
  /** The current table files. A compaction may remove a listed file at any moment. */
  tables(): readonly EngineTable[];
  /** The memory that the engine holds now. Absent, or undefined, if it cannot tell or is not open. */
  readonly memoryUse?: () => EngineMemoryUse | undefined;
  /** Absent, or undefined, if the engine cannot tell or is not open. */
  readonly compactionDebt?: () => CompactionDebt | undefined;
  /** Samples of deleted keys. Absent if deletions leave no tombstones in this engine. */
  readonly deletionSampler?: DeletionSampler;
  /** The value files. Absent if all values are in the tree. */
  readonly separatedValues?: SeparatedValues;
  /**
   * Compacts a range, which frees its space and drops its tombstones. RocksDB may drop the tombstones only shortly
   * after another batch was written and an iterator was closed after that.
   */
  compactRange(gte: Buffer, lt: Buffer): Promise<void>;
  /** The approximate size on disk of a range of the tree. Undefined if the engine cannot estimate it. */
  approximateBytes(gte: Buffer, lt: Buffer): Promise<number | undefined>;
};

/** The memory budget of an engine. It holds two write buffers (memtables) while one is being flushed. */
export type EngineMemory = { readonly blockCacheBytes: number; readonly writeBufferBytes: number };
