/**
 * Everything that goes below the public API of `level-rocksdb`. Any release of that package may change it, and then
 * rocks-internals.test.ts names the member. The measurements are in docs/internals/benchmarks.md.
 *
 * The package's native code is loaded from another directory than its own: rocks-binding.ts explains why.
 */
import type { RocksIterator, RocksLevel } from 'level-rocksdb';
import type { EngineCallback, EnginePair } from './engine.js';

type IteratorOptions = {
  readonly gte: Buffer;
  readonly lt: Buffer;
  readonly reverse: boolean;
  readonly values: boolean;
  readonly valueAsBuffer: boolean;
  readonly highWaterMark?: number;
};

export type NativeIterator = RocksIterator & {
  /** The read-ahead buffer, consumed from the end: key, value, key, value... */
  readonly cache: (Buffer | string)[] | null;
  /** Whether the read-ahead buffer holds the last pairs of the range. */
  readonly finished: boolean;
};

type NativeBatch = {
  _put(key: Buffer, value: Buffer): void;
  _del(key: Buffer): void;
  _clear(): void;
  _write(options: { sync: boolean }, callback: (error?: Error | null) => void): void;
};

/** The `rocksdb` package, which lies below the layers `levelup` and `encoding-down`. */
type Binding = {
  getMany(
    keys: readonly Buffer[],
    options: { asBuffer: true; fillCache: boolean },
    callback: (error: Error | null | undefined, values?: (Buffer | undefined)[]) => void,
  ): void;
  batch(): NativeBatch;
  iterator(options: IteratorOptions): NativeIterator;
  getProperty(name: string): string;
};

export class RocksInternals {
  private readonly binding: Binding;

  constructor(level: RocksLevel) {
    this.binding = (level as unknown as { db: { db: Binding } }).db.db;
  }

  /** The public `getMany` checks and copies the list of keys twice more, which slows short lookups. */
  getMany(
    keys: readonly Buffer[],
    fillCache: boolean,
    callback: EngineCallback<readonly (Buffer | undefined)[]>,
  ): void {
    this.binding.getMany(keys, { asBuffer: true, fillCache }, (error, values) =>
      callback(error ?? undefined, values ?? []),
    );
  }

  batch(): ReusableBatch {
    return new ReusableBatch(this.binding.batch());
  }

  /** The public iterator hides the read-ahead buffer, which `drainReadAhead` needs. */
  iterator(options: IteratorOptions): NativeIterator {
    return this.binding.iterator(options);
  }

  /** The public API does not offer RocksDB's properties. */
  property(name: string): string {
    return this.binding.getProperty(`rocksdb.${name}`);
  }
}

/** A public batch can be written only once, so it cannot be pooled. It also keeps an object for each operation. */
export class ReusableBatch {
  constructor(private readonly batch: NativeBatch) {}

  put(key: Buffer, value: Buffer): void {
    this.batch._put(key, value);
  }

  delete(key: Buffer): void {
    this.batch._del(key);
  }

  clear(): void {
    this.batch._clear();
  }

  writeAndSync(callback: (error?: Error | null) => void): void {
    this.batch._write({ sync: true }, callback);
  }
}

/**
 * Moves pairs from the read-ahead buffer to `pairs`, until that has `count`. Through the public `next`, each pair would
 * cost a tick and several callbacks, which slows scans of keys.
 */
export function drainReadAhead(
  { cache }: NativeIterator,
  pairs: EnginePair[],
  count: number,
  toPair: (key: Buffer, value: Buffer | string | undefined) => EnginePair,
): void {
  while (cache !== null && cache.length > 0 && pairs.length < count) {
    pairs.push(toPair(cache.pop() as Buffer, cache.pop()));
  }
}

/** The public API reports the end of a range only to a further `next`. */
export const hasReadToEnd = (iterator: NativeIterator): boolean => iterator.finished;
