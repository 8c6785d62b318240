/**
 * Memory for the records of the value table: segments that are filled one after another and given up oldest first. What is
 * still wanted of a segment that goes is moved to the newest: what the engine does not show yet, and, up to a half of the segment,
 * what was used since it got there (first in, first out, with a second chance). There is nothing here for V8 to collect.
 *
 * Buckets may have a part of the cache that is their own: segments of its own, that is.
 *
 *   record = encoded bytes:u32, flags and data key bytes:u32, gathering:u32, place in it:u32, data key, value as in the engine
 *
 * Invariants:
 * 1. A record is moved or forgotten only while another is added, or by `trim` and `useShares`.
 * 2. A record that is unwritten is never forgotten, however much memory that takes.
 * 3. No number of segments is too large for a reference. Every replica caches the same writes, so a limit here would stop them all.
 */
import { assert, type BucketId } from '../../../base/index.js';
import { bucketOfDataKey } from '../records/keys.js';
import { SegmentMemory, usualSegmentBytes } from './segment-memory.js';

/** Added: the ordered index may not show the key as it is, and what is written next of it brings its entry there. Kept: see `KeptRecords`. */
export const RecordFlag = { Used: 1, Deleted: 2, Superseded: 4, Added: 8, Kept: 16 } as const;

/** Beside the bytes of key and value. */
const recordHeadBytes = 16;
const encodedBytesAt = 0;
const keyBytesAt = 1;
const gatheringAt = 2;
const placeAt = 3;
const flagsShift = 24;
const maxKeyBytes = (1 << flagsShift) - 1;

/** A reference is the segment's number times this, plus the word where the record begins. It may have more than 32 bits. */
const segmentWords = usualSegmentBytes / 4;
const minSegmentBytes = 512;
/** A part of the cache has so many segments, where they are not too large for that. */
const usualSegments = 16;
/** A record of more than this part of a segment has one of its own. */
const largePart = 8;
/** The same for a segment of the usual size, whose memory is used again. Up to a third of it may stay empty then. */
const largePartOfUsual = 2;
/** Segments given up for one that is new; one is enough unless much of them is moved. */
const maxGivenUp = 4;
/** What a record takes in `KeySlots`, on average. */
const slotBytesOfRecord = 32;
/** What the objects of a segment take on the heap. It is charged to a record that has a segment to itself. */
const heapBytesOfSegment = 512;
/** Of the cache: the overhead of records beyond this counts against its size. Only tiny records and tiny parts have so much. */
const freeOverheadShare = 0.25;
const minFreeOverheadBytes = 256 * 1024;
/** One `trim` stops after so many records: a large cache that shrinks must not stall the node. */
const maxTrimmedRecords = 65_536;
/** Of the cache, for all buckets together that have a part of their own. */
const maxOwnShare = 0.9;

export class Segment {
  readonly words: Int32Array;
  /** Bytes in use. */
  end = 0;
  /** With those that are superseded. */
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

  /** Of the heap, for each of its records. */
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

  /** The number of the gathering that it waits for the engine in; 0: in none, it is what the engine has. */
  gathering(word: number): number {
    return this.words[word + gatheringAt] as number;
  }

  /** Where in the gathering. */
  place(word: number): number {
    return this.words[word + placeAt] as number;
  }

  setGathering(word: number, gathering: number, place: number): void {
    this.words[word + gatheringAt] = gathering;
    this.words[word + placeAt] = place;
  }

  begin(word: number, keyBytes: number, encodedBytes: number): void {
    assert(keyBytes <= maxKeyBytes, 'a key has less than 16 MiB');
    this.words[word + encodedBytesAt] = encodedBytes;
    this.words[word + keyBytesAt] = keyBytes;
    this.setGathering(word, 0, 0);
  }

  /** Where the data key is, in bytes. */
  keyAt(word: number): number {
    return 4 * word + recordHeadBytes;
  }

  /** Where the encoded value is, in bytes. */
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

/** What a record takes. */
export const recordBytes = (keyBytes: number, encodedBytes: number): number =>
  (recordHeadBytes + keyBytes + encodedBytes + 3) & ~3;

export const referenceTo = (segmentNumber: number, word: number): number => segmentNumber * segmentWords + word;
export const segmentNumberOf = (reference: number): number => (reference / segmentWords) | 0;
export const wordOf = (reference: number): number => reference & (segmentWords - 1);

/** A share of the cache: a queue of segments. */
class Part {
  oldest: Segment | undefined;
  private last: Segment | undefined;
  /** What is filled. */
  newest: Segment | undefined;
  segments = 0;
  bytes = 0;
  private overheadBytes = 0;
  capacity = 0;
  /** Of its segments and the overhead of their records together. */
  private maxFootprint = 0;

  /** It gets so many bytes of the whole cache. */
  resize(capacity: number, cacheBytes: number): void {
    this.capacity = capacity;
    this.maxFootprint = capacity * (1 + Math.max(freeOverheadShare, minFreeOverheadBytes / Math.max(1, cacheBytes)));
  }

  /** Of the next; a part that has grown far beyond what it may have, since nothing of it is written, gets larger ones. */
  get segmentBytes(): number {
    const bytes = Math.floor(Math.max(this.capacity, this.bytes / usualSegments) / usualSegments);
    return Math.min(usualSegmentBytes, Math.max(minSegmentBytes, bytes)) & ~3;
  }

  /** The records of `newest` count once it is full. Otherwise `trim` would evict between two segments, and it gives no second chance. */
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

  /** Takes over the segments of a part that ends. They are the first to go. */
  prepend(other: Part): void {
    if (other.last === undefined) return;
    other.last.next = this.oldest;
    this.oldest = other.oldest;
    this.last ??= other.last;
    this.segments += other.segments;
    this.overheadBytes += other.overheadBytes;
    this.bytes += other.bytes;
  }

  /** The reference of a new record at the end of one of its segments. */
  append(segment: Segment, bytes: number): number {
    const word = segment.end >>> 2;
    segment.end += bytes;
    segment.records++;
    this.overheadBytes += segment.overheadOfRecord;
    return referenceTo(segment.number, word);
  }
}

/** Who is told what becomes of records. */
type RecordOwner = {
  /** The record is at the second reference now; at both for the moment. */
  onMoved(from: number, to: number): void;
  /** The record is about to go. */
  onForgotten(reference: number): void;
  /** Whether records of the bucket may be `Kept`. */
  hasPolicy?(bucketId: BucketId): boolean;
  /** Of a record with that flag: whether a policy still holds it. */
  isKept?(reference: number): boolean;
};

export class ValueArena {
  private readonly common = new Part();
  private readonly own = new Map<BucketId, Part>();
  /** By number; 0 is no segment, so that no reference is 0. */
  private readonly segments: (Segment | undefined)[] = [undefined];
  private readonly freeNumbers: number[] = [];
  private readonly memory = new SegmentMemory();
  private isMoving = false;
  /** Parts became smaller, and `trim` has not finished with them. */
  private isShrinking = false;
  /** What is left of the budget of `trim`. */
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

  /** Allocated, and in no segment. */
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

  /** Whether a record of so many bytes is no more than the cache may have. */
  hasRoomFor(bucketId: BucketId, bytes: number): boolean {
    return bytes <= this.partOf(bucketId).capacity;
  }

  /** Of the part that the bucket's records go to. */
  capacityOf(bucketId: BucketId): number {
    return this.partOf(bucketId).capacity;
  }

  /** From now on it has so much. */
  resize(cacheBytes: number): void {
    if (cacheBytes === this.cacheBytes) return;
    this.cacheBytes = cacheBytes;
    this.useShares(this.shares);
  }

  /**
   * The fraction of the cache that is each bucket's own; the others share the rest, a tenth of the whole at least. What is
   * in memory stays, and goes as if it had been there all along.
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

  /** Room for a record of the bucket: its reference. What it holds is the caller's to write. */
  add(bucketId: BucketId, bytes: number): number {
    // Reads fill a part, too, and no `trim` follows them.
    if (this.isShrinking) this.trim(bytes / recordHeadBytes);
    const part = this.partOf(bucketId);
    const { segmentBytes } = part;
    if (bytes * largePart > segmentBytes && !this.sharesSegment(bucketId, bytes, segmentBytes)) {
      const segment = this.newSegment(part, bytes, true);
      const reference = part.append(segment, bytes);
      this.giveUp(part, maxGivenUp, segment);
      return reference;
    }
    for (let isFirst = true; ; isFirst = false) {
      const { newest } = part;
      if (newest !== undefined && newest.end + bytes <= newest.bytes.length) return part.append(newest, bytes);
      part.newest = this.newSegment(part, part.segmentBytes, false);
      // What is moved may fill it: then there is one more, and that is empty.
      if (isFirst) this.giveUp(part, maxGivenUp, part.newest);
    }
  }

  /** Of a large record. What a policy keeps has to fit into its part, and does not with such gaps. */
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

  /** Gives up what is more than the cache may have: some of it was unwritten and is not any more, or a part became smaller. */
  trim(records = maxTrimmedRecords): void {
    if (this.isMoving) return;
    // A segment goes as a whole, so the last call may have gone beyond its budget.
    this.trimmableRecords = Math.min(0, this.trimmableRecords) + records;
    if (this.trimmableRecords <= 0) return;
    this.giveUp(this.common, this.common.segments);
    let isCutShort = false;
    for (const [id, part] of this.own) {
      // What a policy keeps is copied, and that may be most of the part.
      const most = this.owner.hasPolicy?.(id) === true ? usualSegments : part.segments;
      this.giveUp(part, Math.min(most, part.segments));
      isCutShort ||= most < part.segments && part.bytes > part.capacity;
    }
    if (this.trimmableRecords > 0 && !isCutShort) this.isShrinking = false;
  }

  /** To make room for the segment. Without one it trims, and what was used goes too. */
  private giveUp(part: Part, most: number, newest?: Segment): void {
    // What is moved may need a new segment itself.
    if (this.isMoving) return;
    this.isMoving = true;
    for (let left = most; left > 0 && part.isOverfull; left--) {
      const { oldest } = part;
      if (oldest === undefined || oldest === newest) break;
      if (newest === undefined) {
        if (this.trimmableRecords <= 0) break;
        this.trimmableRecords -= oldest.records;
      }
      this.giveUpSegment(part, oldest, newest !== undefined);
    }
    this.isMoving = false;
  }

  private giveUpSegment(part: Part, segment: Segment, keepsUsed: boolean): void {
    part.removeOldest(segment);
    if (segment.isLarge && this.isWanted(segment, 0, keepsUsed)) {
      segment.unset(0, RecordFlag.Used);
      part.push(segment);
      return;
    }
    let room = segment.bytes.length / 2;
    for (let at = 0; at < segment.end; ) {
      const word = at >>> 2;
      const bytes = segment.recordBytes(word);
      const reference = referenceTo(segment.number, word);
      at += bytes;
      if (this.isWanted(segment, word, keepsUsed && bytes <= room)) {
        room -= bytes;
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
