/**
 * Which value files there are, about how much of each is live, and who may still read one.
 *
 * Invariant: a file that the tree has let go of is removed only when every reader has ended that saw the tree before.
 */
import { emptyBytes, type Logger, messageOf } from '../../base/index.js';
import type { OpenFiles } from './open-files.js';

/** Of a key: enough to tell in which range it is. */
export const keyStartBytes = 8;

export type KnownFile = {
  readonly number: number;
  readonly isOfThisLife: boolean;
  bytes: number;
  /** As the last survey estimated it; what was written since counts as live. */
  liveBytes: number;
  /** The starts of the keys of its live samples, one after another, each as often as its weight says. */
  liveKeyStarts: Buffer;
  /** An attempt to take its space back has failed, and is not made again before. */
  restsUntilMs: number;
};

/** A look-up or an iterator. */
export type Reader = { readonly maxFile: number };

export class FileTable {
  readonly files = new Map<number, KnownFile>();
  /** Of all in `files`. */
  bytes = 0;
  /** Rises with what is written to files. */
  appendedBytes = 0;
  private lastNumber = 0;
  private readonly readers = new Set<Reader>();
  /** Files that the tree has let go of, with those who may read them still. */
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

  /** With those that only wait for their readers. */
  get bytesOnDisk(): number {
    let { bytes } = this;
    for (const file of this.leaving.keys()) bytes += file.bytes;
    return bytes;
  }

  /** One that was found at the start, or a new one. */
  add(found?: { readonly number: number; readonly bytes: number }): KnownFile {
    const { number = this.lastNumber + 1, bytes = 0 } = found ?? {};
    const isOfThisLife = found === undefined;
    const file = { number, isOfThisLife, bytes, liveBytes: bytes, liveKeyStarts: emptyBytes, restsUntilMs: 0 };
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
    if (file.isOfThisLife) this.appendedBytes += more;
  }

  /** `isOfNow`: it sees the tree as it is now, and so no file that is begun later. */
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

  /** Nothing in the tree points into it, and that is durable. */
  letGo(file: KnownFile): void {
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
        this.logger.warn({ error: messageOf(error) }, 'a value file that nobody needs stays until the next start'),
      )
      .finally(() => this.removals.delete(removal));
    this.removals.add(removal);
  }

  /** Resolves when the files whose removal has begun are gone. */
  async untilRemoved(): Promise<void> {
    await Promise.all(this.removals);
  }

  /** Nobody reads any more. */
  async close(): Promise<void> {
    this.readers.clear();
    for (const file of this.leaving.keys()) this.remove(file);
    await this.untilRemoved();
  }

  /** About how much of what is live has keys from `gte` to before `lt`. */
  liveBytesIn(gte: Buffer, lt: Buffer): number {
    const [from, to] = [startOf(gte), startOf(lt)];
    let bytes = 0;
    for (const { liveBytes, liveKeyStarts: starts } of this.files.values()) {
      let count = 0;
      for (let at = 0; at < starts.length; at += keyStartBytes) {
        const start = starts.readBigUInt64BE(at);
        if (start >= from && start < to) count++;
      }
      if (count > 0) bytes += (liveBytes * count * keyStartBytes) / starts.length;
    }
    return Math.round(bytes);
  }
}

const startOf = (key: Buffer): bigint => Buffer.concat([key], keyStartBytes).readBigUInt64BE();
