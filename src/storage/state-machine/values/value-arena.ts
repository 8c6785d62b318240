/**
 * The off-heap memory of the value table: a log of segments that are filled in order and recycled oldest first. When a
 * segment is recycled, some records move to the newest one: all that are not in the engine yet and, up to half a
 * segment, those used since they were placed (FIFO with a second chance). V8 has nothing to collect here. A bucket may
 * have its own share of the cache (a `CachePartition`), with its own segments.
 *
 *   record = encoded bytes:u32, flags and data key bytes:u32, dirty set:u32, index in it:u32, data key, value as in the engine
 *
 * Invariants:
 * 1. A record is moved or evicted only while another is added, or by `trim` and `setShares`.
 * 2. An unwritten record is never evicted, however much memory that takes.
 * 3. References do not limit the number of segments. Every replica caches the same writes, so a limit here would stop
 *    them all.
 * 4. Adding a record makes space for it, because no `trim` follows a read.
 */
import { assert, type BucketId } from '../../../base/index.js';
import { bucketOfDataKey } from '../records/keys.js';
import { SegmentMemory, standardSegmentBytes } from './segment-memory.js';

/**
 * `Added` means that the key's entry in the ordered index may be missing or stale, so the next write must include it.
 * For `Kept`, see `RetainedRecords`.
 */
export const RecordFlag = { Used: 1, Deleted: 2, Superseded: 4, Added: 8, Kept: 16 } as const;

/** The size of a record's header, which precedes its key and value. */
const recordHeaderBytes = 16;
const encodedBytesField = 0;
const keyBytesField = 1;
const dirtySetField = 2;
const dirtyIndexField = 3;
const flagsShift = 24;
const maxKeyBytes = (1 << flagsShift) - 1;

/** A reference is the segment's number times this, plus the word offset of the record. It may exceed 32 bits. */
const segmentWords = standardSegmentBytes / 4;
const minSegmentBytes = 512;
/** The number of segments in a partition, unless that would make them larger than the usual size. */
const targetSegmentCount = 16;
/** A record larger than 1/`largeRecordDivisor` of a segment gets a segment of its own. */
const largeRecordDivisor = 8;
/**
 * Replaces `largeRecordDivisor` for segments of the usual size, whose memory is reused. Up to a third of such a segment may then
 * stay empty.
 */
const standardLargeRecordDivisor = 2;
/**
 * The maximum number of segments recycled for one new segment; a smaller one counts in proportion. One is enough unless
 * many records are moved.
 */
const maxRecycledSegments = 4;
/** The average memory of a record in `KeyHashIndex`. */
const slotBytesPerRecord = 32;
/** The heap size of a segment's objects. It is charged to a record that has a segment to itself. */
const heapBytesPerSegment = 512;
/**
 * Record overhead beyond this share of the cache counts against the cache's size. Only tiny records and tiny bucket
 * shares have that much overhead.
 */
const uncountedOverheadShare = 0.25;
const minUncountedOverheadBytes = 256 * 1024;
/** One `trim` stops after this many records, so that shrinking a large cache does not stall the node. */
const maxTrimmedRecords = 65_536;
/** The maximum fraction of the cache that all buckets with their own share may take together. */
const maxDedicatedShare = 0.9;

export class ArenaSegment {
  readonly words: Int32Array;
  /** Bytes in use. */
  usedBytes = 0;
  /** The number of records, including superseded ones. */
  recordCount = 0;
  /** The next newer segment of its partition. */
  next: ArenaSegment | undefined;

  constructor(
    readonly number: number,
    readonly bytes: Buffer,
    readonly isLarge: boolean,
  ) {
    this.words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2);
  }

  /** The heap overhead that is charged to each record of this segment. */
  get heapBytesPerRecord(): number {
    return this.isLarge ? heapBytesPerSegment : 0;
  }

  get overheadPerRecord(): number {
    return slotBytesPerRecord + this.heapBytesPerRecord;
  }

  encodedBytes(wordOffset: number): number {
    return this.words[wordOffset + encodedBytesField] as number;
  }

  keyBytes(wordOffset: number): number {
    return (this.words[wordOffset + keyBytesField] as number) & maxKeyBytes;
  }

  hasFlag(wordOffset: number, flag: number): boolean {
    return (((this.words[wordOffset + keyBytesField] as number) >>> flagsShift) & flag) !== 0;
  }

  setFlag(wordOffset: number, flag: number): void {
    this.words[wordOffset + keyBytesField] = (this.words[wordOffset + keyBytesField] as number) | (flag << flagsShift);
  }

  clearFlag(wordOffset: number, flag: number): void {
    this.words[wordOffset + keyBytesField] = (this.words[wordOffset + keyBytesField] as number) & ~(flag << flagsShift);
  }

  /** The number of the dirty set in which the record waits to be written, or 0 if the engine already has it. */
  dirtySetId(wordOffset: number): number {
    return this.words[wordOffset + dirtySetField] as number;
  }

  /**
   * Whether recycling would copy every record and free little. While the engine is behind, that is true of much of the
   * cache, after every batch.
   */
  get isFullOfUnwrittenRecords(): boolean {
    for (let offset = 0; offset < this.usedBytes; offset += this.recordBytes(offset >>> 2))
      if (this.dirtySetId(offset >>> 2) === 0 || this.hasFlag(offset >>> 2, RecordFlag.Superseded)) return false;
    return 2 * this.usedBytes > this.bytes.length;
  }

  /** The record's index in its dirty set. */
  dirtyIndex(wordOffset: number): number {
    return this.words[wordOffset + dirtyIndexField] as number;
  }

  setDirtySet(wordOffset: number, dirtySetId: number, dirtyIndex: number): void {
    this.words[wordOffset + dirtySetField] = dirtySetId;
    this.words[wordOffset + dirtyIndexField] = dirtyIndex;
  }

  initRecord(wordOffset: number, keyBytes: number, encodedBytes: number): void {
    assert(keyBytes <= maxKeyBytes, 'a key must be smaller than 16 MiB');
    this.words[wordOffset + encodedBytesField] = encodedBytes;
    this.words[wordOffset + keyBytesField] = keyBytes;
    this.setDirtySet(wordOffset, 0, 0);
  }

  /** The byte offset of the data key. */
  keyOffset(wordOffset: number): number {
    return 4 * wordOffset + recordHeaderBytes;
  }

  /** The byte offset of the encoded value. */
  valueOffset(wordOffset: number): number {
    return 4 * wordOffset + recordHeaderBytes + this.keyBytes(wordOffset);
  }

  dataKey(wordOffset: number): Buffer {
    const offset = this.keyOffset(wordOffset);
    return this.bytes.subarray(offset, offset + this.keyBytes(wordOffset));
  }

  encoded(wordOffset: number): Buffer {
    const offset = this.valueOffset(wordOffset);
    return this.bytes.subarray(offset, offset + this.encodedBytes(wordOffset));
  }

  recordBytes(wordOffset: number): number {
    return recordBytes(this.keyBytes(wordOffset), this.encodedBytes(wordOffset));
  }
}

/** The size of a record, rounded up to whole words. */
export const recordBytes = (keyBytes: number, encodedBytes: number): number =>
  (recordHeaderBytes + keyBytes + encodedBytes + 3) & ~3;

export const referenceTo = (segmentNumber: number, wordOffset: number): number =>
  segmentNumber * segmentWords + wordOffset;
export const segmentNumberOf = (recordRef: number): number => (recordRef / segmentWords) | 0;
export const wordOffsetOf = (recordRef: number): number => recordRef & (segmentWords - 1);

/** A share of the cache: a queue of segments. */
class CachePartition {
  oldestSegment: ArenaSegment | undefined;
  private lastSegment: ArenaSegment | undefined;
  /** The segment that is being filled. */
  activeSegment: ArenaSegment | undefined;
  segmentCount = 0;
  bytes = 0;
  private overheadBytes = 0;
  capacity = 0;
  /** The limit for the segments and the overhead of their records together. */
  private maxFootprint = 0;

  /** Sets the partition's capacity within a cache of `cacheBytes`. */
  resize(capacity: number, cacheBytes: number): void {
    this.capacity = capacity;
    this.maxFootprint =
      capacity * (1 + Math.max(uncountedOverheadShare, minUncountedOverheadBytes / Math.max(1, cacheBytes)));
  }

  /**
   * The size of the next segment. A partition that unwritten records have grown far beyond its capacity gets larger
   * segments.
   */
  get segmentBytes(): number {
    const bytes = Math.floor(Math.max(this.capacity, this.bytes / targetSegmentCount) / targetSegmentCount);
    return Math.min(standardSegmentBytes, Math.max(minSegmentBytes, bytes)) & ~3;
  }

  /**
   * The overhead of the records in `activeSegment` counts only once that segment is full. Otherwise `trim`, which gives no
   * second chance, would evict while a segment is being filled.
   */
  get isOverfull(): boolean {
    const overheadBytes = this.overheadBytes - (this.activeSegment?.recordCount ?? 0) * slotBytesPerRecord;
    return this.bytes > this.capacity || this.bytes + overheadBytes > this.maxFootprint;
  }

  push(segment: ArenaSegment): void {
    if (this.lastSegment === undefined) this.oldestSegment = segment;
    else this.lastSegment.next = segment;
    this.lastSegment = segment;
    this.segmentCount++;
    this.overheadBytes += segment.recordCount * segment.overheadPerRecord;
    this.bytes += segment.bytes.length;
  }

  removeOldest(segment: ArenaSegment): void {
    this.oldestSegment = segment.next;
    segment.next = undefined;
    if (this.lastSegment === segment) this.lastSegment = undefined;
    if (this.activeSegment === segment) this.activeSegment = undefined;
    this.segmentCount--;
    this.overheadBytes -= segment.recordCount * segment.overheadPerRecord;
    this.bytes -= segment.bytes.length;
  }

  /** Takes over the segments of a partition that is removed. They are recycled first. */
  prepend(removedPartition: CachePartition): void {
    if (removedPartition.lastSegment === undefined) return;
    removedPartition.lastSegment.next = this.oldestSegment;
    this.oldestSegment = removedPartition.oldestSegment;
    this.lastSegment ??= removedPartition.lastSegment;
    this.segmentCount += removedPartition.segmentCount;
    this.overheadBytes += removedPartition.overheadBytes;
    this.bytes += removedPartition.bytes;
  }

  /** Reserves a record at the end of one of the partition's segments, and returns its reference. */
  append(segment: ArenaSegment, bytes: number): number {
    const wordOffset = segment.usedBytes >>> 2;
    segment.usedBytes += bytes;
    segment.recordCount++;
    this.overheadBytes += segment.overheadPerRecord;
    return referenceTo(segment.number, wordOffset);
  }
}

/** The callbacks through which the arena reports moved and evicted records. */
type RecordOwner = {
  /** The record was copied to `newRef`. Both copies are readable during the call. */
  onMoved(oldRef: number, newRef: number): void;
  /** The record is about to be evicted. */
  onEvicted(recordRef: number): void;
  /** Whether records of the bucket may be `Kept`. */
  hasPolicy?(bucketId: BucketId): boolean;
  /** For a record with the `Kept` flag: whether a policy still retains it. */
  isRetained?(recordRef: number): boolean;
};

export class ValueArena {
  private readonly sharedPartition = new CachePartition();
  private readonly dedicatedPartitions = new Map<BucketId, CachePartition>();
  /** The segments by number. Number 0 is unused, so that no reference is 0. */
  private readonly segments: (ArenaSegment | undefined)[] = [undefined];
  private readonly freeSegmentNumbers: number[] = [];
  private readonly memory = new SegmentMemory();
  private isRecycling = false;
  /** Set while `trim` has not caught up with partitions that became smaller. */
  private isShrinking = false;
  /** The remaining budget of `trim`. */
  private trimBudgetRecords = 0;
  private shares: ReadonlyMap<BucketId, number> = new Map();

  constructor(
    private cacheBytes: number,
    private readonly owner: RecordOwner,
  ) {
    this.sharedPartition.resize(cacheBytes, cacheBytes);
  }

  get bytes(): number {
    let bytes = this.sharedPartition.bytes;
    for (const partition of this.dedicatedPartitions.values()) bytes += partition.bytes;
    return bytes;
  }

  /** The bytes that are allocated but not used by any segment. */
  get spareBytes(): number {
    return this.memory.spareBytes;
  }

  segmentOf(recordRef: number): ArenaSegment {
    return this.segments[segmentNumberOf(recordRef)] as ArenaSegment;
  }

  segmentByNumber(number: number): ArenaSegment {
    return this.segments[number] as ArenaSegment;
  }

  private partitionOf(bucketId: BucketId): CachePartition {
    if (this.dedicatedPartitions.size === 0) return this.sharedPartition;
    return this.dedicatedPartitions.get(bucketId) ?? this.sharedPartition;
  }

  /** Whether a record of this size fits into the capacity of the bucket's partition. */
  hasSpaceFor(bucketId: BucketId, bytes: number): boolean {
    return bytes <= this.partitionOf(bucketId).capacity;
  }

  /** The capacity of the partition that holds the bucket's records. */
  capacityOf(bucketId: BucketId): number {
    return this.partitionOf(bucketId).capacity;
  }

  /** Changes the size of the cache. */
  resize(cacheBytes: number): void {
    if (cacheBytes === this.cacheBytes) return;
    this.cacheBytes = cacheBytes;
    this.setShares(this.shares);
  }

  /**
   * Sets the fraction of the cache that each of these buckets has to itself. The other buckets share the rest, which is
   * at least a tenth. Cached records stay where they are, and age out as usual.
   */
  setShares(shares: ReadonlyMap<BucketId, number>): void {
    this.shares = shares;
    const totalShare = [...shares.values()].reduce((sum, share) => sum + share, 0);
    const scale = totalShare > maxDedicatedShare ? maxDedicatedShare / totalShare : 1;
    for (const [id, partition] of this.dedicatedPartitions) {
      if (shares.has(id)) continue;
      this.dedicatedPartitions.delete(id);
      this.sharedPartition.prepend(partition);
    }
    let remainingBytes = this.cacheBytes;
    for (const [id, share] of shares) {
      const bytes = Math.floor(this.cacheBytes * share * scale);
      remainingBytes -= bytes;
      const partition = this.dedicatedPartitions.get(id) ?? new CachePartition();
      partition.resize(bytes, this.cacheBytes);
      this.dedicatedPartitions.set(id, partition);
    }
    this.sharedPartition.resize(remainingBytes, this.cacheBytes);
    this.isShrinking = true;
    this.trim();
  }

  /** Reserves a record for the bucket, and returns its reference. The caller writes its content. */
  add(bucketId: BucketId, bytes: number): number {
    // Shrinking continues here, because reads add records too, and no `trim` follows a read.
    if (this.isShrinking) this.trim(bytes / recordHeaderBytes);
    const partition = this.partitionOf(bucketId);
    const { segmentBytes } = partition;
    if (bytes * largeRecordDivisor > segmentBytes && !this.sharesSegment(bucketId, bytes, segmentBytes)) {
      const segment = this.newSegment(partition, bytes, true);
      const recordRef = partition.append(segment, bytes);
      this.makeSpaceFor(partition, segment);
      return recordRef;
    }
    for (let isFirst = true; ; isFirst = false) {
      const { activeSegment } = partition;
      if (activeSegment !== undefined && activeSegment.usedBytes + bytes <= activeSegment.bytes.length)
        return partition.append(activeSegment, bytes);
      partition.activeSegment = this.newSegment(partition, partition.segmentBytes, false);
      // Moved records may fill the new segment. The next iteration then adds another, empty one.
      if (isFirst) this.makeSpaceFor(partition, partition.activeSegment);
    }
  }

  /**
   * Whether a large record still shares a segment with others. In a bucket with a cache eviction policy it does not:
   * the gaps would keep the records that the policy retains from fitting into the bucket's share.
   */
  private sharesSegment(bucketId: BucketId, bytes: number, segmentBytes: number): boolean {
    const fits = segmentBytes === standardSegmentBytes && bytes * standardLargeRecordDivisor <= segmentBytes;
    return fits && this.owner.hasPolicy?.(bucketId) !== true;
  }

  private newSegment(partition: CachePartition, size: number, isLarge: boolean): ArenaSegment {
    const number = this.freeSegmentNumbers.pop() ?? this.segments.length;
    const segment = new ArenaSegment(number, this.memory.allocate(size, this.cacheBytes), isLarge);
    this.segments[number] = segment;
    partition.push(segment);
    return segment;
  }

  /** Recycles segments beyond the capacity, after unwritten records were written or a partition became smaller. */
  trim(recordCount = maxTrimmedRecords): void {
    if (this.isRecycling) return;
    // A segment is recycled as a whole, so the last call may have exceeded its budget.
    this.trimBudgetRecords = Math.min(0, this.trimBudgetRecords) + recordCount;
    if (this.trimBudgetRecords <= 0) return;
    this.trimPartition(this.sharedPartition, this.sharedPartition.segmentCount);
    let isIncomplete = false;
    for (const [id, partition] of this.dedicatedPartitions) {
      // Limits the work for a bucket with a cache eviction policy, whose retained records are copied and may fill most
      // of its share.
      const maxSegments = this.owner.hasPolicy?.(id) === true ? targetSegmentCount : partition.segmentCount;
      this.trimPartition(partition, Math.min(maxSegments, partition.segmentCount));
      isIncomplete ||= maxSegments < partition.segmentCount && partition.bytes > partition.capacity;
    }
    if (this.trimBudgetRecords > 0 && !isIncomplete) this.isShrinking = false;
  }

  /** Recycles up to `maxSegments` segments. Used records get no second chance. */
  private trimPartition(partition: CachePartition, maxSegments: number): void {
    this.isRecycling = true;
    for (let remainingSegments = maxSegments; remainingSegments > 0 && partition.isOverfull; remainingSegments--) {
      const { oldestSegment } = partition;
      if (oldestSegment === undefined || this.trimBudgetRecords <= 0) break;
      this.trimBudgetRecords -= oldestSegment.recordCount;
      this.recycleSegment(partition, oldestSegment, false);
    }
    this.isRecycling = false;
  }

  private makeSpaceFor(partition: CachePartition, newSegment: ArenaSegment): void {
    // Moving records may itself need a new segment, which must not recurse.
    if (this.isRecycling) return;
    this.isRecycling = true;
    // A second chance frees nothing of a large record's segment, so a cache of used ones would grow with every read.
    const wasWithinCapacity = partition.bytes - newSegment.bytes.length <= partition.capacity;
    for (let remainingSegments = maxRecycledSegments; remainingSegments > 0 && partition.isOverfull;) {
      const segment = partition.oldestSegment;
      if (segment === undefined || segment === newSegment) break;
      const keepsUsed = wasWithinCapacity || !segment.isLarge;
      // Keeping a large record copies nothing. An unwritten one still counts, since the whole partition may be unwritten.
      const isFree = segment.isLarge && segment.dirtySetId(0) === 0 && this.shouldKeep(segment, 0, keepsUsed);
      if (!isFree) remainingSegments -= Math.min(1, segment.bytes.length / newSegment.bytes.length);
      this.recycleSegment(partition, segment, keepsUsed);
    }
    this.isRecycling = false;
  }

  private recycleSegment(partition: CachePartition, segment: ArenaSegment, keepsUsed: boolean): void {
    partition.removeOldest(segment);
    if (segment.isLarge ? this.shouldKeep(segment, 0, keepsUsed) : segment.isFullOfUnwrittenRecords) {
      segment.clearFlag(0, RecordFlag.Used);
      partition.push(segment);
      return;
    }
    let moveBudgetBytes = segment.bytes.length / 2;
    for (let offset = 0; offset < segment.usedBytes;) {
      const wordOffset = offset >>> 2;
      const bytes = segment.recordBytes(wordOffset);
      const recordRef = referenceTo(segment.number, wordOffset);
      offset += bytes;
      if (this.shouldKeep(segment, wordOffset, keepsUsed && bytes <= moveBudgetBytes)) {
        moveBudgetBytes -= bytes;
        this.move(segment, wordOffset, bytes, recordRef);
      } else this.owner.onEvicted(recordRef);
    }
    this.segments[segment.number] = undefined;
    this.freeSegmentNumbers.push(segment.number);
    this.memory.release(segment.bytes);
  }

  private shouldKeep(segment: ArenaSegment, wordOffset: number, keepsUsed: boolean): boolean {
    if (segment.hasFlag(wordOffset, RecordFlag.Superseded)) return false;
    if (
      segment.hasFlag(wordOffset, RecordFlag.Kept) &&
      this.owner.isRetained?.(referenceTo(segment.number, wordOffset))
    )
      return true;
    return segment.dirtySetId(wordOffset) !== 0 || (keepsUsed && segment.hasFlag(wordOffset, RecordFlag.Used));
  }

  private move(segment: ArenaSegment, wordOffset: number, bytes: number, oldRef: number): void {
    const newRef = this.add(bucketOfDataKey(segment.bytes, segment.keyOffset(wordOffset)), bytes);
    const target = this.segmentOf(newRef);
    segment.bytes.copy(target.bytes, 4 * wordOffsetOf(newRef), 4 * wordOffset, 4 * wordOffset + bytes);
    target.clearFlag(wordOffsetOf(newRef), RecordFlag.Used);
    this.owner.onMoved(oldRef, newRef);
  }
}

export function copyOf(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  bytes.copy(copy, 0, start, end);
  return copy;
}
