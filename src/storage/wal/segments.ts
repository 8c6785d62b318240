/**
 * Manages the segment files of the log: creates new ones, and removes those that no group needs any more.
 *
 * Invariants:
 * 1. Segments are removed in order, from the front, because a gap would look like damage.
 * 2. The file of a removed segment may be recycled. Zero-filling a new one writes as many bytes as the log itself, and
 *    stalls other I/O.
 * 3. A damaged segment is kept under another name.
 * 4. A segment that only a reader needs is retained under the name of a spare file. Recovery loads the whole log into memory,
 *    whereas it deletes those files unread.
 */
import type { Disk, DiskFile } from './disk.js';
import { encodeSegmentHeader } from './record.js';
import { type RecoveredSegment, segmentPath, sparePath } from './recover.js';
import type { WalOptions } from './types.js';

export type Segment = {
  readonly sequence: number;
  readonly path: string;
  readonly file: DiskFile;
  readonly sizeBytes: number;
};

/** A reader needs the segments from `sequence` on. */
type Reader = { readonly sequence: number };

/** The maximum number of files kept for recycling. */
const maxSpares = 4;
/** The size of a new segment while free space is low. It is enough for thousands of deletes. */
const smallSegmentBytes = 512 * 1024;

export class Segments {
  /** Segment sizes by sequence number, in ascending order, including the current and the next segment. */
  private readonly sizes = new Map<number, number>();
  private readonly damaged = new Set<number>();
  /**
   * Segments that may be recycled. They have the standard size and were created by this process, so their batch numbers
   * are below all future ones.
   */
  private readonly reusable = new Set<number>();
  private readonly spares: string[] = [];
  private collecting = false;
  private readonly readers = new Set<Reader>();
  /** The sizes of the segments that are retained for readers, in ascending order. */
  private readonly retained = new Map<number, number>();
  private isRemovingRetained = false;

  constructor(
    private readonly disk: Disk,
    private readonly options: WalOptions,
    found: readonly RecoveredSegment[],
  ) {
    for (const { sequence, bytes, isDamaged } of found) {
      this.sizes.set(sequence, bytes);
      if (isDamaged) this.damaged.add(sequence);
    }
  }

  get count(): number {
    return this.sizes.size;
  }

  get bytesOnDisk(): number {
    let total = 0;
    for (const bytes of this.sizes.values()) total += bytes;
    return total;
  }

  get isCollecting(): boolean {
    return this.collecting;
  }

  get retainedBytes(): number {
    let total = 0;
    for (const bytes of this.retained.values()) total += bytes;
    return total;
  }

  addReader(reader: Reader): void {
    this.readers.add(reader);
  }

  removeReader(reader: Reader): void {
    this.readers.delete(reader);
    void this.removeRetained();
  }

  private isNeededByReader(sequence: number): boolean {
    return [...this.readers].some((reader) => reader.sequence <= sequence);
  }

  /** The bytes that a finished segment holds. */
  sizeOf(sequence: number): number {
    return this.sizes.get(sequence) ?? this.retained.get(sequence) ?? 0;
  }

  /** Reads from a segment that a reader needs. */
  async read(sequence: number, offset: number, length: number): Promise<Buffer> {
    const { directory } = this.options;
    const openRetained = (): Promise<DiskFile> => this.disk.open(sparePath(directory, sequence));
    // The segment may be renamed while it is being opened.
    const file = await (this.retained.has(sequence)
      ? openRetained()
      : this.disk.open(segmentPath(directory, sequence)).catch(openRetained));
    try {
      return await file.read(offset, length);
    } finally {
      await file.close();
    }
  }

  /** Removes the retained segments that no reader needs any more. */
  async removeRetained(): Promise<void> {
    if (this.isRemovingRetained) return;
    this.isRemovingRetained = true;
    try {
      for (const sequence of this.retained.keys()) {
        if (this.isNeededByReader(sequence)) break;
        await this.disk.remove(sparePath(this.options.directory, sequence));
        this.retained.delete(sequence);
      }
    } catch {
      // The next collection tries again.
    }
    this.isRemovingRetained = false;
  }

  /** Registers a segment as part of the log. */
  add({ sequence, sizeBytes }: Segment): void {
    this.sizes.set(sequence, sizeBytes);
    if (sizeBytes === this.options.segmentBytes) this.reusable.add(sequence);
  }

  /** Closes a finished segment that holds `bytes` bytes. */
  end({ sequence, file }: Segment, bytes: number): void {
    this.sizes.set(sequence, bytes);
    void file.close().catch(() => {});
  }

  /** Creates or recycles a segment that will hold batches numbered `from` and higher. */
  async make(sequence: number, minBytes: number, from: number): Promise<Segment> {
    const { disk } = this;
    const { directory, segmentBytes } = this.options;
    const sizeBytes = Math.max(segmentBytes, minBytes);
    const spare = sizeBytes === segmentBytes ? this.spares.pop() : undefined;
    if (spare !== undefined) {
      try {
        return await reuseSegment(disk, directory, spare, { sequence, sizeBytes, from });
      } catch {
        // A spare file holds no live data.
        await disk.remove(spare);
      }
    }
    return newSegment(disk, this.options, sequence, minBytes);
  }

  /** Removes or recycles the segments before `oldest`. Calls must not overlap. */
  async collect(oldest: number): Promise<void> {
    this.collecting = true;
    try {
      for (const sequence of [...this.sizes.keys()]) {
        if (sequence >= oldest) break;
        const path = segmentPath(this.options.directory, sequence);
        // A damaged segment is kept as evidence, but renamed so that the next start ignores it.
        if (this.damaged.has(sequence)) await this.disk.rename(path, `${path}.damaged`);
        else if (this.isNeededByReader(sequence)) await this.retain(sequence, path);
        else if (this.reusable.has(sequence) && this.spares.length < maxSpares) await this.keepSpare(sequence, path);
        else await this.disk.remove(path);
        this.sizes.delete(sequence);
        this.reusable.delete(sequence);
      }
    } catch {
      // A failed removal is harmless: the segments that are left hold no live data, and the next collection tries
      // again.
    }
    this.collecting = false;
    await this.removeRetained();
  }

  private async retain(sequence: number, path: string): Promise<void> {
    await this.disk.rename(path, sparePath(this.options.directory, sequence));
    this.retained.set(sequence, this.sizeOf(sequence));
  }

  private async keepSpare(sequence: number, path: string): Promise<void> {
    const spare = sparePath(this.options.directory, sequence);
    await this.disk.rename(path, spare);
    this.spares.push(spare);
  }
}

/** A new file of at least `minBytes`. It is smaller than usual while free space is low. */
export function newSegment(disk: Disk, options: WalOptions, sequence: number, minBytes: number): Promise<Segment> {
  const { directory, segmentBytes, space } = options;
  const usualBytes = Math.max(segmentBytes, minBytes);
  if (space === undefined) return createSegment(disk, directory, sequence, usualBytes);
  return space.hasSpare(usualBytes).then((hasSpare) => {
    const sizeBytes = hasSpare ? usualBytes : Math.max(minBytes, Math.min(segmentBytes, smallSegmentBytes));
    return space.lend(sizeBytes, () => createSegment(disk, directory, sequence, sizeBytes));
  });
}

async function createSegment(disk: Disk, directory: string, sequence: number, sizeBytes: number): Promise<Segment> {
  const path = segmentPath(directory, sequence);
  // A failed attempt may have left a file behind.
  await disk.remove(path);
  const file = await disk.create(path, sizeBytes);
  await writeHeader(file, encodeSegmentHeader(sequence));
  return { sequence, path, file, sizeBytes };
}

/**
 * Recycles a spare file for batches numbered `from` and higher. The header is written before the rename, so a crash
 * never looks like damage.
 */
async function reuseSegment(
  disk: Disk,
  directory: string,
  spare: string,
  { sequence, sizeBytes, from }: { readonly sequence: number; readonly sizeBytes: number; readonly from: number },
): Promise<Segment> {
  const old = await disk.open(spare);
  try {
    await writeHeader(old, encodeSegmentHeader(sequence, from));
  } finally {
    await old.close();
  }
  const path = segmentPath(directory, sequence);
  await disk.rename(spare, path);
  return { sequence, path, file: await disk.open(path), sizeBytes };
}

function writeHeader(file: DiskFile, header: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    file.writeDurably([header], 0, (error) => (error === undefined ? resolve() : reject(error)));
  });
}
