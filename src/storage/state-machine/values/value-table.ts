/**
 * The in-memory table of user data: a write buffer for values that are not in the engine yet, and a cache of those that
 * are. It is a hash table (`KeySlots`) over memory segments (`ValueArena`), which hold keys and values as raw engine
 * bytes, not as objects.
 *
 * Invariants:
 * 1. If the table has a key, it has the newest value, or knows that the key was deleted.
 * 2. A mutation stays until `onWritten` reports that the engine has it. A deleted key is then dropped at once. Absence
 *    is not cached, because a snapshot may bring the key back without notifying the table.
 * 3. Unwritten mutations are collected in *gatherings* (`GatheredValues`), each key once, with its newest mutation. A
 *    record is in at most one gathering, and in none if the engine has it. An entry of the ordered index is written
 *    together with its value.
 *
 * A gathering is written in ring order, which is the engine's key order, because inserting adjacent keys into the
 * memtable takes fewer steps. For the same reason, entries of the ordered index do not alternate with the values: they
 * follow in runs, in the order of arrival. A gathering is copied into its batch incrementally, since thousands of records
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
import { indexEntryOf, minHeadedBytes } from '../records/index-entries.js';
import {
  bucketOfDataKey,
  dataKeyBytes,
  ringOfDataKey,
  transientIndexKeyOf,
  userKeyOfDataKey,
  writeDataKey,
} from '../records/keys.js';
import { u32At } from '../records/numbers.js';
import {
  checksumBytes,
  encodedValueBytes,
  expiryOfValueAt,
  revisionOfValueAt,
  type StoredValue,
  valueHeaderBytesAt,
  valueTrailerBytesAt,
  writeValue,
} from '../records/stored-values.js';
import { GatheredValues, type Writing, Written } from './gathered-values.js';
import { KeptRecords } from './kept-records.js';
import { KeySlots } from './key-slots.js';
import { copyOf, RecordFlag, recordBytes, type Segment, ValueArena, wordOf } from './value-arena.js';

/** A 32-bit ring position, combined with an index below this limit, fits exactly into a double. */
const maxSorted = 2 ** 21;
const noOrder = new Float64Array(0);

export class ValueTable {
  private readonly arena: ValueArena;
  private readonly keys: KeySlots;
  /** Absent while no bucket has a cache eviction policy. */
  private kept: KeptRecords | undefined;
  private readonly policyShare: number;
  /** The gatherings by number. Number 0 is unused. */
  private readonly gatherings: (GatheredValues | undefined)[] = [undefined];
  private readonly freeNumbers: number[] = [];

  /**
   * `ringOf` computes the ring position of a key that has no record yet. `policyBytes` is the heap budget for the cache
   * policies of all buckets together.
   */
  constructor(
    cacheBytes: number,
    private readonly ringOf: (key: Buffer) => number,
    policyBytes = cacheBytes,
  ) {
    this.policyShare = policyBytes >= cacheBytes ? 1 : policyBytes / cacheBytes;
    this.arena = new ValueArena(cacheBytes, {
      onMoved: (from, to) => this.onMoved(from, to),
      onForgotten: (reference) => this.onForgotten(reference),
      hasPolicy: (bucketId) => this.kept?.has(bucketId) === true,
      isKept: (reference) => this.kept?.holds(reference) === true,
    });
    this.keys = new KeySlots(this.arena, cacheBytes);
  }

  /** The number of keys in the table. */
  get size(): number {
    return this.keys.size;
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
    return { spareBytes: this.arena.spareBytes, tableBytes: this.keys.tableBytes, policyItems: this.kept?.size ?? 0 };
  }

  /** All of `overhead`, in bytes. */
  get overheadBytes(): number {
    const { spareBytes, tableBytes, policyItems } = this.overhead;
    return tableBytes.reduce((sum, bytes) => sum + bytes, spareBytes + policyItems * itemOverheadBytes);
  }

  get longestProbe(): number {
    return this.keys.longestProbe;
  }

  /**
   * The number of mutations that are not in the engine yet. A key that was mutated again while it was being written
   * counts once.
   */
  get unwritten(): number {
    let count = 0;
    for (const gathered of this.gatherings) {
      for (const reference of gathered?.references ?? []) if (reference !== 0) count++;
    }
    return count;
  }

  /** Begins a gathering; it ends with `onWritten`. */
  gathering(): GatheredValues {
    const number = this.freeNumbers.pop() ?? this.gatherings.length;
    const gathered = new GatheredValues(number);
    this.gatherings[number] = gathered;
    return gathered;
  }

  resize(cacheBytes: number): void {
    this.arena.resize(cacheBytes);
    this.kept?.fit();
  }

  /** See `ValueArena.useShares`. */
  useShares(shares: ReadonlyMap<BucketId, number>): void {
    this.arena.useShares(shares);
    this.kept?.fit();
  }

  /** Sets the eviction policies of buckets that have their own share of the cache. */
  usePolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    if (policies.size > 0) this.kept ??= new KeptRecords(this.arena, this.policyShare);
    this.kept?.usePolicies(policies);
    if (policies.size === 0) this.kept = undefined;
  }

  /** The reference of the key's record, or 0 if there is none. */
  find(bucketId: BucketId, key: Buffer): number {
    return this.keys.find(bucketId, key);
  }

  findDataKey(dataKey: Buffer): number {
    return this.find(bucketOfDataKey(dataKey), userKeyOfDataKey(dataKey));
  }

  isDeleted(reference: number): boolean {
    return this.arena.segmentOf(reference).has(wordOf(reference), RecordFlag.Deleted);
  }

  expiresAtMs(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    return expiryOfValueAt(segment.bytes, segment.valueAt(wordOf(reference)));
  }

  revision(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    return revisionOfValueAt(segment.bytes, segment.valueAt(wordOf(reference)));
  }

  /** The size of the value as it is stored in the engine. */
  storedBytes(reference: number): number {
    return this.arena.segmentOf(reference).encodedBytes(wordOf(reference));
  }

  /** The size of the user's bytes. */
  valueBytes(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    const at = segment.valueAt(wordOf(reference));
    const around = valueHeaderBytesAt(segment.bytes, at) + valueTrailerBytesAt(segment.bytes, at);
    return segment.encodedBytes(wordOf(reference)) - around;
  }

  /** Returns a copy of the user's bytes. */
  value(reference: number): Buffer {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const at = segment.valueAt(word);
    const end = at + segment.encodedBytes(word) - valueTrailerBytesAt(segment.bytes, at);
    return copyOf(segment.bytes, at + valueHeaderBytesAt(segment.bytes, at), end);
  }

  /**
   * Verifies the record's checksum, and drops a damaged record. If the record was not in the engine yet, an assertion
   * stops the node.
   */
  isIntact(reference: number): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const at = segment.valueAt(word);
    if (isRecordIntact(segment.bytes, segment.keyAt(word), at, at + segment.encodedBytes(word))) return true;
    assert(!this.isUnwritten(reference), 'an unflushed record in memory must be intact');
    this.drop(reference);
    return false;
  }

  /** Whether the given copy is still current, judged by revision, length and checksum. */
  isStill(reference: number, { revision, encoded }: StoredValue): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const { length } = encoded;
    if (segment.has(word, RecordFlag.Deleted) || segment.encodedBytes(word) !== length) return false;
    const at = segment.valueAt(word);
    if (!hasChecksum(encoded) || revisionOfValueAt(segment.bytes, at) !== revision) return false;
    return u32At(segment.bytes, at + length - checksumBytes) === u32At(encoded, length - checksumBytes);
  }

  /** Returns a copy of the stored value. */
  stored(reference: number): StoredValue {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const at = segment.valueAt(word);
    return {
      revision: revisionOfValueAt(segment.bytes, at),
      expiresAtMs: expiryOfValueAt(segment.bytes, at),
      encoded: copyOf(segment.bytes, at, at + segment.encodedBytes(word)),
    };
  }

  /** Notes a read of the record, which keeps it cached longer. */
  use(reference: number): void {
    if (this.kept?.note(reference, true) === true) return;
    this.arena.segmentOf(reference).set(wordOf(reference), RecordFlag.Used);
  }

  /**
   * Writes a key's value. `reference` is the result of `find` for the key. `isAdded` means that the ordered index may
   * lack the key, and `isChecked` that the value gets a checksum. `versions` is its encoded history. `replacedBytes` is
   * the size of the key's value in the engine, if the caller knows it.
   */
  put(
    into: GatheredValues,
    reference: number,
    bucketId: BucketId,
    key: Buffer,
    revision: number,
    expiresAtMs: number,
    value: Buffer,
    isAdded = false,
    isChecked = false,
    versions: Buffer = emptyBytes,
    replacedBytes = Number.POSITIVE_INFINITY,
  ): void {
    this.writeBefore(reference);
    // The ordered index may have the head of the value that this one replaces.
    const mayHaveHead =
      (reference === 0 || this.isDeleted(reference) ? replacedBytes : this.storedBytes(reference)) >= minHeadedBytes;
    const to = this.place(reference, bucketId, key, encodedValueBytes(expiresAtMs, value, isChecked, versions));
    const segment = this.arena.segmentOf(to);
    const at = segment.valueAt(wordOf(to));
    writeValue(segment.bytes, at, revision, expiresAtMs, value, isChecked, versions);
    if (isChecked) writeChecksum(segment.bytes, segment.keyAt(wordOf(to)), at + segment.encodedBytes(wordOf(to)));
    segment.unset(wordOf(to), RecordFlag.Deleted);
    this.gather(to, into);
    if (isAdded || mayHaveHead) segment.set(wordOf(to), RecordFlag.Added);
    if (isAdded) into.added++;
  }

  /** Deletes a key. `reference` is the result of `find` for the key. */
  delete(into: GatheredValues, reference: number, bucketId: BucketId, key: Buffer): void {
    this.writeBefore(reference);
    const to = reference === 0 ? this.place(0, bucketId, key, 0) : reference;
    this.arena.segmentOf(to).set(wordOf(to), RecordFlag.Deleted);
    this.gather(to, into);
  }

  /** Caches a value that was read from the engine, unless the table already has the key. */
  fill(dataKey: Buffer, encoded: Buffer): void {
    const bucketId = bucketOfDataKey(dataKey);
    if (!this.arena.hasSpaceFor(bucketId, recordBytes(dataKey.length, encoded.length))) return;
    if (this.findDataKey(dataKey) !== 0) return;
    const to = this.add(bucketId, ringOfDataKey(dataKey), userKeyOfDataKey(dataKey), encoded.length);
    const segment = this.arena.segmentOf(to);
    segment.bytes.set(encoded, segment.valueAt(wordOf(to)));
  }

  /** Drops a key that is being deleted from the engine. An unwritten mutation of the key stays. */
  forget(dataKey: Buffer): void {
    const reference = this.findDataKey(dataKey);
    if (reference !== 0 && !this.isUnwritten(reference)) this.drop(reference);
  }

  /** Returns the record to write the key's value into. The old record is reused if it has the same length. */
  private place(reference: number, bucketId: BucketId, key: Buffer, encodedBytes: number): number {
    if (reference === 0) return this.add(bucketId, this.ringOf(key), key, encodedBytes);
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    if (segment.encodedBytes(word) === encodedBytes) {
      if (this.kept?.note(reference, false) !== true) segment.set(word, RecordFlag.Used);
      return reference;
    }
    const ring = this.ringOfRecord(reference);
    // The need for an index entry belongs to the key, so the flag carries over to the new record.
    const isAdded = segment.has(word, RecordFlag.Added);
    this.drop(reference);
    const to = this.add(bucketId, ring, key, encodedBytes);
    if (isAdded) this.arena.segmentOf(to).set(wordOf(to), RecordFlag.Added);
    return to;
  }

  /** Adds a record with its key. The caller writes the value. */
  private add(bucketId: BucketId, ring: number, key: Buffer, encodedBytes: number): number {
    const keyBytes = dataKeyBytes(key);
    const to = this.arena.add(bucketId, recordBytes(keyBytes, encodedBytes));
    const segment = this.arena.segmentOf(to);
    segment.begin(wordOf(to), keyBytes, encodedBytes);
    writeDataKey(segment.bytes, segment.keyAt(wordOf(to)), bucketId, ring, key);
    this.keys.add(bucketId, key, to);
    this.kept?.note(to, false);
    return to;
  }

  private gather(reference: number, into: GatheredValues): void {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    if (segment.gathering(word) === into.number) return;
    assert(into.writing === undefined, 'cannot add to a batch that is being written');
    this.takeOut(segment, word);
    segment.setGathering(word, into.number, into.references.push(reference) - 1);
    into.bytes += segment.recordBytes(word);
  }

  /** Removes the record from its gathering, because that mutation is superseded. */
  private takeOut(segment: Segment, word: number): void {
    const number = segment.gathering(word);
    if (number !== 0) this.gathered(number).references[segment.place(word)] = 0;
  }

  private gathered(number: number): GatheredValues {
    const gathered = this.gatherings[number];
    assert(gathered !== undefined, 'the record must belong to an unfinished batch');
    return gathered;
  }

  private isUnwritten(reference: number): boolean {
    return this.arena.segmentOf(reference).gathering(wordOf(reference)) !== 0;
  }

  /** Starts copying the gathering, as it is now, into the batch. Later mutations must go into another gathering. */
  beginWriting(gathered: GatheredValues, batch: EngineBatch, featureLevel: number): void {
    const written = new Uint8Array(gathered.references.length);
    gathered.writing = { batch, featureLevel, written, order: noOrder, next: 0 };
  }

  /** Puts up to `count` more records into the batch, and returns the unused part of `count`. */
  write(gathered: GatheredValues, count: number): number {
    const { references, writing } = gathered;
    assert(writing !== undefined, 'the write of the batch must have begun');
    const begin = writing.next;
    const end = Math.min(references.length, begin + count);
    for (; writing.next < end; writing.next++) {
      const at = writing.next % maxSorted;
      const start = writing.next - at;
      if (at === 0) writing.order = this.inOrder(references, start);
      this.writeValue(gathered, writing, start + ((writing.order[at] as number) % maxSorted));
    }
    for (let place = begin; place < end; place++) this.writeEntry(gathered, writing, place);
    return count - (end - begin);
  }

  private inOrder(references: readonly number[], start: number): Float64Array {
    const order = new Float64Array(Math.min(maxSorted, references.length - start));
    for (let at = 0; at < order.length; at++) {
      order[at] = this.ringOfRecord(references[start + at] as number) * maxSorted + at;
    }
    return order.sort();
  }

  /** Returns the record's reference and marks the part as written, or returns 0 if that part needs no writing. */
  private claim({ references }: GatheredValues, { written }: Writing, place: number, part: number): number {
    const flags = written[place] as number;
    written[place] = flags | part;
    return (flags & part) === 0 ? (references[place] as number) : 0;
  }

  private writeValue(gathered: GatheredValues, writing: Writing, place: number): void {
    const reference = this.claim(gathered, writing, place, Written.Value);
    if (reference === 0) return;
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    if (segment.has(word, RecordFlag.Deleted)) writing.batch.delete(segment.dataKey(word));
    else writing.batch.put(segment.dataKey(word), segment.encoded(word));
  }

  /** Puts or deletes the record's entry in the ordered index, if it may have changed. */
  private writeEntry(gathered: GatheredValues, writing: Writing, place: number): void {
    const reference = this.claim(gathered, writing, place, Written.Entry);
    if (reference === 0) return;
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const bytes = segment.encodedBytes(word);
    if (!segment.has(word, RecordFlag.Deleted | RecordFlag.Added) && bytes < minHeadedBytes) return;
    const { batch, featureLevel } = writing;
    const key = transientIndexKeyOf(segment.bytes, segment.keyAt(word), segment.keyBytes(word));
    if (segment.has(word, RecordFlag.Deleted)) batch.delete(key);
    else batch.put(key, indexEntryOf(segment.bytes, featureLevel, segment.valueAt(word), bytes));
    segment.unset(word, RecordFlag.Added);
  }

  /** Called before a record changes. If its gathering is being written, the record is first copied into the batch. */
  private writeBefore(reference: number): void {
    if (reference === 0) return;
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const number = segment.gathering(word);
    if (number === 0) return;
    const gathered = this.gathered(number);
    if (gathered.writing === undefined) return;
    this.writeValue(gathered, gathered.writing, segment.place(word));
    this.writeEntry(gathered, gathered.writing, segment.place(word));
  }

  private ringOfRecord(reference: number): number {
    if (reference === 0) return 0;
    const segment = this.arena.segmentOf(reference);
    return ringOfDataKey(segment.bytes, segment.keyAt(wordOf(reference)));
  }

  /** Called once the engine has the batch that these gatherings were written to. */
  onWritten(written: readonly GatheredValues[]): void {
    for (const { references, number } of written) {
      // Records that were mutated again meanwhile have left this gathering.
      for (const reference of references) if (reference !== 0) this.noteWritten(reference);
      this.gatherings[number] = undefined;
      this.freeNumbers.push(number);
    }
    this.arena.trim();
  }

  private noteWritten(reference: number): void {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    segment.setGathering(word, 0, 0);
    if (segment.has(word, RecordFlag.Deleted)) this.drop(reference);
  }

  /** Takes the record out of the table, and out of its gathering. */
  private drop(reference: number): void {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    segment.set(word, RecordFlag.Superseded);
    this.takeOut(segment, word);
    this.keys.remove(reference);
    this.kept?.onDropped(reference);
  }

  private onMoved(from: number, to: number): void {
    this.keys.move(from, to);
    this.kept?.onMoved(from, to);
    const segment = this.arena.segmentOf(to);
    const number = segment.gathering(wordOf(to));
    if (number !== 0) this.gathered(number).references[segment.place(wordOf(to))] = to;
  }

  private onForgotten(reference: number): void {
    if (this.arena.segmentOf(reference).has(wordOf(reference), RecordFlag.Superseded)) return;
    this.keys.remove(reference);
  }
}
