/**
 * Tracks the value files, the estimated live bytes of each, and the readers that may still use them.
 *
 * Invariant: a file that the tree no longer refers to is removed only after every reader that saw the earlier tree has
 * finished.
 */
import { type Logger, lowerBound, messageOf } from '../../base/index.js';
import type { OpenFiles } from './open-files.js';

/** The length of a key prefix that is enough to tell which range the key is in. */
const keyStartBytes = 8;

export type KnownFile = {
  readonly number: number;
  readonly isOfThisIncarnation: boolean;
  bytes: number;
  /** The live bytes as the reclaimer last estimated them from samples. Bytes written since then count as live. */
  liveBytes: number;
  /** The key prefixes (`startOf`) of the file's live samples in ascending order, each repeated as often as its weight. */
  liveKeyStarts: readonly bigint[];
  /** After a failed attempt to reclaim the file, the time before which it is not tried again. */
  restsUntilMs: number;
};

/** A lookup or an iterator. */
export type Reader = { readonly maxFile: number };

export class FileTable {
  readonly files = new Map<number, KnownFile>();
  /** The total size of `files`. */
  bytes = 0;
  /** The bytes appended to files since the engine was opened. */
  appendedBytes = 0;
  private lastNumber = 0;
  private readonly readers = new Set<Reader>();
  /** Files that the tree no longer refers to, each with the readers that may still use it. */
  private readonly leaving = new Map<KnownFile, Set<Reader>>();
  private readonly removals = new Set<Promise<void>>();

  constructor(
    private readonly disk: Pick<OpenFiles, 'remove'>,
    private readonly logger: Logger,
  ) {}

  get liveBytes(): number {
    let bytes = 0;
    for (const { liveBytes } of this.files.values()) bytes += liveBytes;
    return bytes;
  }

  get largestBytes(): number {
    let largest = 0;
    for (const { bytes } of this.files.values()) largest = Math.max(largest, bytes);
    return largest;
  }

  /** Includes the files whose removal waits for readers. */
  get bytesOnDisk(): number {
    let { bytes } = this;
    for (const file of this.leaving.keys()) bytes += file.bytes;
    return bytes;
  }

  /** Registers a file that was found at startup or, without an argument, a new one. */
  add(found?: { readonly number: number; readonly bytes: number }): KnownFile {
    const { number = this.lastNumber + 1, bytes = 0 } = found ?? {};
    const isOfThisIncarnation = found === undefined;
    const file = { number, isOfThisIncarnation, bytes, liveBytes: bytes, liveKeyStarts: [], restsUntilMs: 0 };
    this.files.set(number, file);
    this.lastNumber = Math.max(this.lastNumber, number);
    this.bytes += bytes;
    return file;
  }

  resize(file: KnownFile, bytes: number): void {
    const more = bytes - file.bytes;
    file.bytes = bytes;
    file.liveBytes += more;
    this.bytes += more;
    if (file.isOfThisIncarnation) this.appendedBytes += more;
  }

  /**
   * Registers a reader. `isOfNow` means that it reads a snapshot of the current tree, and so never uses a file that is
   * created later.
   */
  beginReading(isOfNow: boolean): Reader {
    const reader = { maxFile: isOfNow ? this.lastNumber : Number.POSITIVE_INFINITY };
    this.readers.add(reader);
    return reader;
  }

  endReading(reader: Reader): void {
    this.readers.delete(reader);
    if (this.leaving.size === 0) return;
    for (const [file, readers] of this.leaving) if (readers.delete(reader) && readers.size === 0) this.remove(file);
  }

  /**
   * Removes a file once its readers have finished. The tree must have no pointer into it, and that state must be
   * durable.
   */
  release(file: KnownFile): void {
    this.files.delete(file.number);
    this.bytes -= file.bytes;
    const readers = this.readersOf(file);
    if (readers.size === 0) this.remove(file);
    else this.leaving.set(file, readers);
  }

  private readersOf({ number }: KnownFile): Set<Reader> {
    return new Set([...this.readers].filter(({ maxFile }) => maxFile >= number));
  }

  private remove(file: KnownFile): void {
    this.leaving.delete(file);
    const removal = this.disk
      .remove(file.number)
      .catch((error: unknown) =>
        this.logger.warn(
          { error: messageOf(error) },
          'could not remove an unused value file; it stays until the next start. Check the disk if this recurs',
        ),
      )
      .finally(() => this.removals.delete(removal));
    this.removals.add(removal);
  }

  /** Resolves when the files whose removal has begun are gone. */
  async untilRemoved(): Promise<void> {
    await Promise.all(this.removals);
  }

  /** Removes the files that were waiting for readers. All reads must have ended. */
  async close(): Promise<void> {
    this.readers.clear();
    for (const file of this.leaving.keys()) this.remove(file);
    await this.untilRemoved();
  }

  /** Estimates the live bytes of the keys in [`gte`, `lt`). */
  liveBytesIn(gte: Buffer, lt: Buffer): number {
    const [from, to] = [startOf(gte), startOf(lt)];
    let bytes = 0;
    for (const { liveBytes, liveKeyStarts: starts } of this.files.values()) {
      const count = lowerBound(starts, (start) => start < to) - lowerBound(starts, (start) => start < from);
      if (count > 0) bytes += (liveBytes * count) / starts.length;
    }
    return Math.round(bytes);
  }
}

export const startOf = (key: Buffer): bigint => Buffer.concat([key], keyStartBytes).readBigUInt64BE();
