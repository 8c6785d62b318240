/**
 * The ordered key-value port under the state machine: what Ringraft needs of an LSM tree and no more.
 *
 * Contract (tests/conformance/engine.test.ts runs it against every adapter):
 * 1. Keys order as unsigned bytes. `put` and `delete` copy what they are given: it may be changed as soon as they return.
 *    Empty values are allowed; empty keys are not, nor such of 66,000 bytes or more.
 * 2. A batch is atomic: after a crash all of it is there or none.
 * 3. With `sync` the batch and every batch before it are durable when the callback runs. Without, they survive the
 *    death of the process; the death of the machine may take them, the last ones first. What is there after any crash is a prefix
 *    of the batches: a shard's position would else tell of changes that are missing, and nobody would apply them again.
 * 4. Batches written one after another become visible in that order.
 * 5. An iterator sees the state at its creation (creation is synchronous), whatever is written later.
 * 6. Callbacks run on a later turn, never before the call returns.
 * 7. An engine on disk fails a batch or an iterator that outlives `close`: the callback gets an error, and nothing is written.
 */
import type { Deletions } from './deletions.js';
import type { StoredKey } from './table-file.js';

export type EngineCallback<T> = (error: Error | undefined, result: T) => void;

export type EngineBatch = {
  put(key: Buffer, value: Buffer): void;
  delete(key: Buffer): void;
  /** How many puts and deletes it holds. */
  readonly size: number;
  /** Writes it; the batch must not be used afterwards. */
  write(sync: boolean, callback: (error: Error | undefined) => void): void;
};

export type EngineRange = {
  readonly gte: Buffer;
  /** Exclusive end. */
  readonly lt: Buffer;
  readonly reverse?: boolean;
  /** Only keys: values come back empty. */
  readonly keysOnly?: boolean;
  /** About how many bytes are worth reading ahead; a hint. */
  readonly readAheadBytes?: number;
};

export type EnginePair = readonly [key: Buffer, value: Buffer];

export type EngineIterator = {
  /** The next pairs, at most `count`, at least one unless the range is exhausted (then an empty array). */
  next(count: number, callback: EngineCallback<readonly EnginePair[]>): void;
  /** Goes on at this key of the range, forwards, in the state that the iterator sees. Nothing is under way; the disk may be read meanwhile. */
  seek(key: Buffer): void;
  close(callback?: () => void): void;
};

/** A file the engine keeps data in, as its own notes have it. It never changes, until the engine removes it. */
export type EngineTable = {
  readonly path: string;
  readonly bytes: number;
  /** Whether the file begins with this key. */
  readonly beginsWith: (key: StoredKey) => boolean;
  /** Its first and its last key; undefined where the engine does not tell them for certain. */
  readonly keys: KeyRange | undefined;
};

/** Both ends belong to it. */
export type KeyRange = { readonly gte: Buffer; readonly lte: Buffer };

export type ValueFileFigures = {
  readonly files: number;
  readonly bytes: number;
  /** An estimate. */
  readonly liveBytes: number;
  /** Since the start, with those that were moved. */
  readonly writtenBytes: number;
  /** Out of files whose space was taken back. */
  readonly movedBytes: number;
};

/** Values that an engine keeps in files beside its tree (`src/storage/value-files`). */
export type ValuesApart = {
  /** For people: which files are missing or cut short. To be asked before anything is written. */
  check(): Promise<readonly string[]>;
  /** Fails where `getMany` would for the tree's sake, and reads no file. What it gives are no values. */
  probe(keys: readonly Buffer[], callback: EngineCallback<readonly (Buffer | undefined)[]>): void;
  /**
   * From now on the space of replaced and deleted values is taken back. Until then the engine writes only what it is given. To be
   * called again when the disk has become short of room.
   */
  startReclaiming(): void;
  /** Rough bytes of the values of a range. */
  liveBytesIn(gte: Buffer, lt: Buffer): number;
  hasFiles(): boolean;
  largestFileBytes(): number;
  /** Whether a write, also one of the reclaimer, found the disk full: the engine takes no more until it is reopened. */
  hasRunOutOfSpace(): boolean;
  figures(): ValueFileFigures;
};

/** Lets a look-up leave out a value that is larger than `maxBytes`. It gives undefined for it, after calling `onSkipped` with about its size. */
export type Skipping = { readonly maxBytes: number; readonly onSkipped: (at: number, bytes: number) => void };

export type Engine = {
  readonly name: string;
  open(): Promise<void>;
  /** Lets everything in flight finish, then closes. */
  close(): Promise<void>;
  /**
   * After a write found the disk full: waits up to `maxMs` for the engine to finish what it retries in the background. False: it has not,
   * and `close` might never return. Absent: the engine retries nothing.
   */
  readonly recover?: (maxMs: number) => Promise<boolean>;
  /** Values in the keys' order, undefined where there is none. Only values in value files are skipped: the tree tells no sizes. */
  getMany(
    keys: readonly Buffer[],
    callback: EngineCallback<readonly (Buffer | undefined)[]>,
    skipping?: Skipping,
  ): void;
  batch(): EngineBatch;
  iterate(range: EngineRange): EngineIterator;
  /** Of now; what is listed may be gone a moment later. */
  tables(): readonly EngineTable[];
  /** Where keys were deleted; absent: that costs nobody anything. */
  readonly deletions?: Deletions;
  /** Absent: all values are in the tree. */
  readonly apart?: ValuesApart;
  /**
   * Gives back the space of a range, and takes away what deleted keys have left there. RocksDB may do the latter a moment after the next
   * batch and the end of an iterator that follows it.
   */
  compactRange(gte: Buffer, lt: Buffer): Promise<void>;
  /** Rough bytes on disk of a range of the tree; undefined where the engine cannot tell. */
  approximateBytes(gte: Buffer, lt: Buffer): Promise<number | undefined>;
};

/** What an engine keeps in memory. It has two write buffers while one of them becomes a file. */
export type EngineMemory = { readonly blockCacheBytes: number; readonly writeBufferBytes: number };
