/**
 * Resolves the pointers that the tree returns to their values.
 *
 * Damage appears as it does in the tree. A lookup fails. An iterator returns an invalid value (the pointer itself) and
 * continues, because it reads ahead into ranges that its caller may never use.
 */
import { isMissing, messageOf } from '../../base/index.js';
import type { EngineCallback, EngineIterator, EnginePair, EngineRange, Skipping } from '../engine/index.js';
import { claimedBytes } from './compression.js';
import type { FileTable } from './file-table.js';
import { decodePointer, nameOfFile, type Pointer, sealOf } from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueFileParts } from './options.js';

/** The approximate bytes that an iterator reads from value files per call. */
const pageBytes = 256 * 1024;
/** The assumed compression ratio of a compressed value. */
const assumedCompressionRatio = 4;
/** No value is larger, so a pointer with a larger size is damaged. */
const maxValueBytes = 256 * 1024 * 1024;

const isDamage = (error: unknown): boolean => isMissing(error) || (error as NodeJS.ErrnoException).code === 'EIO';

/** A value, or its approximate size if it is larger than the requested maximum, or undefined if it is missing or damaged. */
type Read = Buffer | number | undefined;

export class ValueReads {
  private readonly inFlight = new Set<Promise<unknown>>();

  constructor(
    private readonly parts: ValueFileParts,
    private readonly table: FileTable,
    private readonly disk: OpenFiles,
  ) {}

  private pointerIn(key: Buffer, value: Buffer | undefined): Pointer | undefined {
    const pointer = decodePointer(value);
    return pointer !== undefined && this.parts.rules.isInRanges(key) ? pointer : undefined;
  }

  /** Returns a promise only if the value cannot be read at once. For a small value, that costs more than the read itself. */
  private read(pointer: Pointer, maxBytes: number): Read | Promise<Read> {
    const { file, offset, bytes, isCompressed } = pointer;
    if (bytes > maxValueBytes) return undefined;
    if (bytes > maxBytes) return bytes * (isCompressed ? assumedCompressionRatio : 1);
    const stored = this.disk.readNow(file, offset, bytes);
    return stored === undefined ? this.readLater(pointer, maxBytes) : this.decode(pointer, stored, maxBytes);
  }

  private async readLater(pointer: Pointer, maxBytes: number): Promise<Read> {
    const { file, offset, bytes } = pointer;
    try {
      return this.decode(pointer, await this.disk.read(file, offset, bytes), maxBytes);
    } catch (cause) {
      if (isDamage(cause)) return undefined;
      throw new Error(`IO error: ${nameOfFile(file)}: ${messageOf(cause)}`, { cause });
    }
  }

  private decode({ bytes, isCompressed, seal }: Pointer, stored: Buffer, maxBytes: number): Read {
    if (stored.length < bytes) return undefined;
    const wholeBytes = isCompressed ? Math.min(claimedBytes(stored), maxValueBytes) : bytes;
    if (wholeBytes > maxBytes) return wholeBytes;
    const value = isCompressed ? this.parts.compression.decompress(stored) : stored;
    return value !== undefined && value.length >= 4 && sealOf(value) === seal ? value : undefined;
  }

  /** Calls back once all reads have ended, even if one has failed. That may be before it returns. */
  private readAll(
    pointers: readonly (Pointer | undefined)[],
    maxBytes: number,
    callback: EngineCallback<Read[]>,
  ): void {
    let failure: Error | undefined;
    const waiting: Promise<void>[] = [];
    const values = pointers.map((pointer, at): Read => {
      const read = pointer && this.read(pointer, maxBytes);
      if (!(read instanceof Promise)) return read;
      const keep = (value: Read): void => {
        values[at] = value;
      };
      waiting.push(
        read.then(keep, (error: Error) => {
          failure ??= error;
        }),
      );
      return undefined;
    });
    if (waiting.length === 0) {
      callback(undefined, values);
      return;
    }
    const reading = Promise.all(waiting).then(() => {
      this.inFlight.delete(reading);
      callback(failure, values);
    });
    this.inFlight.add(reading);
  }

  async untilEnded(): Promise<void> {
    while (this.inFlight.size > 0) await Promise.allSettled(this.inFlight);
  }

  getMany(
    keys: readonly Buffer[],
    callback: EngineCallback<readonly (Buffer | undefined)[]>,
    skipping?: Skipping,
  ): void {
    const reader = this.table.beginReading(false);
    const end: typeof callback = (error, values) => {
      this.table.endReading(reader);
      callback(error, values);
    };
    this.parts.tree.getMany(keys, (error, found) => {
      const pointerAt = (value: Buffer | undefined, at: number) => this.pointerIn(keys[at] as Buffer, value);
      if (error !== undefined || !found.some(pointerAt)) return end(error, found);
      const pointers = found.map(pointerAt);
      const givenAt = (value: Read, at: number): Buffer | undefined => {
        if (typeof value !== 'number') return value ?? found[at];
        skipping?.onSkipped(at, value);
        return undefined;
      };
      this.readAll(pointers, skipping?.maxBytes ?? Number.POSITIVE_INFINITY, (failure, values) => {
        const damaged = pointers.find((pointer, at) => pointer !== undefined && values[at] === undefined);
        if (failure !== undefined) end(failure, []);
        else if (damaged === undefined) end(undefined, values.map(givenAt));
        else end(new Error(`Corruption: ${nameOfFile(damaged.file)} lacks the value at byte ${damaged.offset}`), []);
      });
    });
  }

  iterate(range: EngineRange): EngineIterator {
    const iterator = this.parts.tree.iterate(range);
    if (range.keysOnly === true) return iterator;
    const reader = this.table.beginReading(true);
    /** Pairs that the tree returned but that did not fit into the last page. */
    let held: readonly EnginePair[] = [];
    const give = (pairs: readonly EnginePair[], count: number, callback: EngineCallback<readonly EnginePair[]>) => {
      const pointers = this.pointersOfPage(pairs, count);
      const page = pointers.length === pairs.length ? pairs : pairs.slice(0, pointers.length);
      held = pairs.slice(page.length);
      if (pointers.every((pointer) => pointer === undefined)) return callback(undefined, page);
      this.readAll(pointers, Number.POSITIVE_INFINITY, (error, values) => {
        const resolved = (pair: EnginePair, at: number): EnginePair => {
          const value = values[at] as Buffer | undefined;
          if (value === undefined) return pair;
          return range.withBytesInTree === true ? [pair[0], value, pair[1].length] : [pair[0], value];
        };
        callback(error, error === undefined ? page.map(resolved) : []);
      });
    };
    return {
      next: (count, callback) => {
        if (held.length > 0) this.parts.clock.defer(() => give(held, count, callback));
        else iterator.next(count, (error, pairs) => (error ? callback(error, pairs) : give(pairs, count, callback)));
      },
      seek: (key) => {
        held = [];
        iterator.seek(key);
      },
      close: (callback) => {
        this.table.endReading(reader);
        iterator.close(callback);
      },
    };
  }

  /** Returns the pointer, if any, of each leading pair that fits into one page. */
  private pointersOfPage(pairs: readonly EnginePair[], count: number): readonly (Pointer | undefined)[] {
    const pointers: (Pointer | undefined)[] = [];
    let bytes = 0;
    for (const [key, value] of pairs) {
      if (pointers.length === count || bytes >= pageBytes) break;
      const pointer = this.pointerIn(key, value);
      if (pointer !== undefined) bytes += pointer.bytes * (pointer.isCompressed ? assumedCompressionRatio : 1);
      pointers.push(pointer);
    }
    return pointers;
  }
}
