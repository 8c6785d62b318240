/**
 * Allocates the segments of the value arena. Segments of the usual size are pieces of large allocations (slabs), and
 * are reused. The operating system may back a slab with huge pages, which helps because lookups are spread all over it
 * (docs/performance.md). Other segments are allocated individually.
 *
 * Invariants:
 * 1. The slabs together are no larger than the cache was when the last one was allocated.
 * 2. A piece comes from the oldest slab that has a free one. So newer slabs drain when fewer pieces are needed, and are
 *    released.
 * 3. The peak size of the smaller segments is deducted from the limit for slabs. The C library keeps their memory when
 *    they are freed, in gaps that hold a segment but not a slab.
 */

export const usualSegmentBytes = 256 * 1024;
const slabBytes = 8 * 1024 * 1024;
/**
 * The maximum number of free segments kept outside slabs. Also, an empty slab is released only if the others have more
 * free pieces than this.
 */
const maxSpare = 4;

type Slab = { readonly memory: ArrayBufferLike; readonly pieces: number; readonly free: Buffer[] };

export class SegmentMemory {
  /** Oldest first. */
  private slabs: Slab[] = [];
  private slabPieces = 0;
  private freePieces = 0;
  private readonly spare: Buffer[] = [];
  /** The current and the peak total size of the segments that are smaller than usual. */
  private smallerBytes = 0;
  private peakSmallerBytes = 0;

  /** The bytes that are allocated but not used by any segment. */
  get spareBytes(): number {
    return (this.freePieces + this.spare.length) * usualSegmentBytes;
  }

  /** Allocates a segment of `bytes` for a cache of `cacheBytes`. */
  take(bytes: number, cacheBytes: number): Buffer {
    if (bytes < usualSegmentBytes) {
      this.smallerBytes += bytes;
      this.peakSmallerBytes = Math.max(this.peakSmallerBytes, this.smallerBytes);
    }
    if (bytes !== usualSegmentBytes) return Buffer.allocUnsafeSlow(bytes);
    if (this.freePieces === 0) this.addSlab(cacheBytes - this.peakSmallerBytes);
    const piece = this.freePieces === 0 ? undefined : this.slabs.find(({ free }) => free.length > 0)?.free.pop();
    if (piece === undefined) return this.spare.pop() ?? Buffer.allocUnsafeSlow(usualSegmentBytes);
    this.freePieces--;
    return piece;
  }

  giveBack(bytes: Buffer): void {
    if (bytes.length < usualSegmentBytes) this.smallerBytes -= bytes.length;
    if (bytes.length !== usualSegmentBytes) return;
    const slab = this.slabs.find(({ memory }) => memory === bytes.buffer);
    if (slab === undefined) {
      if (this.spare.length < maxSpare) this.spare.push(bytes);
      return;
    }
    slab.free.push(bytes);
    this.freePieces++;
    if (this.freePieces > maxSpare) this.releaseEmptySlab();
  }

  private addSlab(maxBytesOfSlabs: number): void {
    const bytes = Math.min(slabBytes, maxBytesOfSlabs - this.slabPieces * usualSegmentBytes);
    const pieces = Math.floor(bytes / usualSegmentBytes);
    if (pieces < 1) return;
    const whole = Buffer.allocUnsafeSlow(pieces * usualSegmentBytes);
    const free: Buffer[] = [];
    for (let end = whole.length; end > 0; end -= usualSegmentBytes)
      free.push(whole.subarray(end - usualSegmentBytes, end));
    this.slabs.push({ memory: whole.buffer, pieces, free });
    this.slabPieces += pieces;
    this.freePieces += pieces;
  }

  private releaseEmptySlab(): void {
    const empty = this.slabs.findLast(({ free, pieces }) => free.length === pieces);
    if (empty === undefined || this.freePieces - empty.pieces <= maxSpare) return;
    this.slabs = this.slabs.filter((slab) => slab !== empty);
    this.slabPieces -= empty.pieces;
    this.freePieces -= empty.pieces;
  }
}
