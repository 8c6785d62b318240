/**
 * The in-memory table of user data: a write buffer for values that are not in the engine yet, and a cache of those that
 * are. It is a hash table (`KeyHashIndex`) over memory segments (`ValueArena`), which hold keys and values as raw engine
 * bytes, not as objects.
 *
 * Invariants:
 * 1. If the table has a key, it has the newest value, or knows that the key was deleted.
 * 2. A mutation stays until `onWritten` reports that the engine has it. A deleted key is then dropped at once. Absence
 *    is not cached, because a snapshot may bring the key back without notifying the table.
 * 3. Unwritten mutations are collected in *dirty sets* (`DirtyValueSet`), each key once, with its newest mutation. A
 *    record is in at most one dirty set, and in none if the engine has it. An entry of the ordered index is written
 *    together with its value.
 *
 * A dirty set is written in ring order, which is the engine's key order, because inserting adjacent keys into the
 * memtable takes fewer steps. For the same reason, entries of the ordered index do not alternate with the values: they
 * follow in runs, in the order of arrival. A dirty set is copied into its batch incrementally, since thousands of records
 * take milliseconds. A record that is mutated meanwhile is copied first, so that the batch has the state at the start of
 * the write.
 *
 * A *reference* locates a key's record, and 0 means none. It is valid until the next call that may add a record.
 */
import { assert, type BucketId, emptyBytes } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { itemOverheadBytes } from '../eviction/policies.js';
import { hasChecksum, isRecordIntact, writeChecksum } from '../records/checksums.js';
import { encodeOrderedIndexEntry, minLargeValueBytes } from '../records/index-entries.js';
import {
  bucketOfDataKey,
  dataKeyBytes,
  ringPositionOfDataKey,
  transientIndexKeyOf,
  userKeyOfDataKey,
  writeDataKey,
} from '../records/keys.js';
import { u32At } from '../records/numbers.js';
import {
  checksumBytes,
  decodeValue,
  encodedValueBytes,
  expiryOfValueAt,
  revisionOfValueAt,
  type StoredValue,
  valueHeaderBytesAt,
  valueTrailerBytesAt,
  writeValue,
} from '../records/stored-values.js';
import { KeyHashIndex } from './key-hash-index.js';
import { RetainedRecords } from './retained-records.js';
import { type ArenaSegment, copyOf, RecordFlag, recordBytes, ValueArena, wordOffsetOf } from './value-arena.js';

/** A 32-bit ring position, combined with an index below this limit, fits exactly into a double. */
const maxSortedRecords = 2 ** 21;
const emptySortOrder = new Float64Array(0);

/** The progress of copying a dirty set into a batch. */
type BatchWriteProgress = {
  readonly batch: EngineBatch;
  /** The shard's feature level, which determines the format of the ordered index entries. */
  readonly featureLevel: number;
  /** For each record of the dirty set, the `WrittenFlag` flags of what is in the batch. */
  readonly writtenFlags: Uint8Array;
  /** Sorted numbers that combine ring position and record index, for up to `maxSortedRecords` records at a time. */
  sortOrder: Float64Array;
  /** The number of records visited so far. */
  nextIndex: number;
};

const WrittenFlag = { Value: 1, Entry: 2 } as const;

/** Mutations in memory that will be written to the engine together. Created by `ValueTable.newDirtySet`. */
export class DirtyValueSet {
  /** The references of the records. An entry is 0 once its record has left the dirty set. */
  readonly recordRefs: number[] = [];
  /** The total size of all records that were added, including their headers. */
  bytes = 0;
  /** The number of keys that the ordered index may lack. */
  addedKeyCount = 0;
  /** Set once writing has started. Nothing may be added afterwards. */
  writeProgress: BatchWriteProgress | undefined;

  constructor(readonly id: number) {}

  /** Whether the batch has all the records. */
  get isCopied(): boolean {
    return this.writeProgress?.nextIndex === this.recordRefs.length;
  }
}

export class ValueTable {
  private readonly arena: ValueArena;
  private readonly keyIndex: KeyHashIndex;
  /** Absent while no bucket has a cache eviction policy. */
  private retainedRecords: RetainedRecords | undefined;
  private readonly policyHeapShare: number;
  /** The dirty sets by number. Number 0 is unused. */
  private readonly dirtySets: (DirtyValueSet | undefined)[] = [undefined];
  private readonly freeDirtySetIds: number[] = [];

  /**
   * `ringPositionOf` computes the ring position of a key that has no record yet. `policyBytes` is the heap budget for the cache
   * policies of all buckets together.
   */
  constructor(
    cacheBytes: number,
    private readonly ringPositionOf: (key: Buffer) => number,
    policyBytes = cacheBytes,
  ) {
    this.policyHeapShare = policyBytes >= cacheBytes ? 1 : policyBytes / cacheBytes;
    this.arena = new ValueArena(cacheBytes, {
      onMoved: (oldRef, newRef) => this.onMoved(oldRef, newRef),
      onEvicted: (recordRef) => this.onEvicted(recordRef),
      hasPolicy: (bucketId) => this.retainedRecords?.has(bucketId) === true,
      isRetained: (recordRef) => this.retainedRecords?.isRetained(recordRef) === true,
    });
    this.keyIndex = new KeyHashIndex(this.arena, cacheBytes);
  }

  /** The number of keys in the table. */
  get size(): number {
    return this.keyIndex.size;
  }

  /** The memory of the segments, without the hash table. */
  get bytes(): number {
    return this.arena.bytes;
  }

  /** The memory that `bytes` leaves out. */
  get overhead(): {
    readonly spareBytes: number;
    readonly tableBytes: readonly number[];
    readonly policyItems: number;
  } {
    return {
      spareBytes: this.arena.spareBytes,
      tableBytes: this.keyIndex.tableBytes,
      policyItems: this.retainedRecords?.size ?? 0,
    };
  }

  /** All of `overhead`, in bytes. */
  get overheadBytes(): number {
    const { spareBytes, tableBytes, policyItems } = this.overhead;
    return tableBytes.reduce((sum, bytes) => sum + bytes, spareBytes + policyItems * itemOverheadBytes);
  }

  get longestProbe(): number {
    return this.keyIndex.longestProbe;
  }

  /**
   * The number of mutations that are not in the engine yet. A key that was mutated again while it was being written
   * counts once.
   */
  get unwrittenCount(): number {
    let count = 0;
    for (const dirtySet of this.dirtySets) {
      for (const recordRef of dirtySet?.recordRefs ?? []) if (recordRef !== 0) count++;
    }
    return count;
  }

  /** Begins a dirty set; it ends with `onWritten`. */
  newDirtySet(): DirtyValueSet {
    const dirtySetId = this.freeDirtySetIds.pop() ?? this.dirtySets.length;
    const dirtySet = new DirtyValueSet(dirtySetId);
    this.dirtySets[dirtySetId] = dirtySet;
    return dirtySet;
  }

  resize(cacheBytes: number): void {
    this.arena.resize(cacheBytes);
    this.retainedRecords?.shrinkToCapacity();
  }

  /** See `ValueArena.setShares`. */
  setShares(shares: ReadonlyMap<BucketId, number>): void {
    this.arena.setShares(shares);
    this.retainedRecords?.shrinkToCapacity();
  }

  /** Sets the eviction policies of buckets that have their own share of the cache. */
  setPolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    if (policies.size > 0) this.retainedRecords ??= new RetainedRecords(this.arena, this.policyHeapShare);
    this.retainedRecords?.setPolicies(policies);
    if (policies.size === 0) this.retainedRecords = undefined;
  }

  /** The reference of the key's record, or 0 if there is none. */
  find(bucketId: BucketId, key: Buffer): number {
    return this.keyIndex.find(bucketId, key);
  }

  findDataKey(dataKey: Buffer): number {
    return this.find(bucketOfDataKey(dataKey), userKeyOfDataKey(dataKey));
  }

  isDeleted(recordRef: number): boolean {
    return this.arena.segmentOf(recordRef).hasFlag(wordOffsetOf(recordRef), RecordFlag.Deleted);
  }

  expiresAtMs(recordRef: number): number {
    const segment = this.arena.segmentOf(recordRef);
    return expiryOfValueAt(segment.bytes, segment.valueOffset(wordOffsetOf(recordRef)));
  }

  revision(recordRef: number): number {
    const segment = this.arena.segmentOf(recordRef);
    return revisionOfValueAt(segment.bytes, segment.valueOffset(wordOffsetOf(recordRef)));
  }

  /** The size of the value as it is stored in the engine. */
  storedBytes(recordRef: number): number {
    return this.arena.segmentOf(recordRef).encodedBytes(wordOffsetOf(recordRef));
  }

  /** The size of the user's bytes. */
  valueBytes(recordRef: number): number {
    const segment = this.arena.segmentOf(recordRef);
    const offset = segment.valueOffset(wordOffsetOf(recordRef));
    const framingBytes = valueHeaderBytesAt(segment.bytes, offset) + valueTrailerBytesAt(segment.bytes, offset);
    return segment.encodedBytes(wordOffsetOf(recordRef)) - framingBytes;
  }

  /** Returns a copy of the user's bytes. */
  value(recordRef: number): Buffer {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const offset = segment.valueOffset(wordOffset);
    const end = offset + segment.encodedBytes(wordOffset) - valueTrailerBytesAt(segment.bytes, offset);
    return copyOf(segment.bytes, offset + valueHeaderBytesAt(segment.bytes, offset), end);
  }

  /**
   * Verifies the record's checksum, and drops a damaged record. If the record was not in the engine yet, an assertion
   * stops the node.
   */
  verifyOrDrop(recordRef: number): boolean {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const offset = segment.valueOffset(wordOffset);
    if (isRecordIntact(segment.bytes, segment.keyOffset(wordOffset), offset, offset + segment.encodedBytes(wordOffset)))
      return true;
    assert(!this.isUnwritten(recordRef), 'an unflushed record in memory must be intact');
    this.drop(recordRef);
    return false;
  }

  /** Whether the given copy is still current, judged by revision, length and checksum. */
  isCurrentCopy(recordRef: number, { revision, encoded }: StoredValue): boolean {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const { length } = encoded;
    if (segment.hasFlag(wordOffset, RecordFlag.Deleted) || segment.encodedBytes(wordOffset) !== length) return false;
    const offset = segment.valueOffset(wordOffset);
    if (!hasChecksum(encoded) || revisionOfValueAt(segment.bytes, offset) !== revision) return false;
    return u32At(segment.bytes, offset + length - checksumBytes) === u32At(encoded, length - checksumBytes);
  }

  /** Returns a copy of the stored value. */
  storedValue(recordRef: number): StoredValue {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const offset = segment.valueOffset(wordOffset);
    return {
      revision: revisionOfValueAt(segment.bytes, offset),
      expiresAtMs: expiryOfValueAt(segment.bytes, offset),
      encoded: copyOf(segment.bytes, offset, offset + segment.encodedBytes(wordOffset)),
    };
  }

  /** Like `storedValue`, without the copy. The result is valid for as long as the reference, and until the key is written. */
  storedView(recordRef: number): StoredValue {
    return decodeValue(this.arena.segmentOf(recordRef).encoded(wordOffsetOf(recordRef)));
  }

  /** Notes a read of the record, which keeps it cached longer. */
  markUsed(recordRef: number): void {
    if (this.retainedRecords?.recordAccess(recordRef, true) === true) return;
    this.arena.segmentOf(recordRef).setFlag(wordOffsetOf(recordRef), RecordFlag.Used);
  }

  /**
   * Writes a key's value. `recordRef` is the result of `find` for the key. `isAdded` means that the ordered index may
   * lack the key, and `withChecksum` that the value gets a checksum. `versions` is its encoded history. `replacedBytes` is
   * the size of the key's value in the engine, if the caller knows it.
   */
  put(
    dirtySet: DirtyValueSet,
    recordRef: number,
    bucketId: BucketId,
    key: Buffer,
    revision: number,
    expiresAtMs: number,
    value: Buffer,
    isAdded = false,
    withChecksum = false,
    versions: Buffer = emptyBytes,
    replacedBytes = Number.POSITIVE_INFINITY,
    hasOwnTtl = false,
  ): void {
    this.copyToBatchBeforeChange(recordRef);
    // The ordered index may have the head of the value that this one replaces.
    const mayHaveHead =
      (recordRef === 0 || this.isDeleted(recordRef) ? replacedBytes : this.storedBytes(recordRef)) >=
      minLargeValueBytes;
    const newRef = this.allocateRecord(
      recordRef,
      bucketId,
      key,
      encodedValueBytes(expiresAtMs, value, withChecksum, versions),
    );
    const segment = this.arena.segmentOf(newRef);
    const offset = segment.valueOffset(wordOffsetOf(newRef));
    writeValue(segment.bytes, offset, revision, expiresAtMs, value, withChecksum, versions, hasOwnTtl);
    if (withChecksum)
      writeChecksum(
        segment.bytes,
        segment.keyOffset(wordOffsetOf(newRef)),
        offset + segment.encodedBytes(wordOffsetOf(newRef)),
      );
    segment.clearFlag(wordOffsetOf(newRef), RecordFlag.Deleted);
    this.markDirty(newRef, dirtySet);
    if (isAdded || mayHaveHead) segment.setFlag(wordOffsetOf(newRef), RecordFlag.Added);
    if (isAdded) dirtySet.addedKeyCount++;
  }

  /** Deletes a key. `recordRef` is the result of `find` for the key. */
  delete(dirtySet: DirtyValueSet, recordRef: number, bucketId: BucketId, key: Buffer): void {
    this.copyToBatchBeforeChange(recordRef);
    const newRef = recordRef === 0 ? this.allocateRecord(0, bucketId, key, 0) : recordRef;
    this.arena.segmentOf(newRef).setFlag(wordOffsetOf(newRef), RecordFlag.Deleted);
    this.markDirty(newRef, dirtySet);
  }

  /** Caches a value that was read from the engine, unless the table already has the key. */
  cacheFromEngine(dataKey: Buffer, encoded: Buffer): void {
    const bucketId = bucketOfDataKey(dataKey);
    if (!this.arena.hasSpaceFor(bucketId, recordBytes(dataKey.length, encoded.length))) return;
    if (this.findDataKey(dataKey) !== 0) return;
    const newRef = this.add(bucketId, ringPositionOfDataKey(dataKey), userKeyOfDataKey(dataKey), encoded.length);
    const segment = this.arena.segmentOf(newRef);
    segment.bytes.set(encoded, segment.valueOffset(wordOffsetOf(newRef)));
  }

  /** Drops a key that is being deleted from the engine. An unwritten mutation of the key stays. */
  invalidate(dataKey: Buffer): void {
    const recordRef = this.findDataKey(dataKey);
    if (recordRef !== 0 && !this.isUnwritten(recordRef)) this.drop(recordRef);
  }

  /** Returns the record to write the key's value into. The old record is reused if it has the same length. */
  private allocateRecord(recordRef: number, bucketId: BucketId, key: Buffer, encodedBytes: number): number {
    if (recordRef === 0) return this.add(bucketId, this.ringPositionOf(key), key, encodedBytes);
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    if (segment.encodedBytes(wordOffset) === encodedBytes) {
      if (this.retainedRecords?.recordAccess(recordRef, false) !== true) segment.setFlag(wordOffset, RecordFlag.Used);
      return recordRef;
    }
    const ringPosition = this.ringPositionOfRecord(recordRef);
    // The need for an index entry belongs to the key, so the flag carries over to the new record.
    const isAdded = segment.hasFlag(wordOffset, RecordFlag.Added);
    this.drop(recordRef);
    const newRef = this.add(bucketId, ringPosition, key, encodedBytes);
    if (isAdded) this.arena.segmentOf(newRef).setFlag(wordOffsetOf(newRef), RecordFlag.Added);
    return newRef;
  }

  /** Adds a record with its key. The caller writes the value. */
  private add(bucketId: BucketId, ringPosition: number, key: Buffer, encodedBytes: number): number {
    const keyBytes = dataKeyBytes(key);
    const newRef = this.arena.add(bucketId, recordBytes(keyBytes, encodedBytes));
    const segment = this.arena.segmentOf(newRef);
    segment.initRecord(wordOffsetOf(newRef), keyBytes, encodedBytes);
    writeDataKey(segment.bytes, segment.keyOffset(wordOffsetOf(newRef)), bucketId, ringPosition, key);
    this.keyIndex.add(bucketId, key, newRef);
    this.retainedRecords?.recordAccess(newRef, false);
    return newRef;
  }

  private markDirty(recordRef: number, dirtySet: DirtyValueSet): void {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    if (segment.dirtySetId(wordOffset) === dirtySet.id) return;
    assert(dirtySet.writeProgress === undefined, 'cannot add to a batch that is being written');
    this.removeFromDirtySet(segment, wordOffset);
    segment.setDirtySet(wordOffset, dirtySet.id, dirtySet.recordRefs.push(recordRef) - 1);
    dirtySet.bytes += segment.recordBytes(wordOffset);
  }

  /** Removes the record from its dirty set, because that mutation is superseded. */
  private removeFromDirtySet(segment: ArenaSegment, wordOffset: number): void {
    const dirtySetId = segment.dirtySetId(wordOffset);
    if (dirtySetId !== 0) this.dirtySetById(dirtySetId).recordRefs[segment.dirtyIndex(wordOffset)] = 0;
  }

  private dirtySetById(dirtySetId: number): DirtyValueSet {
    const dirtySet = this.dirtySets[dirtySetId];
    assert(dirtySet !== undefined, 'the record must belong to an unfinished batch');
    return dirtySet;
  }

  private isUnwritten(recordRef: number): boolean {
    return this.arena.segmentOf(recordRef).dirtySetId(wordOffsetOf(recordRef)) !== 0;
  }

  /** Starts copying the dirty set, as it is now, into the batch. Later mutations must go into another dirty set. */
  beginWriting(dirtySet: DirtyValueSet, batch: EngineBatch, featureLevel: number): void {
    assert(dirtySet.writeProgress === undefined, 'a dirty set must go into only one batch');
    const writtenFlags = new Uint8Array(dirtySet.recordRefs.length);
    dirtySet.writeProgress = { batch, featureLevel, writtenFlags, sortOrder: emptySortOrder, nextIndex: 0 };
  }

  /** Puts up to `count` more records into the batch, and returns the unused part of `count`. */
  write(dirtySet: DirtyValueSet, count: number): number {
    const { recordRefs, writeProgress } = dirtySet;
    assert(writeProgress !== undefined, 'the write of the batch must have begun');
    const startIndex = writeProgress.nextIndex;
    const endIndex = Math.min(recordRefs.length, startIndex + count);
    for (; writeProgress.nextIndex < endIndex; writeProgress.nextIndex++) {
      const sortIndex = writeProgress.nextIndex % maxSortedRecords;
      const start = writeProgress.nextIndex - sortIndex;
      if (sortIndex === 0) writeProgress.sortOrder = this.sortByRing(recordRefs, start);
      this.writeValue(
        dirtySet,
        writeProgress,
        start + ((writeProgress.sortOrder[sortIndex] as number) % maxSortedRecords),
      );
    }
    for (let recordIndex = startIndex; recordIndex < endIndex; recordIndex++)
      this.writeIndexEntry(dirtySet, writeProgress, recordIndex);
    return count - (endIndex - startIndex);
  }

  private sortByRing(recordRefs: readonly number[], start: number): Float64Array {
    const sortOrder = new Float64Array(Math.min(maxSortedRecords, recordRefs.length - start));
    for (let i = 0; i < sortOrder.length; i++) {
      sortOrder[i] = this.ringPositionOfRecord(recordRefs[start + i] as number) * maxSortedRecords + i;
    }
    return sortOrder.sort();
  }

  /** Returns the record's reference and sets `flag`, or returns 0 if what the flag stands for needs no writing. */
  private claimWrite(
    { recordRefs }: DirtyValueSet,
    { writtenFlags }: BatchWriteProgress,
    recordIndex: number,
    flag: number,
  ): number {
    const flags = writtenFlags[recordIndex] as number;
    writtenFlags[recordIndex] = flags | flag;
    return (flags & flag) === 0 ? (recordRefs[recordIndex] as number) : 0;
  }

  private writeValue(dirtySet: DirtyValueSet, progress: BatchWriteProgress, recordIndex: number): void {
    const recordRef = this.claimWrite(dirtySet, progress, recordIndex, WrittenFlag.Value);
    if (recordRef === 0) return;
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    if (segment.hasFlag(wordOffset, RecordFlag.Deleted)) progress.batch.delete(segment.dataKey(wordOffset));
    else progress.batch.put(segment.dataKey(wordOffset), segment.encoded(wordOffset));
  }

  /** Puts or deletes the record's entry in the ordered index, if it may have changed. */
  private writeIndexEntry(dirtySet: DirtyValueSet, progress: BatchWriteProgress, recordIndex: number): void {
    const recordRef = this.claimWrite(dirtySet, progress, recordIndex, WrittenFlag.Entry);
    if (recordRef === 0) return;
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const bytes = segment.encodedBytes(wordOffset);
    if (!segment.hasFlag(wordOffset, RecordFlag.Deleted | RecordFlag.Added) && bytes < minLargeValueBytes) return;
    const { batch, featureLevel } = progress;
    const key = transientIndexKeyOf(segment.bytes, segment.keyOffset(wordOffset), segment.keyBytes(wordOffset));
    if (segment.hasFlag(wordOffset, RecordFlag.Deleted)) batch.delete(key);
    else batch.put(key, encodeOrderedIndexEntry(segment.bytes, featureLevel, segment.valueOffset(wordOffset), bytes));
    segment.clearFlag(wordOffset, RecordFlag.Added);
  }

  /** Called before a record changes. If its dirty set is being written, the record is first copied into the batch. */
  private copyToBatchBeforeChange(recordRef: number): void {
    if (recordRef === 0) return;
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const dirtySetId = segment.dirtySetId(wordOffset);
    if (dirtySetId === 0) return;
    const dirtySet = this.dirtySetById(dirtySetId);
    if (dirtySet.writeProgress === undefined) return;
    this.writeValue(dirtySet, dirtySet.writeProgress, segment.dirtyIndex(wordOffset));
    this.writeIndexEntry(dirtySet, dirtySet.writeProgress, segment.dirtyIndex(wordOffset));
  }

  private ringPositionOfRecord(recordRef: number): number {
    if (recordRef === 0) return 0;
    const segment = this.arena.segmentOf(recordRef);
    return ringPositionOfDataKey(segment.bytes, segment.keyOffset(wordOffsetOf(recordRef)));
  }

  /** Called once the engine has the batch that these dirty sets were written to. */
  onWritten(writtenSets: readonly DirtyValueSet[]): void {
    for (const { recordRefs, id } of writtenSets) {
      // Records that were mutated again meanwhile have left this dirty set.
      for (const recordRef of recordRefs) if (recordRef !== 0) this.markClean(recordRef);
      this.dirtySets[id] = undefined;
      this.freeDirtySetIds.push(id);
    }
    this.arena.trim();
  }

  private markClean(recordRef: number): void {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    segment.setDirtySet(wordOffset, 0, 0);
    if (segment.hasFlag(wordOffset, RecordFlag.Deleted)) this.drop(recordRef);
  }

  /** Takes the record out of the table, and out of its dirty set. */
  private drop(recordRef: number): void {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    segment.setFlag(wordOffset, RecordFlag.Superseded);
    this.removeFromDirtySet(segment, wordOffset);
    this.keyIndex.remove(recordRef);
    this.retainedRecords?.onDropped(recordRef);
  }

  private onMoved(oldRef: number, newRef: number): void {
    this.keyIndex.move(oldRef, newRef);
    this.retainedRecords?.onMoved(oldRef, newRef);
    const segment = this.arena.segmentOf(newRef);
    const dirtySetId = segment.dirtySetId(wordOffsetOf(newRef));
    if (dirtySetId !== 0) this.dirtySetById(dirtySetId).recordRefs[segment.dirtyIndex(wordOffsetOf(newRef))] = newRef;
  }

  private onEvicted(recordRef: number): void {
    if (this.arena.segmentOf(recordRef).hasFlag(wordOffsetOf(recordRef), RecordFlag.Superseded)) return;
    assert(!this.isUnwritten(recordRef), 'an unwritten record must not be evicted');
    this.keyIndex.remove(recordRef);
  }
}
