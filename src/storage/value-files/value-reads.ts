/**
 * Resolves the pointers that the tree returns to their values.
 *
 * Damage appears as it does in the tree. A lookup fails. An iterator returns an invalid value (the pointer itself) and
 * continues, because it reads ahead into ranges that its caller may never use.
 */
import { isFileNotFound, messageOf } from '../../base/index.js';
import type { EngineCallback, EngineIterator, EnginePair, EngineRange, SkipLargeValues } from '../engine/index.js';
import { declaredLength, decompress } from '../engine/index.js';
import type { ValueFileTable } from './file-table.js';
import { checksumOf, decodePointer, type ValuePointer, valueFileName } from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueFileDeps } from './options.js';

/** The approximate bytes that an iterator reads from value files per call. */
const pageBytes = 256 * 1024;
/** The assumed compression ratio of a compressed value. */
const assumedCompressionRatio = 4;
/** No value is larger, so a pointer with a larger size is damaged. */
const maxValueBytes = 256 * 1024 * 1024;

const isDamage = (error: unknown): boolean => isFileNotFound(error) || (error as NodeJS.ErrnoException).code === 'EIO';

/** A value, or its approximate size if it is larger than the requested maximum, or undefined if it is missing or damaged. */
type ValueReadResult = Buffer | number | undefined;

export class ValuePointerResolver {
  private readonly inFlight = new Set<Promise<unknown>>();

  constructor(
    private readonly deps: ValueFileDeps,
    private readonly fileTable: ValueFileTable,
    private readonly openFiles: OpenFiles,
  ) {}

  private pointerIn(key: Buffer, value: Buffer | undefined): ValuePointer | undefined {
    const pointer = decodePointer(value);
    return pointer !== undefined && this.deps.rules.isInRanges(key) ? pointer : undefined;
  }

  /** Returns a promise only if the value cannot be read at once. For a small value, that costs more than the read itself. */
  private read(pointer: ValuePointer, maxBytes: number): ValueReadResult | Promise<ValueReadResult> {
    const { file, offset, bytes, isCompressed } = pointer;
    if (bytes > maxValueBytes) return undefined;
    if (bytes > maxBytes) return bytes * (isCompressed ? assumedCompressionRatio : 1);
    const storedBytes = this.openFiles.readNow(file, offset, bytes);
    return storedBytes === undefined ? this.readAsync(pointer, maxBytes) : this.decode(pointer, storedBytes, maxBytes);
  }

  private async readAsync(pointer: ValuePointer, maxBytes: number): Promise<ValueReadResult> {
    const { file, offset, bytes } = pointer;
    try {
      return this.decode(pointer, await this.openFiles.read(file, offset, bytes), maxBytes);
    } catch (cause) {
      if (isDamage(cause)) return undefined;
      throw new Error(`IO error: ${valueFileName(file)}: ${messageOf(cause)}`, { cause });
    }
  }

  private decode(
    { bytes, isCompressed, checksum }: ValuePointer,
    storedBytes: Buffer,
    maxBytes: number,
  ): ValueReadResult {
    if (storedBytes.length < bytes) return undefined;
    const uncompressedBytes = isCompressed ? Math.min(declaredLength(storedBytes), maxValueBytes) : bytes;
    if (uncompressedBytes > maxBytes) return uncompressedBytes;
    const value = isCompressed ? decompress(storedBytes) : storedBytes;
    return value !== undefined && value.length >= 4 && checksumOf(value) === checksum ? value : undefined;
  }

  /** Calls back once all reads have ended, even if one has failed. That may be before it returns. */
  private readAll(
    pointers: readonly (ValuePointer | undefined)[],
    maxBytes: number,
    callback: EngineCallback<ValueReadResult[]>,
  ): void {
    let failure: Error | undefined;
    const pendingReads: Promise<void>[] = [];
    const values = pointers.map((pointer, index): ValueReadResult => {
      const result = pointer && this.read(pointer, maxBytes);
      if (!(result instanceof Promise)) return result;
      const storeResult = (value: ValueReadResult): void => {
        values[index] = value;
      };
      pendingReads.push(
        result.then(storeResult, (error: Error) => {
          failure ??= error;
        }),
      );
      return undefined;
    });
    if (pendingReads.length === 0) {
      callback(undefined, values);
      return;
    }
    const allReads = Promise.all(pendingReads).then(() => {
      this.inFlight.delete(allReads);
      callback(failure, values);
    });
    this.inFlight.add(allReads);
  }

  async untilIdle(): Promise<void> {
    while (this.inFlight.size > 0) await Promise.allSettled(this.inFlight);
  }

  getMany(
    keys: readonly Buffer[],
    callback: EngineCallback<readonly (Buffer | undefined)[]>,
    skipLarge?: SkipLargeValues,
  ): void {
    const reader = this.fileTable.beginReading(false);
    const finish: typeof callback = (error, values) => {
      this.fileTable.endReading(reader);
      callback(error, values);
    };
    this.deps.tree.getMany(keys, (error, treeValues) => {
      const pointerAt = (value: Buffer | undefined, index: number) => this.pointerIn(keys[index] as Buffer, value);
      if (error !== undefined || !treeValues.some(pointerAt)) return finish(error, treeValues);
      const pointers = treeValues.map(pointerAt);
      const resultAt = (value: ValueReadResult, index: number): Buffer | undefined => {
        if (typeof value !== 'number') return value ?? treeValues[index];
        skipLarge?.onSkipped(index, value);
        return undefined;
      };
      this.readAll(pointers, skipLarge?.maxBytes ?? Number.POSITIVE_INFINITY, (failure, values) => {
        const damagedPointer = pointers.find((pointer, index) => pointer !== undefined && values[index] === undefined);
        if (failure !== undefined) finish(failure, []);
        else if (damagedPointer === undefined) finish(undefined, values.map(resultAt));
        else
          finish(
            new Error(
              `Corruption: ${valueFileName(damagedPointer.file)} lacks the value at byte ${damagedPointer.offset}`,
            ),
            [],
          );
      });
    });
  }

  iterate(range: EngineRange): EngineIterator {
    const iterator = this.deps.tree.iterate(range);
    if (range.keysOnly === true) return iterator;
    const reader = this.fileTable.beginReading(true);
    /** Pairs that the tree returned but that did not fit into the last page. */
    let leftoverPairs: readonly EnginePair[] = [];
    const deliverPage = (
      pairs: readonly EnginePair[],
      count: number,
      callback: EngineCallback<readonly EnginePair[]>,
    ) => {
      const pointers = this.pointersOfPage(pairs, count);
      const page = pointers.length === pairs.length ? pairs : pairs.slice(0, pointers.length);
      leftoverPairs = pairs.slice(page.length);
      if (pointers.every((pointer) => pointer === undefined)) return callback(undefined, page);
      this.readAll(pointers, Number.POSITIVE_INFINITY, (error, values) => {
        const resolvePair = (pair: EnginePair, index: number): EnginePair => {
          const value = values[index] as Buffer | undefined;
          if (value === undefined) return pair;
          return range.withBytesInTree === true ? [pair[0], value, pair[1].length] : [pair[0], value];
        };
        callback(error, error === undefined ? page.map(resolvePair) : []);
      });
    };
    return {
      next: (count, callback) => {
        if (leftoverPairs.length > 0) this.deps.clock.defer(() => deliverPage(leftoverPairs, count, callback));
        else
          iterator.next(count, (error, pairs) =>
            error ? callback(error, pairs) : deliverPage(pairs, count, callback),
          );
      },
      seek: (key) => {
        leftoverPairs = [];
        iterator.seek(key);
      },
      close: (callback) => {
        this.fileTable.endReading(reader);
        iterator.close(callback);
      },
    };
  }

  /** Returns the pointer, if any, of each leading pair that fits into one page. */
  private pointersOfPage(pairs: readonly EnginePair[], count: number): readonly (ValuePointer | undefined)[] {
    const pointers: (ValuePointer | undefined)[] = [];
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
