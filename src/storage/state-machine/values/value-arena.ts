/**
 * The off-heap memory of the value table: a log of segments that are filled in order and recycled oldest first. When a
 * segment is recycled, some records move to the newest one: all that are not in the engine yet and, up to half a
 * segment, those used since they were placed (FIFO with a second chance). V8 has nothing to collect here. A bucket may
 * have its own share of the cache (a `Part`), with its own segments.
 *
 *   record = encoded bytes:u32, flags and data key bytes:u32, gathering:u32, index in it:u32, data key, value as in the engine
 *
 * A *gathering* is a set of unwritten mutations (`GatheredValues`).
 *
 * Invariants:
 * 1. A record is moved or evicted only while another is added, or by `trim` and `useShares`.
 * 2. An unwritten record is never evicted, however much memory that takes.
 * 3. References do not limit the number of segments. Every replica caches the same writes, so a limit here would stop
 *    them all.
 */
import { assert, type BucketId } from '../../../base/index.js';
import { bucketOfDataKey } from '../records/keys.js';
import { SegmentMemory, usualSegmentBytes } from './segment-memory.js';

/**
 * `Added` means that the key's entry in the ordered index may be missing or stale, so the next write must include it.
 * For `Kept`, see `KeptRecords`.
 */
export const RecordFlag = { Used: 1, Deleted: 2, Superseded: 4, Added: 8, Kept: 16 } as const;

/** The size of a record's header, which precedes its key and value. */
const recordHeadBytes = 16;
const encodedBytesAt = 0;
const keyBytesAt = 1;
const gatheringAt = 2;
const placeAt = 3;
const flagsShift = 24;
const maxKeyBytes = (1 << flagsShift) - 1;

/** A reference is the segment's number times this, plus the word offset of the record. It may exceed 32 bits. */
const segmentWords = usualSegmentBytes / 4;
const minSegmentBytes = 512;
/** The number of segments in a part, unless that would make them larger than the usual size. */
const usualSegments = 16;
/** A record larger than 1/`largePart` of a segment gets a segment of its own. */
const largePart = 8;
/**
 * Replaces `largePart` for segments of the usual size, whose memory is reused. Up to a third of such a segment may then
 * stay empty.
 */
const largePartOfUsual = 2;
/** The maximum number of segments recycled for one new segment. One is enough unless many records are moved. */
const maxRecycled = 4;
/** The average memory of a record in `KeySlots`. */
const slotBytesOfRecord = 32;
/** The heap size of a segment's objects. It is charged to a record that has a segment to itself. */
const heapBytesOfSegment = 512;
/**
 * Record overhead beyond this share of the cache counts against the cache's size. Only tiny records and tiny bucket
 * shares have that much overhead.
 */
const freeOverheadShare = 0.25;
const minFreeOverheadBytes = 256 * 1024;
/** One `trim` stops after this many records, so that shrinking a large cache does not stall the node. */
const maxTrimmedRecords = 65_536;
/** The maximum fraction of the cache that all buckets with their own share may take together. */
const maxOwnShare = 0.9;

export class Segment {
  readonly words: Int32Array;
  /** Bytes in use. */
  end = 0;
  /** The number of records, including superseded ones. */
  records = 0;
  /** The next newer segment of its part. */
  next: Segment | undefined;

  constructor(
    readonly number: number,
    readonly bytes: Buffer,
    readonly isLarge: boolean,
  ) {
    this.words = new Int32Array(bytes.buffer, bytes.byteOffset, bytes.length >>> 2);
  }

  /** The heap overhead that is charged to each record of this segment. */
  get heapBytesOfRecord(): number {
    return this.isLarge ? heapBytesOfSegment : 0;
  }

  get overheadOfRecord(): number {
    return slotBytesOfRecord + this.heapBytesOfRecord;
  }

  encodedBytes(word: number): number {
    return this.words[word + encodedBytesAt] as number;
  }

  keyBytes(word: number): number {
    return (this.words[word + keyBytesAt] as number) & maxKeyBytes;
  }

  has(word: number, flag: number): boolean {
    return (((this.words[word + keyBytesAt] as number) >>> flagsShift) & flag) !== 0;
  }

  set(word: number, flag: number): void {
    this.words[word + keyBytesAt] = (this.words[word + keyBytesAt] as number) | (flag << flagsShift);
  }

  unset(word: number, flag: number): void {
    this.words[word + keyBytesAt] = (this.words[word + keyBytesAt] as number) & ~(flag << flagsShift);
  }

  /** The number of the gathering in which the record waits to be written, or 0 if the engine already has it. */
  gathering(word: number): number {
    return this.words[word + gatheringAt] as number;
  }

  /** The record's index in its gathering. */
  place(word: number): number {
    return this.words[word + placeAt] as number;
  }

  setGathering(word: number, gathering: number, place: number): void {
    this.words[word + gatheringAt] = gathering;
    this.words[word + placeAt] = place;
  }

  begin(word: number, keyBytes: number, encodedBytes: number): void {
    assert(keyBytes <= maxKeyBytes, 'a key must be smaller than 16 MiB');
    this.words[word + encodedBytesAt] = encodedBytes;
    this.words[word + keyBytesAt] = keyBytes;
    this.setGathering(word, 0, 0);
  }

  /** The byte offset of the data key. */
  keyAt(word: number): number {
    return 4 * word + recordHeadBytes;
  }

  /** The byte offset of the encoded value. */
  valueAt(word: number): number {
    return 4 * word + recordHeadBytes + this.keyBytes(word);
  }

  dataKey(word: number): Buffer {
    const at = this.keyAt(word);
    return this.bytes.subarray(at, at + this.keyBytes(word));
  }

  encoded(word: number): Buffer {
    const at = this.valueAt(word);
    return this.bytes.subarray(at, at + this.encodedBytes(word));
  }

  recordBytes(word: number): number {
    return recordBytes(this.keyBytes(word), this.encodedBytes(word));
  }
}

/** The size of a record, rounded up to whole words. */
export const recordBytes = (keyBytes: number, encodedBytes: number): number =>
  (recordHeadBytes + keyBytes + encodedBytes + 3) & ~3;

export const referenceTo = (segmentNumber: number, word: number): number => segmentNumber * segmentWords + word;
export const segmentNumberOf = (reference: number): number => (reference / segmentWords) | 0;
export const wordOf = (reference: number): number => reference & (segmentWords - 1);

/** A share of the cache: a queue of segments. */
class Part {
  oldest: Segment | undefined;
  private last: Segment | undefined;
  /** The segment that is being filled. */
  newest: Segment | undefined;
  segments = 0;
  bytes = 0;
  private overheadBytes = 0;
  capacity = 0;
  /** The limit for the segments and the overhead of their records together. */
  private maxFootprint = 0;

  /** Sets the part's capacity within a cache of `cacheBytes`. */
  resize(capacity: number, cacheBytes: number): void {
    this.capacity = capacity;
    this.maxFootprint = capacity * (1 + Math.max(freeOverheadShare, minFreeOverheadBytes / Math.max(1, cacheBytes)));
  }

  /**
   * The size of the next segment. A part that unwritten records have grown far beyond its capacity gets larger
   * segments.
   */
  get segmentBytes(): number {
    const bytes = Math.floor(Math.max(this.capacity, this.bytes / usualSegments) / usualSegments);
    return Math.min(usualSegmentBytes, Math.max(minSegmentBytes, bytes)) & ~3;
  }

  /**
   * The overhead of the records in `newest` counts only once that segment is full. Otherwise `trim`, which gives no
   * second chance, would evict while a segment is being filled.
   */
  get isOverfull(): boolean {
    const overheadBytes = this.overheadBytes - (this.newest?.records ?? 0) * slotBytesOfRecord;
    return this.bytes > this.capacity || this.bytes + overheadBytes > this.maxFootprint;
  }

  push(segment: Segment): void {
    if (this.last === undefined) this.oldest = segment;
    else this.last.next = segment;
    this.last = segment;
    this.segments++;
    this.overheadBytes += segment.records * segment.overheadOfRecord;
    this.bytes += segment.bytes.length;
  }

  removeOldest(segment: Segment): void {
    this.oldest = segment.next;
    segment.next = undefined;
    if (this.last === segment) this.last = undefined;
    if (this.newest === segment) this.newest = undefined;
    this.segments--;
    this.overheadBytes -= segment.records * segment.overheadOfRecord;
    this.bytes -= segment.bytes.length;
  }

  /** Takes over the segments of a part that is removed. They are recycled first. */
  prepend(other: Part): void {
    if (other.last === undefined) return;
    other.last.next = this.oldest;
    this.oldest = other.oldest;
    this.last ??= other.last;
    this.segments += other.segments;
    this.overheadBytes += other.overheadBytes;
    this.bytes += other.bytes;
  }

  /** Reserves a record at the end of one of the part's segments, and returns its reference. */
  append(segment: Segment, bytes: number): number {
    const word = segment.end >>> 2;
    segment.end += bytes;
    segment.records++;
    this.overheadBytes += segment.overheadOfRecord;
    return referenceTo(segment.number, word);
  }
}

/** The callbacks through which the arena reports moved and evicted records. */
type RecordOwner = {
  /** The record was copied to `to`. Both copies are readable during the call. */
  onMoved(from: number, to: number): void;
  /** The record is about to be evicted. */
  onForgotten(reference: number): void;
  /** Whether records of the bucket may be `Kept`. */
  hasPolicy?(bucketId: BucketId): boolean;
  /** For a record with the `Kept` flag: whether a policy still retains it. */
  isKept?(reference: number): boolean;
};

export class ValueArena {
  private readonly common = new Part();
  private readonly own = new Map<BucketId, Part>();
  /** The segments by number. Number 0 is unused, so that no reference is 0. */
  private readonly segments: (Segment | undefined)[] = [undefined];
  private readonly freeNumbers: number[] = [];
  private readonly memory = new SegmentMemory();
  private isMoving = false;
  /** Set while `trim` has not caught up with parts that became smaller. */
  private isShrinking = false;
  /** The remaining budget of `trim`. */
  private trimmableRecords = 0;
  private shares: ReadonlyMap<BucketId, number> = new Map();

  constructor(
    private cacheBytes: number,
    private readonly owner: RecordOwner,
  ) {
    this.common.resize(cacheBytes, cacheBytes);
  }

  get bytes(): number {
    let bytes = this.common.bytes;
    for (const part of this.own.values()) bytes += part.bytes;
    return bytes;
  }

  /** The bytes that are allocated but not used by any segment. */
  get spareBytes(): number {
    return this.memory.spareBytes;
  }

  segmentOf(reference: number): Segment {
    return this.segments[segmentNumberOf(reference)] as Segment;
  }

  segmentNumbered(number: number): Segment {
    return this.segments[number] as Segment;
  }

  private partOf(bucketId: BucketId): Part {
    if (this.own.size === 0) return this.common;
    return this.own.get(bucketId) ?? this.common;
  }

  /** Whether a record of this size fits into the capacity of the bucket's part. */
  hasSpaceFor(bucketId: BucketId, bytes: number): boolean {
    return bytes <= this.partOf(bucketId).capacity;
  }

  /** The capacity of the part that holds the bucket's records. */
  capacityOf(bucketId: BucketId): number {
    return this.partOf(bucketId).capacity;
  }

  /** Changes the size of the cache. */
  resize(cacheBytes: number): void {
    if (cacheBytes === this.cacheBytes) return;
    this.cacheBytes = cacheBytes;
    this.useShares(this.shares);
  }

  /**
   * Sets the fraction of the cache that each of these buckets has to itself. The other buckets share the rest, which is
   * at least a tenth. Cached records stay where they are, and age out as usual.
   */
  useShares(shares: ReadonlyMap<BucketId, number>): void {
    this.shares = shares;
    const wanted = [...shares.values()].reduce((sum, share) => sum + share, 0);
    const scale = wanted > maxOwnShare ? maxOwnShare / wanted : 1;
    for (const [id, part] of this.own) {
      if (shares.has(id)) continue;
      this.own.delete(id);
      this.common.prepend(part);
    }
    let left = this.cacheBytes;
    for (const [id, share] of shares) {
      const bytes = Math.floor(this.cacheBytes * share * scale);
      left -= bytes;
      const part = this.own.get(id) ?? new Part();
      part.resize(bytes, this.cacheBytes);
      this.own.set(id, part);
    }
    this.common.resize(left, this.cacheBytes);
    this.isShrinking = true;
    this.trim();
  }

  /** Reserves a record for the bucket, and returns its reference. The caller writes its content. */
  add(bucketId: BucketId, bytes: number): number {
    // Shrinking continues here, because reads add records too, and no `trim` follows a read.
    if (this.isShrinking) this.trim(bytes / recordHeadBytes);
    const part = this.partOf(bucketId);
    const { segmentBytes } = part;
    if (bytes * largePart > segmentBytes && !this.sharesSegment(bucketId, bytes, segmentBytes)) {
      const segment = this.newSegment(part, bytes, true);
      const reference = part.append(segment, bytes);
      this.recycle(part, maxRecycled, segment);
      return reference;
    }
    for (let isFirst = true; ; isFirst = false) {
      const { newest } = part;
      if (newest !== undefined && newest.end + bytes <= newest.bytes.length) return part.append(newest, bytes);
      part.newest = this.newSegment(part, part.segmentBytes, false);
      // Moved records may fill the new segment. The next iteration then adds another, empty one.
      if (isFirst) this.recycle(part, maxRecycled, part.newest);
    }
  }

  /**
   * Whether a large record still shares a segment with others. In a bucket with a cache eviction policy it does not:
   * the gaps would keep the records that the policy retains from fitting into the bucket's share.
   */
  private sharesSegment(bucketId: BucketId, bytes: number, segmentBytes: number): boolean {
    const fits = segmentBytes === usualSegmentBytes && bytes * largePartOfUsual <= segmentBytes;
    return fits && this.owner.hasPolicy?.(bucketId) !== true;
  }

  private newSegment(part: Part, size: number, isLarge: boolean): Segment {
    const number = this.freeNumbers.pop() ?? this.segments.length;
    const segment = new Segment(number, this.memory.take(size, this.cacheBytes), isLarge);
    this.segments[number] = segment;
    part.push(segment);
    return segment;
  }

  /** Recycles segments beyond the capacity, after unwritten records were written or a part became smaller. */
  trim(records = maxTrimmedRecords): void {
    if (this.isMoving) return;
    // A segment is recycled as a whole, so the last call may have exceeded its budget.
    this.trimmableRecords = Math.min(0, this.trimmableRecords) + records;
    if (this.trimmableRecords <= 0) return;
    this.recycle(this.common, this.common.segments);
    let isCutShort = false;
    for (const [id, part] of this.own) {
      // Limits the work for a bucket with a cache eviction policy, whose retained records are copied and may fill most
      // of its share.
      const maxSegments = this.owner.hasPolicy?.(id) === true ? usualSegments : part.segments;
      this.recycle(part, Math.min(maxSegments, part.segments));
      isCutShort ||= maxSegments < part.segments && part.bytes > part.capacity;
    }
    if (this.trimmableRecords > 0 && !isCutShort) this.isShrinking = false;
  }

  /**
   * Recycles up to `maxSegments` segments to make space for `newest`. Without `newest` it trims, and used records get no
   * second chance.
   */
  private recycle(part: Part, maxSegments: number, newest?: Segment): void {
    // Moving records may itself need a new segment, which must not recurse.
    if (this.isMoving) return;
    this.isMoving = true;
    for (let left = maxSegments; left > 0 && part.isOverfull; left--) {
      const { oldest } = part;
      if (oldest === undefined || oldest === newest) break;
      if (newest === undefined) {
        if (this.trimmableRecords <= 0) break;
        this.trimmableRecords -= oldest.records;
      }
      this.recycleSegment(part, oldest, newest !== undefined);
    }
    this.isMoving = false;
  }

  private recycleSegment(part: Part, segment: Segment, keepsUsed: boolean): void {
    part.removeOldest(segment);
    if (segment.isLarge && this.isWanted(segment, 0, keepsUsed)) {
      segment.unset(0, RecordFlag.Used);
      part.push(segment);
      return;
    }
    let bytesLeft = segment.bytes.length / 2;
    for (let at = 0; at < segment.end; ) {
      const word = at >>> 2;
      const bytes = segment.recordBytes(word);
      const reference = referenceTo(segment.number, word);
      at += bytes;
      if (this.isWanted(segment, word, keepsUsed && bytes <= bytesLeft)) {
        bytesLeft -= bytes;
        this.move(segment, word, bytes, reference);
      } else this.owner.onForgotten(reference);
    }
    this.segments[segment.number] = undefined;
    this.freeNumbers.push(segment.number);
    this.memory.giveBack(segment.bytes);
  }

  private isWanted(segment: Segment, word: number, keepsUsed: boolean): boolean {
    if (segment.has(word, RecordFlag.Superseded)) return false;
    if (segment.has(word, RecordFlag.Kept) && this.owner.isKept?.(referenceTo(segment.number, word))) return true;
    return segment.gathering(word) !== 0 || (keepsUsed && segment.has(word, RecordFlag.Used));
  }

  private move(segment: Segment, word: number, bytes: number, from: number): void {
    const to = this.add(bucketOfDataKey(segment.bytes, segment.keyAt(word)), bytes);
    const target = this.segmentOf(to);
    segment.bytes.copy(target.bytes, 4 * wordOf(to), 4 * word, 4 * word + bytes);
    target.unset(wordOf(to), RecordFlag.Used);
    this.owner.onMoved(from, to);
  }
}

export function copyOf(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  bytes.copy(copy, 0, start, end);
  return copy;
}
