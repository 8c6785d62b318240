/**
 * Manages the segment files of the log: creates new ones, and removes those that no group needs any more.
 *
 * Invariants:
 * 1. Segments are removed in order, from the front, because a gap would look like damage.
 * 2. The file of a removed segment may be recycled. Zero-filling a new one writes as many bytes as the log itself, and
 *    stalls other I/O.
 * 3. A damaged segment is kept under another name.
 * 4. A segment that only a reader needs is retained under the name of a spare file. Recovery reads every segment of the log,
 *    whereas it deletes those files unread.
 */
import { assert } from '../../base/index.js';
import type { Disk, DiskFile } from './disk.js';
import { encodeSegmentHeader } from './record.js';
import { type RecoveredSegment, segmentPath, sparePath } from './recover.js';
import type { WalOptions } from './types.js';

export type WalSegment = {
  readonly sequence: number;
  readonly path: string;
  readonly file: DiskFile;
  readonly sizeBytes: number;
};

/** A reader needs the segments from `sequence` on. */
type SegmentUser = { readonly sequence: number };

/** The maximum number of files kept for recycling. */
const maxSpareSegmentFiles = 4;
/** The size of a new segment while free space is low. It is enough for thousands of deletes. */
const smallSegmentBytes = 512 * 1024;

export class WalSegments {
  /** Segment sizes by sequence number, in ascending order, including the current and the next segment. */
  private readonly sizeBySequence = new Map<number, number>();
  private readonly damagedSequences = new Set<number>();
  /**
   * Segments that may be recycled. They have the standard size and were created by this process, so their batch numbers
   * are below all future ones.
   */
  private readonly reusableSequences = new Set<number>();
  private readonly sparePaths: string[] = [];
  private removalInProgress = false;
  private readonly readers = new Set<SegmentUser>();
  /** The sizes of the segments that are retained for readers, in ascending order. */
  private readonly retainedSizes = new Map<number, number>();
  private isRemovingRetained = false;

  constructor(
    private readonly disk: Disk,
    private readonly options: WalOptions,
    recoveredSegments: readonly RecoveredSegment[],
  ) {
    for (const { sequence, bytes, isDamaged } of recoveredSegments) {
      this.sizeBySequence.set(sequence, bytes);
      if (isDamaged) this.damagedSequences.add(sequence);
    }
  }

  get count(): number {
    return this.sizeBySequence.size;
  }

  get bytesOnDisk(): number {
    let totalBytes = 0;
    for (const bytes of this.sizeBySequence.values()) totalBytes += bytes;
    return totalBytes;
  }

  get isRemovingSegments(): boolean {
    return this.removalInProgress;
  }

  get retainedBytes(): number {
    let totalBytes = 0;
    for (const bytes of this.retainedSizes.values()) totalBytes += bytes;
    return totalBytes;
  }

  addReader(reader: SegmentUser): void {
    this.readers.add(reader);
  }

  removeReader(reader: SegmentUser): void {
    this.readers.delete(reader);
    void this.removeUnneededRetained();
  }

  private isNeededByReader(sequence: number): boolean {
    return [...this.readers].some((reader) => reader.sequence <= sequence);
  }

  /** The bytes that a finished segment holds. */
  sizeOf(sequence: number): number {
    return this.sizeBySequence.get(sequence) ?? this.retainedSizes.get(sequence) ?? 0;
  }

  /** Reads from a segment that a reader needs. */
  async read(sequence: number, offset: number, length: number): Promise<Buffer> {
    const { directory } = this.options;
    const openRetained = (): Promise<DiskFile> => this.disk.open(sparePath(directory, sequence));
    // The segment may be renamed while it is being opened.
    const file = await (this.retainedSizes.has(sequence)
      ? openRetained()
      : this.disk.open(segmentPath(directory, sequence)).catch(openRetained));
    try {
      return await file.read(offset, length);
    } finally {
      await file.close();
    }
  }

  /** Removes the retained segments that no reader needs any more. */
  async removeUnneededRetained(): Promise<void> {
    if (this.isRemovingRetained) return;
    this.isRemovingRetained = true;
    try {
      for (const sequence of this.retainedSizes.keys()) {
        if (this.isNeededByReader(sequence)) break;
        await this.disk.remove(sparePath(this.options.directory, sequence));
        this.retainedSizes.delete(sequence);
      }
    } catch {
      // The next collection tries again.
    }
    this.isRemovingRetained = false;
  }

  /** Registers a segment as part of the log. */
  add({ sequence, sizeBytes }: WalSegment): void {
    this.sizeBySequence.set(sequence, sizeBytes);
    if (sizeBytes === this.options.segmentBytes) this.reusableSequences.add(sequence);
  }

  /** Closes a finished segment that holds `bytes` bytes. */
  finishSegment({ sequence, file }: WalSegment, bytes: number): void {
    this.sizeBySequence.set(sequence, bytes);
    void file.close().catch(() => {});
  }

  /** Creates or recycles a segment that will hold batches numbered `minBatchNumber` and higher. */
  async createOrRecycle(sequence: number, minBytes: number, minBatchNumber: number): Promise<WalSegment> {
    const { disk } = this;
    const { directory, segmentBytes } = this.options;
    const sizeBytes = Math.max(segmentBytes, minBytes);
    const spareFilePath = sizeBytes === segmentBytes ? this.sparePaths.pop() : undefined;
    if (spareFilePath !== undefined) {
      try {
        return await reuseSegment(disk, directory, spareFilePath, { sequence, sizeBytes, minBatchNumber });
      } catch {
        // A spare file holds no live data.
        await disk.remove(spareFilePath);
      }
    }
    return newSegment(disk, this.options, sequence, minBytes);
  }

  /** Removes or recycles the segments before `oldestNeeded`. Calls must not overlap. */
  async removeBefore(oldestNeeded: number): Promise<void> {
    assert(!this.removalInProgress, 'segments are removed by one collection at a time, in order');
    this.removalInProgress = true;
    try {
      for (const sequence of [...this.sizeBySequence.keys()]) {
        if (sequence >= oldestNeeded) break;
        const path = segmentPath(this.options.directory, sequence);
        // A damaged segment is kept as evidence, but renamed so that the next start ignores it.
        if (this.damagedSequences.has(sequence)) await this.disk.rename(path, `${path}.damaged`);
        else if (this.isNeededByReader(sequence)) await this.retainForReaders(sequence, path);
        else if (this.reusableSequences.has(sequence) && this.sparePaths.length < maxSpareSegmentFiles)
          await this.keepSpare(sequence, path);
        else await this.disk.remove(path);
        this.sizeBySequence.delete(sequence);
        this.reusableSequences.delete(sequence);
      }
    } catch {
      // A failed removal is harmless: the segments that are left hold no live data, and the next collection tries
      // again.
    }
    this.removalInProgress = false;
    await this.removeUnneededRetained();
  }

  private async retainForReaders(sequence: number, path: string): Promise<void> {
    await this.disk.rename(path, sparePath(this.options.directory, sequence));
    this.retainedSizes.set(sequence, this.sizeOf(sequence));
  }

  private async keepSpare(sequence: number, path: string): Promise<void> {
    const spareFilePath = sparePath(this.options.directory, sequence);
    await this.disk.rename(path, spareFilePath);
    this.sparePaths.push(spareFilePath);
  }
}

/** A new file of at least `minBytes`. It is smaller than usual while free space is low. */
export function newSegment(disk: Disk, options: WalOptions, sequence: number, minBytes: number): Promise<WalSegment> {
  const { directory, segmentBytes, space } = options;
  const standardBytes = Math.max(segmentBytes, minBytes);
  if (space === undefined) return createSegment(disk, directory, sequence, standardBytes);
  return space.hasFreeSpaceFor(standardBytes).then((hasSpare) => {
    const sizeBytes = hasSpare ? standardBytes : Math.max(minBytes, Math.min(segmentBytes, smallSegmentBytes));
    return space.lend(sizeBytes, () => createSegment(disk, directory, sequence, sizeBytes));
  });
}

async function createSegment(disk: Disk, directory: string, sequence: number, sizeBytes: number): Promise<WalSegment> {
  const path = segmentPath(directory, sequence);
  // A failed attempt may have left a file behind.
  await disk.remove(path);
  const file = await disk.create(path, sizeBytes);
  await writeHeader(file, encodeSegmentHeader(sequence));
  return { sequence, path, file, sizeBytes };
}

/**
 * Recycles a spare file for batches numbered `minBatchNumber` and higher. The header is written before the rename, so a crash
 * never looks like damage.
 */
async function reuseSegment(
  disk: Disk,
  directory: string,
  spareFilePath: string,
  {
    sequence,
    sizeBytes,
    minBatchNumber,
  }: { readonly sequence: number; readonly sizeBytes: number; readonly minBatchNumber: number },
): Promise<WalSegment> {
  const spareFile = await disk.open(spareFilePath);
  try {
    await writeHeader(spareFile, encodeSegmentHeader(sequence, minBatchNumber));
  } finally {
    await spareFile.close();
  }
  const path = segmentPath(directory, sequence);
  await disk.rename(spareFilePath, path);
  return { sequence, path, file: await disk.open(path), sizeBytes };
}

function writeHeader(file: DiskFile, header: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    file.writeDurably([header], 0, (error) => (error === undefined ? resolve() : reject(error)));
  });
}
