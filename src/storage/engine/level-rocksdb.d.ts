/** The part of the public API of `level-rocksdb` that we use. The package ships no types. */
declare module 'level-rocksdb' {
  type Callback<T = void> = (error: (Error & { cause?: Error }) | null | undefined, result: T) => void;

  export type RocksIterator = {
    next(callback: (error: Error | null | undefined, key?: Buffer, value?: Buffer | string) => void): void;
    seek(target: Buffer): void;
    end(callback: Callback): void;
  };

  export type RocksLevel = {
    close(callback: Callback): void;
    compactRange(start: Buffer, end: Buffer, callback: Callback): void;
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
    callback: Callback<RocksLevel | undefined>,
  ): RocksLevel;
}
