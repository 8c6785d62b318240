/** The part of `level-rocksdb` we use; it ships no types. */
declare module 'level-rocksdb' {
  type Callback<T> = (error: (Error & { code?: string; cause?: Error }) | null | undefined, result: T) => void;

  /**
   * The binding's own methods. The public wrapper allows only one write per batch, whereas the binding lets a batch be
   * reused.
   */
  export type RocksChainedBatch = {
    _put(key: Buffer, value: Buffer): void;
    _del(key: Buffer): void;
    _clear(): void;
    _write(options: { sync: boolean }, callback: (error?: Error | null) => void): void;
  };

  export type RocksIterator = {
    /**
     * The read-ahead buffer, consumed from the end: key, value, key, value... A conformance test checks that this field
     * exists.
     */
    readonly cache: (Buffer | string)[] | null;
    /** Whether the read-ahead buffer holds the last pairs of the range. */
    readonly finished: boolean;
    next(callback: (error: Error | null | undefined, key?: Buffer, value?: Buffer | string) => void): void;
    seek(target: Buffer): void;
    end(callback: (error?: Error | null) => void): void;
  };

  export type RocksLevel = {
    open(callback: (error?: (Error & { cause?: Error }) | null) => void): void;
    close(callback: (error?: Error | null) => void): void;
    /** The `encoding-down` layer, which wraps the native binding. */
    readonly db: { readonly db: RocksBinding };
  };

  /** The native binding. It does no encoding: keys and values are Buffers. */
  export type RocksBinding = {
    getMany(
      keys: Buffer[],
      options: { asBuffer: boolean; fillCache: boolean },
      callback: Callback<(Buffer | undefined)[]>,
    ): void;
    batch(): RocksChainedBatch;
    getProperty(name: string): string;
    iterator(options: {
      gte: Buffer;
      lt: Buffer;
      reverse?: boolean;
      keys?: boolean;
      values?: boolean;
      keyAsBuffer: boolean;
      valueAsBuffer: boolean;
      highWaterMark?: number;
    }): RocksIterator;
    compactRange(start: Buffer, end: Buffer, callback: (error?: Error | null) => void): void;
    approximateSize(start: Buffer, end: Buffer, callback: Callback<number>): void;
  };

  export default function levelRocksdb(
    location: string,
    options: {
      keyEncoding: 'binary';
      valueEncoding: 'binary';
      cacheSize?: number;
      writeBufferSize?: number;
      compression?: boolean;
    },
    callback: (error?: (Error & { cause?: Error }) | null, db?: RocksLevel) => void,
  ): RocksLevel;
}
