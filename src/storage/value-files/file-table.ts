/**
 * Tracks the value files, the estimated live bytes of each, and the readers that may still use them.
 *
 * Invariant: a file that the tree no longer refers to is removed only after every reader that saw the earlier tree has
 * finished.
 */
import { fileErrorAdvice, type Logger, lowerBound, messageOf } from '../../base/index.js';
import type { OpenFiles } from './open-files.js';

/** The length of a key prefix that is enough to tell which range the key is in. */
const keyPrefixBytes = 8;

export type ValueFileInfo = {
  readonly number: number;
  readonly isOfThisIncarnation: boolean;
  bytes: number;
  /** The live bytes as the reclaimer last estimated them from samples. Bytes written since then count as live. */
  liveBytes: number;
  /** The key prefixes (`keyPrefixOf`) of the file's live samples in ascending order, each repeated as often as its weight. */
  liveKeyPrefixes: readonly bigint[];
  /** After a failed attempt to reclaim the file, the time before which it is not tried again. */
  backoffUntilMs: number;
};

/** A lookup or an iterator. */
export type ValueFileReader = { readonly maxFileNumber: number };

export class ValueFileTable {
  readonly files = new Map<number, ValueFileInfo>();
  /** The total size of `files`. */
  bytes = 0;
  /** The bytes appended to files since the engine was opened. */
  appendedBytes = 0;
  private lastFileNumber = 0;
  private readonly readers = new Set<ValueFileReader>();
  /** Files that the tree no longer refers to, each with the readers that may still use it. */
  private readonly obsoleteFiles = new Map<ValueFileInfo, Set<ValueFileReader>>();
  private readonly pendingRemovals = new Set<Promise<void>>();

  constructor(
    private readonly openFiles: Pick<OpenFiles, 'remove'>,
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
    for (const file of this.obsoleteFiles.keys()) bytes += file.bytes;
    return bytes;
  }

  /** Registers a file that was found at startup or, without an argument, a new one. */
  add(existingFile?: { readonly number: number; readonly bytes: number }): ValueFileInfo {
    const { number = this.lastFileNumber + 1, bytes = 0 } = existingFile ?? {};
    const isOfThisIncarnation = existingFile === undefined;
    const file = { number, isOfThisIncarnation, bytes, liveBytes: bytes, liveKeyPrefixes: [], backoffUntilMs: 0 };
    this.files.set(number, file);
    this.lastFileNumber = Math.max(this.lastFileNumber, number);
    this.bytes += bytes;
    return file;
  }

  resize(file: ValueFileInfo, bytes: number): void {
    const addedBytes = bytes - file.bytes;
    file.bytes = bytes;
    file.liveBytes += addedBytes;
    this.bytes += addedBytes;
    if (file.isOfThisIncarnation) this.appendedBytes += addedBytes;
  }

  /**
   * Registers a reader. `isSnapshot` means that it reads a snapshot of the current tree, and so never uses a file that is
   * created later.
   */
  beginReading(isSnapshot: boolean): ValueFileReader {
    const reader = { maxFileNumber: isSnapshot ? this.lastFileNumber : Number.POSITIVE_INFINITY };
    this.readers.add(reader);
    return reader;
  }

  endReading(reader: ValueFileReader): void {
    this.readers.delete(reader);
    if (this.obsoleteFiles.size === 0) return;
    for (const [file, readers] of this.obsoleteFiles)
      if (readers.delete(reader) && readers.size === 0) this.remove(file);
  }

  /**
   * Removes a file once its readers have finished. The tree must have no pointer into it, and that state must be
   * durable.
   */
  removeWhenUnread(file: ValueFileInfo): void {
    this.files.delete(file.number);
    this.bytes -= file.bytes;
    const readers = this.readersOf(file);
    if (readers.size === 0) this.remove(file);
    else this.obsoleteFiles.set(file, readers);
  }

  private readersOf({ number }: ValueFileInfo): Set<ValueFileReader> {
    return new Set([...this.readers].filter(({ maxFileNumber }) => maxFileNumber >= number));
  }

  private remove(file: ValueFileInfo): void {
    this.obsoleteFiles.delete(file);
    const removal = this.openFiles
      .remove(file.number)
      .catch((error: unknown) =>
        this.logger.warn(
          { error: messageOf(error) },
          `could not remove an unused value file; it stays until the next start; ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
        ),
      )
      .finally(() => this.pendingRemovals.delete(removal));
    this.pendingRemovals.add(removal);
  }

  /** Resolves when the files whose removal has begun are gone. */
  async untilRemoved(): Promise<void> {
    await Promise.all(this.pendingRemovals);
  }

  /** Removes the files that were waiting for readers. All reads must have ended. */
  async close(): Promise<void> {
    this.readers.clear();
    for (const file of this.obsoleteFiles.keys()) this.remove(file);
    await this.untilRemoved();
  }

  /** Estimates the live bytes of the keys in [`gte`, `lt`). */
  liveBytesIn(gte: Buffer, lt: Buffer): number {
    const [lowPrefix, highPrefix] = [keyPrefixOf(gte), keyPrefixOf(lt)];
    let bytes = 0;
    for (const { liveBytes, liveKeyPrefixes: prefixes } of this.files.values()) {
      const count =
        lowerBound(prefixes, (prefix) => prefix < highPrefix) - lowerBound(prefixes, (prefix) => prefix < lowPrefix);
      if (count > 0) bytes += (liveBytes * count) / prefixes.length;
    }
    return Math.round(bytes);
  }
}

export const keyPrefixOf = (key: Buffer): bigint => Buffer.concat([key], keyPrefixBytes).readBigUInt64BE();
