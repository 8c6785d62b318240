/**
 * Garbage collection of one value file: copies its live values to another file, and removes it from the tree.
 *
 * Invariants:
 * 1. Every value of the file is looked up before the file is removed. Estimates never decide that.
 * 2. A pointer is checked and replaced within one task of the write queue (`TreeWriteQueue`), so no user write is
 *    undone.
 * 3. Bytes are copied unchanged. A damaged value stays damaged, for a reader to detect.
 */
import { append, isFileNotFound, RingraftError } from '../../base/index.js';
import type { ValueFileAppender } from './appender.js';
import { type BlockPool, ValueChunk } from './chunk.js';
import type { ValueFileInfo, ValueFileTable } from './file-table.js';
import {
  decodeChunkHeader,
  decodePointer,
  fileRecordKey,
  headerBytesOf,
  type ValueLocation,
  valueFileName,
} from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueFileDeps } from './options.js';
import { livePointers, readTreePages, writeDurably } from './tree-reads.js';
import type { TreeWriteQueue } from './tree-write-queue.js';

/** Enough for the header and directory of most chunks. */
const chunkHeaderReadBytes = 16 * 1024;
const maxValuesPerSlice = 512;
/** The fixed size of a directory entry plus a pointer, rounded up. */
const entryOverheadBytes = 32;

export type MoverDeps = ValueFileDeps & {
  readonly fileTable: ValueFileTable;
  readonly files: OpenFiles;
  readonly pool: BlockPool;
  readonly writeQueue: TreeWriteQueue;
  /** Appends the values of user writes. */
  readonly userAppender: ValueFileAppender;
  /** Appends moved values. They have outlived a file and are likely to stay live, so they get separate files. */
  readonly gcAppender: ValueFileAppender;
};

/** Pauses between two slices. Rejects when the work must stop. */
type Pause = () => Promise<void>;

const noProgress = { bytes: 0, values: 0 };

export class ValueMover {
  movedBytes = 0;
  /** The leading part of the file being emptied that has no live value left. */
  progress = noProgress;
  private readBuffer: Buffer | undefined;

  constructor(private readonly deps: MoverDeps) {}

  /**
   * Moves the live values out of a file, and removes it. On failure the file stays, and some of its values may have
   * moved.
   */
  async garbageCollectFile(file: ValueFileInfo, pause: Pause): Promise<void> {
    try {
      await this.moveAll(file, pause);
      await this.withBorrowedSpaceIfLow(0, () => this.remove(file), file.bytes);
    } finally {
      this.progress = noProgress;
    }
  }

  private async moveAll(file: ValueFileInfo, pause: Pause): Promise<void> {
    const { writeQueue, userAppender, gcAppender } = this.deps;
    // Once this task of the write queue has run, nothing more is appended to the file, and every pointer into it is in
    // the tree.
    await writeQueue.enqueueAsync(async () => {
      for (const appender of [userAppender, gcAppender]) if (appender.isWriting(file)) await appender.closeFile();
    });
    let slice: ValueLocation[] = [];
    for await (const values of this.valuesIn(file, pause)) {
      for (const value of values) {
        if (this.isSliceFull(slice, value)) {
          await this.moveSlice(file, slice);
          this.progress = { bytes: value.offset, values: this.progress.values + slice.length };
          slice = [];
          await pause();
        }
        slice.push(value);
      }
    }
    await this.moveSlice(file, slice);
  }

  private async remove(file: ValueFileInfo): Promise<void> {
    const { tree, fileTable, writeQueue } = this.deps;
    const batch = tree.batch();
    batch.delete(fileRecordKey(file.number));
    // The sync makes all earlier batches durable, including those that replaced or deleted the values found dead.
    await writeQueue.enqueueAsync(() => writeDurably(batch));
    fileTable.removeWhenUnread(file);
    this.progress = noProgress;
    await fileTable.untilRemoved();
  }

  private withBorrowedSpaceIfLow(bytes: number, write: () => Promise<void>, freedBytes = 0): Promise<void> {
    const { lender, isLowOnSpace } = this.deps;
    return lender !== undefined && isLowOnSpace() ? lender.lend(bytes, write, freedBytes) : write();
  }

  /** Frees the read buffer that is kept between files. */
  releaseBuffer(): void {
    this.readBuffer = undefined;
  }

  private isSliceFull(slice: readonly ValueLocation[], nextValue: ValueLocation): boolean {
    const [firstValue] = slice;
    if (firstValue === undefined) return false;
    return (
      slice.length === maxValuesPerSlice ||
      nextValue.offset + nextValue.bytes - firstValue.offset > this.deps.limits.sliceBytes
    );
  }

  /** Yields values in file order. All live values are included, and dead ones may be. */
  private async *valuesIn(file: ValueFileInfo, pause: Pause): AsyncGenerator<readonly ValueLocation[]> {
    for (let offset = 0; offset < file.bytes;) {
      const values = await this.chunkAt(file, offset);
      const lastValue = values?.at(-1);
      if (values === undefined || lastValue === undefined) {
        yield await this.scanTreeForPointers(file, offset, pause);
        return;
      }
      yield values;
      offset = lastValue.offset + lastValue.bytes;
    }
  }

  /** Returns undefined if the chunk's header or directory is torn or damaged. */
  private async chunkAt(
    { number: fileNumber, bytes }: ValueFileInfo,
    offset: number,
  ): Promise<readonly ValueLocation[] | undefined> {
    const { files } = this.deps;
    const leadingBytes = await files
      .read(fileNumber, offset, Math.min(chunkHeaderReadBytes, bytes - offset))
      .catch(() => undefined);
    const headerBytes = leadingBytes && headerBytesOf(leadingBytes);
    if (leadingBytes === undefined || headerBytes === undefined || offset + headerBytes > bytes) return undefined;
    const header =
      headerBytes <= leadingBytes.length
        ? leadingBytes.subarray(0, headerBytes)
        : await files.read(fileNumber, offset, headerBytes);
    return decodeChunkHeader(header, offset);
  }

  /** The slow fallback: scans the whole tree for pointers into the file at or after `minOffset`. */
  private async scanTreeForPointers(
    { number: fileNumber }: ValueFileInfo,
    minOffset: number,
    pause: Pause,
  ): Promise<readonly ValueLocation[]> {
    const { tree, rules } = this.deps;
    const locations: ValueLocation[] = [];
    for (const range of rules.ranges) {
      for await (const pairs of readTreePages(tree, range)) {
        const pageLocations = pairs.flatMap(([key, value]) => {
          const pointer = decodePointer(value);
          if (pointer?.file !== fileNumber || pointer.offset < minOffset) return [];
          return [{ key: Buffer.from(key), offset: pointer.offset, bytes: pointer.bytes }];
        });
        append(locations, pageLocations);
        await pause();
      }
    }
    return locations.sort((a, b) => a.offset - b.offset);
  }

  private async moveSlice(file: ValueFileInfo, slice: readonly ValueLocation[]): Promise<void> {
    const { tree, hasSpaceFor } = this.deps;
    const pointers = await livePointers(tree, file.number, slice);
    const liveValues = slice.filter((_, i) => pointers[i] !== undefined);
    const [firstValue, lastValue] = [liveValues[0], liveValues.at(-1)];
    if (firstValue === undefined || lastValue === undefined) return;
    const bytes = await this.read(file, firstValue.offset, lastValue.offset + lastValue.bytes - firstValue.offset);
    // A key is written to the file's directory and to the tree.
    const neededBytes = liveValues.reduce(
      (sum, value) => sum + value.bytes + 2 * value.key.length + entryOverheadBytes,
      0,
    );
    if (!hasSpaceFor(neededBytes))
      throw new RingraftError('DISK_FULL', 'there is not enough disk space to copy its live values');
    await this.withBorrowedSpaceIfLow(neededBytes, () => this.copyValues(file, liveValues, bytes, firstValue.offset));
  }

  /** `bytes` is the content of the file from `offset` on. */
  private async copyValues(
    file: ValueFileInfo,
    liveValues: readonly ValueLocation[],
    bytes: Buffer,
    offset: number,
  ): Promise<void> {
    const { tree, writeQueue, pool, gcAppender } = this.deps;
    // Only a failed write to the tree may fail the write queue. Other errors are thrown after the queued task has
    // ended.
    let failure: unknown;
    await writeQueue.enqueueAsync(async () => {
      const batch = tree.batch();
      try {
        const chunk = new ValueChunk(pool);
        for (const [i, pointer] of (await livePointers(tree, file.number, liveValues)).entries()) {
          if (pointer === undefined) continue;
          const start = pointer.offset - offset;
          const stored = bytes.subarray(start, start + pointer.bytes);
          chunk.add((liveValues[i] as ValueLocation).key, stored, pointer.isCompressed, pointer.checksum);
          this.movedBytes += stored.length;
        }
        if (chunk.values.length === 0) return;
        await gcAppender.append(chunk, batch);
      } catch (error) {
        failure = error;
        return;
      }
      await writeDurably(batch);
    });
    if (failure !== undefined) throw failure;
  }

  /** The result is valid until the next call. */
  private async read({ number: fileNumber }: ValueFileInfo, offset: number, length: number): Promise<Buffer> {
    const { files, limits } = this.deps;
    this.readBuffer ??= Buffer.allocUnsafeSlow(limits.sliceBytes);
    const buffer = length <= this.readBuffer.length ? this.readBuffer : undefined;
    const bytes = await files.read(fileNumber, offset, length, buffer).catch((error: unknown) => {
      if (!isFileNotFound(error)) throw error;
    });
    if (bytes?.length !== length)
      throw new Error(`${valueFileName(fileNumber)} is missing values that are still in use`);
    return bytes;
  }
}
