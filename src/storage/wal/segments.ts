/**
 * The files of the log: new ones are made, and those that no group needs any more go.
 *
 * Invariants:
 * 1. Segments go one after another from the front: a gap would look like damage.
 * 2. The file of a segment that goes may become another segment: to make a new one is as much to write as what is logged in it, and
 *    the disk makes everybody wait for that.
 * 3. A segment that does not read is kept, under another name.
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

/** Files that wait to be segments again. */
const maxSpares = 4;
/** Of a new segment while free space is low: enough for thousands of deletes. */
const smallSegmentBytes = 512 * 1024;

export class Segments {
  /** By number, ascending; the current one and the next are among them. */
  private readonly sizes = new Map<number, number>();
  private readonly damaged = new Set<number>();
  /** Segments whose files are as long as they should be and of this life: what stands in them has numbers below those to come. */
  private readonly reusable = new Set<number>();
  private readonly spares: string[] = [];
  private collecting = false;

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

  /** It is one of the log's from now on. */
  add({ sequence, sizeBytes }: Segment): void {
    this.sizes.set(sequence, sizeBytes);
    if (sizeBytes === this.options.segmentBytes) this.reusable.add(sequence);
  }

  /** Nothing more is written to it: it holds so many bytes. */
  end({ sequence, file }: Segment, bytes: number): void {
    this.sizes.set(sequence, bytes);
    void file.close().catch(() => {});
  }

  /** Batches from number `from` on are going to be in it. */
  async make(sequence: number, minBytes: number, from: number): Promise<Segment> {
    const { disk } = this;
    const { directory, segmentBytes } = this.options;
    const sizeBytes = Math.max(segmentBytes, minBytes);
    const spare = sizeBytes === segmentBytes ? this.spares.pop() : undefined;
    if (spare !== undefined) {
      try {
        return await reuseSegment(disk, directory, spare, { sequence, sizeBytes, from });
      } catch {
        // It holds nothing that matters.
        await disk.remove(spare);
      }
    }
    return newSegment(disk, this.options, sequence, minBytes);
  }

  /** Lets those before `oldest` go. Not to be called while it is under way. */
  async collect(oldest: number): Promise<void> {
    this.collecting = true;
    try {
      for (const sequence of [...this.sizes.keys()]) {
        if (sequence >= oldest) break;
        const path = segmentPath(this.options.directory, sequence);
        // Evidence is not deleted, but it must not stand in the way of the next start either.
        if (this.damaged.has(sequence)) await this.disk.rename(path, `${path}.damaged`);
        else if (this.reusable.has(sequence) && this.spares.length < maxSpares) await this.keepSpare(sequence, path);
        else await this.disk.remove(path);
        this.sizes.delete(sequence);
        this.reusable.delete(sequence);
      }
    } catch {
      // What stays behind holds nothing that matters; the next time it is tried again.
    }
    this.collecting = false;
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
  // What a failed attempt left behind.
  await disk.remove(path);
  const file = await disk.create(path, sizeBytes);
  await writeHeader(file, encodeSegmentHeader(sequence));
  return { sequence, path, file, sizeBytes };
}

/** Batches from number `from` on are going to be in it. It has its header before it has its name: it is never damage. */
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
