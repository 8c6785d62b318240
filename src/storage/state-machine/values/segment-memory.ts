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

export const standardSegmentBytes = 256 * 1024;
const slabBytes = 8 * 1024 * 1024;
/**
 * The maximum number of free segments kept outside slabs. Also, an empty slab is released only if the others have more
 * free pieces than this.
 */
const maxSpareSegments = 4;

type Slab = { readonly memory: ArrayBufferLike; readonly segmentCount: number; readonly freeSegments: Buffer[] };

export class SegmentMemory {
  /** Oldest first. */
  private slabs: Slab[] = [];
  private slabSegmentCount = 0;
  private freeSegmentCount = 0;
  private readonly spareSegments: Buffer[] = [];
  /** The current and the peak total size of the segments that are smaller than usual. */
  private smallSegmentBytes = 0;
  private peakSmallSegmentBytes = 0;

  /** The bytes that are allocated but not used by any segment. */
  get spareBytes(): number {
    return (this.freeSegmentCount + this.spareSegments.length) * standardSegmentBytes;
  }

  /** Allocates a segment of `bytes` for a cache of `cacheBytes`. */
  allocate(bytes: number, cacheBytes: number): Buffer {
    if (bytes < standardSegmentBytes) {
      this.smallSegmentBytes += bytes;
      this.peakSmallSegmentBytes = Math.max(this.peakSmallSegmentBytes, this.smallSegmentBytes);
    }
    if (bytes !== standardSegmentBytes) return Buffer.allocUnsafeSlow(bytes);
    if (this.freeSegmentCount === 0) this.addSlab(cacheBytes - this.peakSmallSegmentBytes);
    const segment =
      this.freeSegmentCount === 0
        ? undefined
        : this.slabs.find(({ freeSegments }) => freeSegments.length > 0)?.freeSegments.pop();
    if (segment === undefined) return this.spareSegments.pop() ?? Buffer.allocUnsafeSlow(standardSegmentBytes);
    this.freeSegmentCount--;
    return segment;
  }

  release(bytes: Buffer): void {
    if (bytes.length < standardSegmentBytes) this.smallSegmentBytes -= bytes.length;
    if (bytes.length !== standardSegmentBytes) return;
    const slab = this.slabs.find(({ memory }) => memory === bytes.buffer);
    if (slab === undefined) {
      if (this.spareSegments.length < maxSpareSegments) this.spareSegments.push(bytes);
      return;
    }
    slab.freeSegments.push(bytes);
    this.freeSegmentCount++;
    if (this.freeSegmentCount > maxSpareSegments) this.releaseEmptySlab();
  }

  private addSlab(maxTotalSlabBytes: number): void {
    const bytes = Math.min(slabBytes, maxTotalSlabBytes - this.slabSegmentCount * standardSegmentBytes);
    const segmentCount = Math.floor(bytes / standardSegmentBytes);
    if (segmentCount < 1) return;
    const slabBuffer = Buffer.allocUnsafeSlow(segmentCount * standardSegmentBytes);
    const freeSegments: Buffer[] = [];
    for (let end = slabBuffer.length; end > 0; end -= standardSegmentBytes)
      freeSegments.push(slabBuffer.subarray(end - standardSegmentBytes, end));
    this.slabs.push({ memory: slabBuffer.buffer, segmentCount, freeSegments });
    this.slabSegmentCount += segmentCount;
    this.freeSegmentCount += segmentCount;
  }

  private releaseEmptySlab(): void {
    const emptySlab = this.slabs.findLast(({ freeSegments, segmentCount }) => freeSegments.length === segmentCount);
    if (emptySlab === undefined || this.freeSegmentCount - emptySlab.segmentCount <= maxSpareSegments) return;
    this.slabs = this.slabs.filter((slab) => slab !== emptySlab);
    this.slabSegmentCount -= emptySlab.segmentCount;
    this.freeSegmentCount -= emptySlab.segmentCount;
  }
}
