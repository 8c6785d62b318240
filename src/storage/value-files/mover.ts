/**
 * Garbage collection of one value file: copies its live values to another file, and removes it from the tree.
 *
 * Invariants:
 * 1. Every value of the file is looked up before the file is removed. Estimates never decide that.
 * 2. A pointer is checked and replaced within one task of the write queue (`TreeWriteQueue`), so no user write is
 *    undone.
 * 3. Bytes are copied unchanged. A damaged value stays damaged, for a reader to detect.
 */
import { append, isMissing, RingraftError } from '../../base/index.js';
import type { Appender } from './appender.js';
import { type BlockPool, Chunk } from './chunk.js';
import type { FileTable, KnownFile } from './file-table.js';
import { decodeChunkHead, decodePointer, headBytesOf, nameOfFile, type Placed, recordKey } from './format.js';
import type { OpenFiles } from './open-files.js';
import type { ValueFileParts } from './options.js';
import { livePointers, pagesIn, writeDurably } from './tree-reads.js';
import type { TreeWriteQueue } from './tree-write-queue.js';

/** Enough for the header and directory of most chunks. */
const firstReadBytes = 16 * 1024;
const maxValuesOfSlice = 512;
/** The fixed size of a directory entry plus a pointer, rounded up. */
const entryOverheadBytes = 32;

export type MoverParts = ValueFileParts & {
  readonly table: FileTable;
  readonly files: OpenFiles;
  readonly pool: BlockPool;
  readonly line: TreeWriteQueue;
  /** Appends the values of user writes. */
  readonly fresh: Appender;
  /** Appends moved values. They have outlived a file and are likely to stay live, so they get separate files. */
  readonly lasting: Appender;
};

/** Pauses between two slices. Rejects when the work must stop. */
type Pause = () => Promise<void>;

const nothingPassed = { bytes: 0, values: 0 };

export class Mover {
  movedBytes = 0;
  /** The leading part of the file being emptied that has no live value left. */
  passed = nothingPassed;
  private memory: Buffer | undefined;

  constructor(private readonly parts: MoverParts) {}

  /**
   * Moves the live values out of a file, and removes it. On failure the file stays, and some of its values may have
   * moved.
   */
  async empty(file: KnownFile, rest: Pause): Promise<void> {
    try {
      await this.moveAll(file, rest);
      await this.withSpace(0, () => this.remove(file), file.bytes);
    } finally {
      this.passed = nothingPassed;
    }
  }

  private async moveAll(file: KnownFile, rest: Pause): Promise<void> {
    const { line, fresh, lasting } = this.parts;
    // Once this task of the write queue has run, nothing more is appended to the file, and every pointer into it is in
    // the tree.
    await line.take(async () => {
      for (const appender of [fresh, lasting]) if (appender.isWriting(file)) await appender.end();
    });
    let slice: Placed[] = [];
    for await (const values of this.valuesIn(file, rest)) {
      for (const value of values) {
        if (this.isFull(slice, value)) {
          await this.move(file, slice);
          this.passed = { bytes: value.offset, values: this.passed.values + slice.length };
          slice = [];
          await rest();
        }
        slice.push(value);
      }
    }
    await this.move(file, slice);
  }

  private async remove(file: KnownFile): Promise<void> {
    const { tree, table, line } = this.parts;
    const batch = tree.batch();
    batch.delete(recordKey(file.number));
    // The sync makes all earlier batches durable, including those that replaced or deleted the values found dead.
    await line.take(() => writeDurably(batch));
    table.release(file);
    this.passed = nothingPassed;
    await table.untilRemoved();
  }

  private withSpace(bytes: number, write: () => Promise<void>, freedBytes = 0): Promise<void> {
    const { lender, isLowOnSpace } = this.parts;
    return lender !== undefined && isLowOnSpace() ? lender.lend(bytes, write, freedBytes) : write();
  }

  /** Frees the read buffer that is kept between files. */
  pause(): void {
    this.memory = undefined;
  }

  private isFull(slice: readonly Placed[], next: Placed): boolean {
    const [first] = slice;
    if (first === undefined) return false;
    return slice.length === maxValuesOfSlice || next.offset + next.bytes - first.offset > this.parts.limits.sliceBytes;
  }

  /** Yields values in file order. All live values are included, and dead ones may be. */
  private async *valuesIn(file: KnownFile, rest: Pause): AsyncGenerator<readonly Placed[]> {
    for (let offset = 0; offset < file.bytes; ) {
      const values = await this.chunkAt(file, offset);
      const last = values?.at(-1);
      if (values === undefined || last === undefined) {
        yield await this.searchTree(file, offset, rest);
        return;
      }
      yield values;
      offset = last.offset + last.bytes;
    }
  }

  /** Returns undefined if the chunk's header or directory is torn or damaged. */
  private async chunkAt({ number, bytes }: KnownFile, offset: number): Promise<readonly Placed[] | undefined> {
    const { files } = this.parts;
    const start = await files.read(number, offset, Math.min(firstReadBytes, bytes - offset)).catch(() => undefined);
    const headBytes = start && headBytesOf(start);
    if (start === undefined || headBytes === undefined || offset + headBytes > bytes) return undefined;
    const head = headBytes <= start.length ? start.subarray(0, headBytes) : await files.read(number, offset, headBytes);
    return decodeChunkHead(head, offset);
  }

  /** The slow fallback: scans the whole tree for pointers into the file at or after `minOffset`. */
  private async searchTree({ number }: KnownFile, minOffset: number, rest: Pause): Promise<readonly Placed[]> {
    const { tree, rules } = this.parts;
    const found: Placed[] = [];
    for (const range of rules.ranges) {
      for await (const pairs of pagesIn(tree, range)) {
        const here = pairs.flatMap(([key, value]) => {
          const pointer = decodePointer(value);
          if (pointer?.file !== number || pointer.offset < minOffset) return [];
          return [{ key: Buffer.from(key), offset: pointer.offset, bytes: pointer.bytes }];
        });
        append(found, here);
        await rest();
      }
    }
    return found.sort((one, other) => one.offset - other.offset);
  }

  private async move(file: KnownFile, slice: readonly Placed[]): Promise<void> {
    const { tree, hasSpaceFor } = this.parts;
    const seen = await livePointers(tree, file.number, slice);
    const live = slice.filter((_, at) => seen[at] !== undefined);
    const [first, last] = [live[0], live.at(-1)];
    if (first === undefined || last === undefined) return;
    const bytes = await this.read(file, first.offset, last.offset + last.bytes - first.offset);
    // A key is written to the file's directory and to the tree.
    const neededBytes = live.reduce((sum, value) => sum + value.bytes + 2 * value.key.length + entryOverheadBytes, 0);
    if (!hasSpaceFor(neededBytes))
      throw new RingraftError('DISK_FULL', 'there is not enough disk space to copy its live values');
    await this.withSpace(neededBytes, () => this.copy(file, live, bytes, first.offset));
  }

  /** `bytes` is the content of the file from `offset` on. */
  private async copy(file: KnownFile, live: readonly Placed[], bytes: Buffer, offset: number): Promise<void> {
    const { tree, line, pool, lasting } = this.parts;
    // Only a failed write to the tree may fail the write queue. Other errors are thrown after the queued task has
    // ended.
    let failure: unknown;
    await line.take(async () => {
      const batch = tree.batch();
      try {
        const chunk = new Chunk(pool);
        for (const [at, pointer] of (await livePointers(tree, file.number, live)).entries()) {
          if (pointer === undefined) continue;
          const start = pointer.offset - offset;
          const stored = bytes.subarray(start, start + pointer.bytes);
          chunk.add((live[at] as Placed).key, stored, pointer.isCompressed, pointer.seal);
          this.movedBytes += stored.length;
        }
        if (chunk.values.length === 0) return;
        await lasting.append(chunk, batch);
      } catch (error) {
        failure = error;
        return;
      }
      await writeDurably(batch);
    });
    if (failure !== undefined) throw failure;
  }

  /** The result is valid until the next call. */
  private async read({ number }: KnownFile, offset: number, length: number): Promise<Buffer> {
    const { files, limits } = this.parts;
    this.memory ??= Buffer.allocUnsafeSlow(limits.sliceBytes);
    const into = length <= this.memory.length ? this.memory : undefined;
    const bytes = await files.read(number, offset, length, into).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
    });
    if (bytes?.length !== length) throw new Error(`${nameOfFile(number)} is missing values that are still in use`);
    return bytes;
  }
}
