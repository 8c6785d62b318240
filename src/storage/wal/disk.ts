/**
 * The disk port of the write-ahead log: few operations, each with its durability spelled out, so that a simulated
 * disk can lose exactly what a real one may lose.
 */
export type DiskFile = {
  readonly path: string;
  /**
   * Writes the chunks consecutively at `position`, and makes them durable before calling back. Only one call per file
   * may be in flight, and the chunks must not change until it completes.
   */
  writeDurably(chunks: readonly Buffer[], position: number, callback: (error: Error | undefined) => void): void;
  /**
   * Returns fewer than `length` bytes only at the end of the file. If `into` is given, the result may be a view of it.
   */
  read(position: number, length: number, into?: Buffer): Promise<Buffer>;
  /**
   * Like `read`, but synchronous. Returns undefined if the read might block the event loop or would be incomplete. The caller
   * then uses `read`.
   */
  readNow?(position: number, length: number): Buffer | undefined;
  sizeBytes(): Promise<number>;
  /** Truncates the file durably. */
  truncate(sizeBytes: number): Promise<void>;
  close(): Promise<void>;
};

export type Disk = {
  /** Creates the directory and its parents durably, including their directory entries. */
  makeDirectory(path: string): Promise<void>;
  /** Names in the directory, sorted. */
  list(path: string): Promise<readonly string[]>;
  /**
   * Creates a preallocated file of `sizeBytes` zeros durably, including its directory entry. Fails if the file exists.
   */
  create(path: string, sizeBytes: number): Promise<DiskFile>;
  open(path: string): Promise<DiskFile>;
  /** Renames durably. */
  rename(from: string, to: string): Promise<void>;
  /** Removes durably. A missing file is not an error. */
  remove(path: string): Promise<void>;
};
