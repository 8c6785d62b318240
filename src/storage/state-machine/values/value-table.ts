/**
 * What memory knows of user data: values that the engine does not show yet, and behind them a cache of those it does. One
 * hash table (`KeySlots`) over stretches of memory (`ValueArena`), where keys and values are bytes as in the engine: nothing is an object.
 *
 * Invariants:
 * 1. Where the table has a key it has the newest value, or knows that the key was deleted.
 * 2. A mutation stays until the engine shows it, which `onWritten` tells. Then a deleted key is forgotten at once: that a key is
 *    absent is not cached, for what puts it back may be a snapshot, of which the table hears nothing.
 * 3. What waits for the engine is gathered, each key once, with its newest mutation; it is in one gathering at most, or read from
 *    the engine and in none. An entry in the ordered index goes with the value it is of.
 *
 * A gathering is written in the order of the ring, as the engine's keys are: a key next to the one before it is put into the
 * engine's table of recent writes in fewer steps than a key anywhere. It goes into its batch piece by piece, since thousands of
 * records are milliseconds. What is mutated meanwhile goes there first, so that the batch has all as it was when that began.
 *
 * A reference says where a key's record is; 0: nowhere. It holds until the next call that may add a record.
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
  indexKey,
  ringOfDataKey,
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
import { KeptRecords } from './kept-records.js';
import { KeySlots } from './key-slots.js';
import { copyOf, RecordFlag, recordBytes, type Segment, ValueArena, wordOf } from './value-arena.js';

/** A place on the ring has 32 bits; with a number below this they are an integer that a double holds exactly. */
const maxSorted = 2 ** 21;
const noOrder = new Float64Array(0);

/** A gathering on its way into a batch. */
type Writing = {
  readonly batch: EngineBatch;
  /** Of the shard. It says what the ordered index may hold. */
  readonly featureLevel: number;
  /** By place: it is in the batch. */
  readonly isWritten: Uint8Array;
  /** Ring and place, in order, of as many as are sorted together. */
  order: Float64Array;
  /** How many were looked at. */
  next: number;
};

/** Mutations that wait for the engine together, in memory. Made by `ValueTable.gathering`. */
export class GatheredValues {
  /** Of records; 0: nothing any more. */
  readonly references: number[] = [];
  /** Of all that were gathered: records and all. */
  bytes = 0;
  /** Keys that the ordered index may not show. */
  added = 0;
  /** Once that has begun, nothing more gathers here. */
  writing: Writing | undefined;

  constructor(readonly number: number) {}
}

export class ValueTable {
  private readonly arena: ValueArena;
  private readonly keys: KeySlots;
  /** Absent while no bucket has a policy. */
  private kept: KeptRecords | undefined;
  private readonly policyShare: number;
  /** By number; 0 is none. */
  private readonly gatherings: (GatheredValues | undefined)[] = [undefined];
  private readonly freeNumbers: number[] = [];

  /**
   * `ringOf`: where a key lies on the ring; asked of keys that have no record. `policyBytes`: of the heap, for the policies of all
   * buckets together.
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

  /** How many keys it knows. */
  get size(): number {
    return this.keys.size;
  }

  /** Of memory; the hash table apart. */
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

  /** Mutations that the engine does not show yet. A key that was mutated again while it was being written counts once. */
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

  /** By which records leave the parts that these buckets have to themselves. */
  usePolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    if (policies.size > 0) this.kept ??= new KeptRecords(this.arena, this.policyShare);
    this.kept?.usePolicies(policies);
    if (policies.size === 0) this.kept = undefined;
  }

  /** The reference of the key's record; 0: there is none. */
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

  /** Of the value as it stands in the engine. */
  storedBytes(reference: number): number {
    return this.arena.segmentOf(reference).encodedBytes(wordOf(reference));
  }

  /** Of the user's bytes. */
  valueBytes(reference: number): number {
    const segment = this.arena.segmentOf(reference);
    const at = segment.valueAt(wordOf(reference));
    const around = valueHeaderBytesAt(segment.bytes, at) + valueTrailerBytesAt(segment.bytes, at);
    return segment.encodedBytes(wordOf(reference)) - around;
  }

  /** The user's bytes: a copy. */
  value(reference: number): Buffer {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const at = segment.valueAt(word);
    const end = at + segment.encodedBytes(word) - valueTrailerBytesAt(segment.bytes, at);
    return copyOf(segment.bytes, at + valueHeaderBytesAt(segment.bytes, at), end);
  }

  /** Whether the record is as it was written. If not it is forgotten; where only memory had it the node has to stop. */
  isIntact(reference: number): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const at = segment.valueAt(word);
    if (isRecordIntact(segment.bytes, segment.keyAt(word), at, at + segment.encodedBytes(word))) return true;
    assert(!this.isUnwritten(reference), 'memory keeps what was written to it');
    this.drop(reference);
    return false;
  }

  /** Whether the record is the one that this is a copy of: by its revision, its length and its checksum. */
  isStill(reference: number, { revision, encoded }: StoredValue): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const { length } = encoded;
    if (segment.has(word, RecordFlag.Deleted) || segment.encodedBytes(word) !== length) return false;
    const at = segment.valueAt(word);
    if (!hasChecksum(encoded) || revisionOfValueAt(segment.bytes, at) !== revision) return false;
    return u32At(segment.bytes, at + length - checksumBytes) === u32At(encoded, length - checksumBytes);
  }

  /** A copy. */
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

  /** Somebody read it: it stays longer. */
  use(reference: number): void {
    if (this.kept?.note(reference, true) === true) return;
    this.arena.segmentOf(reference).set(wordOf(reference), RecordFlag.Used);
  }

  /**
   * A mutation of the key whose record is there (`find`). `isAdded`: the ordered index may not show the key. `isChecked`: it gets a
   * checksum. `versions`: the older ones that go with it. `replacedBytes`: the size of the key's value in the engine, if the caller knows it.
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

  /** A mutation of the key whose record is there (`find`). */
  delete(into: GatheredValues, reference: number, bucketId: BucketId, key: Buffer): void {
    this.writeBefore(reference);
    const to = reference === 0 ? this.place(0, bucketId, key, 0) : reference;
    this.arena.segmentOf(to).set(wordOf(to), RecordFlag.Deleted);
    this.gather(to, into);
  }

  /** A value as the engine has it; unless the table knows the key. */
  fill(dataKey: Buffer, encoded: Buffer): void {
    const bucketId = bucketOfDataKey(dataKey);
    if (!this.arena.hasRoomFor(bucketId, recordBytes(dataKey.length, encoded.length))) return;
    if (this.findDataKey(dataKey) !== 0) return;
    const to = this.add(bucketId, ringOfDataKey(dataKey), userKeyOfDataKey(dataKey), encoded.length);
    const segment = this.arena.segmentOf(to);
    segment.bytes.set(encoded, segment.valueAt(wordOf(to)));
  }

  /** The engine holds the key no more, or soon; a mutation of it that is not written yet stays. */
  forget(dataKey: Buffer): void {
    const reference = this.findDataKey(dataKey);
    if (reference !== 0 && !this.isUnwritten(reference)) this.drop(reference);
  }

  /** Where the key's record is to be written: where it was, if it is as long. */
  private place(reference: number, bucketId: BucketId, key: Buffer, encodedBytes: number): number {
    if (reference === 0) return this.add(bucketId, this.ringOf(key), key, encodedBytes);
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    if (segment.encodedBytes(word) === encodedBytes) {
      if (this.kept?.note(reference, false) !== true) segment.set(word, RecordFlag.Used);
      return reference;
    }
    const ring = this.ringOfRecord(reference);
    // What the index is to be told is of the key, not of the record.
    const isAdded = segment.has(word, RecordFlag.Added);
    this.drop(reference);
    const to = this.add(bucketId, ring, key, encodedBytes);
    if (isAdded) this.arena.segmentOf(to).set(wordOf(to), RecordFlag.Added);
    return to;
  }

  /** A record whose value is to be written. */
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
    assert(into.writing === undefined, 'nothing gathers where writing has begun');
    this.takeOut(segment, word);
    segment.setGathering(word, into.number, into.references.push(reference) - 1);
    into.bytes += segment.recordBytes(word);
  }

  /** Out of the gathering it is in: nobody waits for that mutation any more. */
  private takeOut(segment: Segment, word: number): void {
    const number = segment.gathering(word);
    if (number !== 0) this.gathered(number).references[segment.place(word)] = 0;
  }

  private gathered(number: number): GatheredValues {
    const gathered = this.gatherings[number];
    assert(gathered !== undefined, 'a record is in a gathering that has not ended');
    return gathered;
  }

  private isUnwritten(reference: number): boolean {
    return this.arena.segmentOf(reference).gathering(wordOf(reference)) !== 0;
  }

  /** What has gathered is going into the batch, as it is now. What is mutated from now on belongs into another gathering. */
  beginWriting(gathered: GatheredValues, batch: EngineBatch, featureLevel: number): void {
    const isWritten = new Uint8Array(gathered.references.length);
    gathered.writing = { batch, featureLevel, isWritten, order: noOrder, next: 0 };
  }

  /** Puts at most `count` more records into the batch; how many fewer there were. */
  write(gathered: GatheredValues, count: number): number {
    const { references, writing } = gathered;
    assert(writing !== undefined, 'writing has begun');
    const begin = writing.next;
    const end = Math.min(references.length, begin + count);
    for (; writing.next < end; writing.next++) {
      const at = writing.next % maxSorted;
      const start = writing.next - at;
      if (at === 0) writing.order = this.inOrder(references, start);
      this.writeRecord(gathered, writing, start + ((writing.order[at] as number) % maxSorted));
    }
    return count - (end - begin);
  }

  private inOrder(references: readonly number[], start: number): Float64Array {
    const order = new Float64Array(Math.min(maxSorted, references.length - start));
    for (let at = 0; at < order.length; at++) {
      order[at] = this.ringOfRecord(references[start + at] as number) * maxSorted + at;
    }
    return order.sort();
  }

  private writeRecord(
    { references }: GatheredValues,
    { batch, featureLevel, isWritten }: Writing,
    place: number,
  ): void {
    const reference = references[place] as number;
    if (reference === 0 || isWritten[place] === 1) return;
    isWritten[place] = 1;
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    if (segment.has(word, RecordFlag.Deleted)) {
      batch.delete(segment.dataKey(word));
      batch.delete(indexKeyOf(segment, word));
    } else {
      const encoded = segment.encoded(word);
      batch.put(segment.dataKey(word), encoded);
      if (segment.has(word, RecordFlag.Added) || encoded.length >= minHeadedBytes)
        batch.put(indexKeyOf(segment, word), indexEntryOf(encoded, featureLevel));
    }
    segment.unset(word, RecordFlag.Added);
  }

  /** The record is going to change: if it is on its way into a batch, it goes there as it is. */
  private writeBefore(reference: number): void {
    if (reference === 0) return;
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const number = segment.gathering(word);
    if (number === 0) return;
    const gathered = this.gathered(number);
    if (gathered.writing !== undefined) this.writeRecord(gathered, gathered.writing, segment.place(word));
  }

  private ringOfRecord(reference: number): number {
    if (reference === 0) return 0;
    const segment = this.arena.segmentOf(reference);
    return ringOfDataKey(segment.bytes, segment.keyAt(wordOf(reference)));
  }

  /** The engine shows what `write` gave it of these. */
  onWritten(written: readonly GatheredValues[]): void {
    for (const { references, number } of written) {
      // What was mutated again meanwhile is not in here any more.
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

const indexKeyOf = (segment: Segment, word: number): Buffer =>
  indexKey(bucketOfDataKey(segment.bytes, segment.keyAt(word)), userKeyOfDataKey(segment.dataKey(word)));
