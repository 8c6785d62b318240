/**
 * A ring buffer of the recent changes of many shards, for watchers. New changes overwrite the oldest ones. Hot path:
 * every write passes through it, so it allocates no objects.
 *
 * Invariants:
 * 1. A shard's revision rises by one with each change. So a watcher that is current up to some revision either gets
 *    every later change, or learns that some were lost.
 * 2. A change counts as lost as soon as any of it may be overwritten, so every change for which `isRetained` is true can be
 *    read.
 *
 * For a key of an ordered bucket, `expires` holds the bucket's own revision. Only announcements and backups read those.
 *
 *   change = revision:u48 previous:u48 expires:u48 kind:u8 bucket:u16 key length:u16 value length:u32 key value
 */
import { assert, type BucketId } from '../../../base/index.js';
import type { KeyChange, KeyName } from '../../../protocol/wire/index.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { copyBytes } from '../records/keys.js';
import { u16At, u32At, u48At, writeU16, writeU32, writeU48 } from '../records/numbers.js';

export type ChangeRingEntry = {
  readonly revision: number;
  readonly kind: KeyChange;
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** Undefined if the change has no value, or if the ring did not keep it and it must be read from the store. */
  readonly value: Buffer | undefined;
  /** Milliseconds since 1970, or 0 for no expiry. */
  readonly expiresAtMs: number;
  /** The put attached the key to a lease. */
  readonly isLeased?: true;
};

export type ChangedKey = Pick<ChangeRingEntry, 'revision' | 'kind' | 'bucketId' | 'key'> & {
  /** In an ordered bucket: the revision of the new version, or 0 if the change only dropped versions. */
  readonly orderedRevision?: number;
};

/** Selects changes by their keys. */
export type ChangeFilter = { readonly prefix: Buffer; readonly isExact: boolean };

/** The position and the revision of a shard's newest change. */
export type ChangeHead = {
  /** The position of the change in the ring, plus one. 0 if the ring has no change of the shard. */
  lastChangePosition: number;
  /** The shard's newest revision. */
  revision: number;
};

const previousChangeOffset = 6;
const expiresOffset = 12;
const kindOffset = 18;
const bucketOffset = 19;
const keyLengthOffset = 21;
const valueLengthOffset = 23;
const headerBytes = 27;
/** A flag in the `kind` byte. */
const leasedBit = 0x80;
const noValueMarker = 0xffff_ffff;
/** A longer value is not kept in the ring, but read from the store on demand. */
const maxKeptValueBytes = 1024;
/** The default size. Pages that were never written use no physical memory. */
const defaultBytes = 8 * 1024 * 1024;
/**
 * A ring allocates its full size only once it has outgrown this. V8 counts unused pages too, and starts a full garbage
 * collection for every few rings that a process creates.
 */
const initialBytes = 64 * 1024;
const maxBytes = 64 * 1024 * 1024;
/** Changes are linked backwards but delivered oldest first, so they are collected in ranges of this many revisions. */
const revisionsPerRange = 1024;
/** More than the number of revision ranges that the largest ring can hold. */
const maxSkipPointers = 4096;

/** The last revision before the range that contains the head's change. */
const revisionRangeStart = ({ revision }: ChangeHead): number =>
  (Math.ceil(revision / revisionsPerRange) - 1) * revisionsPerRange;

export class ChangeRing {
  private bytes: Buffer;
  /** The position of the next change. Positions only grow; the byte offset is the position modulo the ring's size. */
  private nextPosition = 0;
  /** Changes before this position are lost. */
  private firstPosition = 0;
  /**
   * Skip pointers from the `lastChangePosition` at the end of a revision range to that at the end of the previous one. Filled
   * when a watcher lags.
   */
  private readonly skipPointers = new Map<number, number>();
  /**
   * Whether values are kept, which pays off only while there are watchers. Values that are not kept are read on demand.
   */
  keepsValues = false;

  constructor(private capacityBytes = defaultBytes) {
    this.bytes = Buffer.allocUnsafeSlow(Math.min(capacityBytes, initialBytes));
  }

  /**
   * Doubles a full ring, up to `maxBytes`, and empties it. Called when a regular reader needs more changes than the
   * ring holds.
   */
  grow(): void {
    const wasFull = this.nextPosition - this.firstPosition >= this.capacityBytes;
    if (!wasFull || this.capacityBytes * 2 > maxBytes) return;
    this.capacityBytes *= 2;
    this.bytes = Buffer.allocUnsafeSlow(this.capacityBytes);
    this.firstPosition = this.nextPosition;
  }

  /** Appends a change. `head.revision` must already be the change's revision. */
  append(
    head: ChangeHead,
    kind: KeyChange,
    bucketId: BucketId,
    key: Buffer,
    value: Buffer | undefined,
    expiresAtMs: number,
  ): void {
    const keepsValue = this.keepsValues && value !== undefined && value.length <= maxKeptValueBytes;
    const valueBytes = keepsValue ? value.length : 0;
    const size = headerBytes + key.length + valueBytes;
    let offset = this.nextPosition % this.capacityBytes;
    if (offset + size > this.bytes.length) this.allocateFullSize();
    const { bytes } = this;
    if (offset + size > bytes.length) {
      this.nextPosition += bytes.length - offset;
      offset = 0;
    }
    writeU48(bytes, head.revision, offset);
    writeU48(bytes, head.lastChangePosition, offset + previousChangeOffset);
    writeU48(bytes, expiresAtMs, offset + expiresOffset);
    bytes[offset + kindOffset] = kind;
    writeU16(bytes, bucketId, offset + bucketOffset);
    writeU16(bytes, key.length, offset + keyLengthOffset);
    copyBytes(key, bytes, offset + headerBytes);
    writeU32(bytes, keepsValue ? valueBytes : noValueMarker, offset + valueLengthOffset);
    if (keepsValue) copyBytes(value, bytes, offset + headerBytes + key.length);
    head.lastChangePosition = this.nextPosition + 1;
    this.nextPosition += size;
  }

  private allocateFullSize(): void {
    const { bytes } = this;
    if (bytes.length === this.capacityBytes) return;
    this.bytes = Buffer.allocUnsafeSlow(this.capacityBytes);
    bytes.copy(this.bytes);
  }

  appendOrdered(head: ChangeHead, kind: KeyChange, { bucketId, key }: KeyName, orderedRevision: number): void {
    this.append(head, kind, bucketId, key, undefined, orderedRevision);
  }

  /** Flags the shard's newest change, which was just appended, as one that attached its key to a lease. */
  markLeased({ lastChangePosition }: ChangeHead): void {
    const offset = ((lastChangePosition - 1) % this.capacityBytes) + kindOffset;
    this.bytes[offset] = (this.bytes[offset] as number) | leasedBit;
  }

  private isRetained(position: number): boolean {
    return position >= this.firstPosition && position >= this.nextPosition - this.capacityBytes;
  }

  /**
   * Returns the shard's changes after `revision` in order, optionally filtered by bucket and key. Undefined if some are
   * lost. The changes are read lazily, so the caller must iterate before the next `append`.
   */
  changesSince(
    head: ChangeHead,
    revision: number,
    bucketId?: BucketId,
    filter?: ChangeFilter,
  ): Iterable<ChangeRingEntry> | undefined {
    const isSelected = (offset: number): boolean =>
      (bucketId === undefined || this.readBucketId(offset) === bucketId) &&
      (filter === undefined || this.matches(offset, filter));
    const select = (offset: number): number | undefined => (isSelected(offset) ? offset : undefined);
    const laterRanges: ChangeHead[] = [];
    let rangeEnd: ChangeHead | undefined = head;
    for (
      ;
      rangeEnd !== undefined && revisionRangeStart(rangeEnd) > revision;
      rangeEnd = this.previousRangeEnd(rangeEnd)
    )
      laterRanges.push(rangeEnd);
    const oldestOffsets = rangeEnd && this.collectChangesAfter(rangeEnd, revision, select);
    return oldestOffsets && this.readAll(oldestOffsets, laterRanges.reverse(), select);
  }

  private *readAll(
    oldestOffsets: readonly number[],
    laterRanges: readonly ChangeHead[],
    select: (offset: number) => number | undefined,
  ): Generator<ChangeRingEntry> {
    for (const offset of oldestOffsets) yield this.read(offset);
    for (const rangeEnd of laterRanges) {
      // `previousRangeEnd` has already walked this revision range, and the ring still has an older one.
      const offsets = this.collectChangesAfter(rangeEnd, revisionRangeStart(rangeEnd), select);
      assert(offsets !== undefined, 'changes must be read before the next one is appended');
      for (const offset of offsets) yield this.read(offset);
    }
  }

  /** The end of the previous revision range. Undefined if a change of this range is lost. */
  private previousRangeEnd(rangeEnd: ChangeHead): ChangeHead | undefined {
    const revision = revisionRangeStart(rangeEnd);
    let lastChangePosition = this.skipPointers.get(rangeEnd.lastChangePosition);
    // Even with a skip pointer the newest change is checked: after a snapshot, the head's revision differs from that of
    // its last change.
    const afterRevision = lastChangePosition === undefined ? revision : rangeEnd.revision - 1;
    const [firstOffset] = this.collectChangesAfter(rangeEnd, afterRevision, (offset) => offset) ?? [];
    if (firstOffset === undefined) return undefined;
    lastChangePosition ??= u48At(this.bytes, firstOffset + previousChangeOffset);
    if (this.skipPointers.size >= maxSkipPointers) this.skipPointers.clear();
    if (rangeEnd.revision % revisionsPerRange === 0)
      this.skipPointers.set(rangeEnd.lastChangePosition, lastChangePosition);
    return { lastChangePosition, revision };
  }

  private matches(offset: number, { prefix, isExact }: ChangeFilter): boolean {
    const { bytes } = this;
    const keyBytes = u16At(bytes, offset + keyLengthOffset);
    if (isExact ? keyBytes !== prefix.length : keyBytes < prefix.length) return false;
    // Compares from the end, where the keys of one bucket usually differ.
    for (let i = prefix.length - 1; i >= 0; i--) {
      if (bytes[offset + headerBytes + i] !== prefix[i]) return false;
    }
    return true;
  }

  /** Like `since`, but for a set of buckets and without values. Changes of other buckets are not copied. */
  keysSince(
    head: ChangeHead,
    revision: number,
    buckets: { has(bucketId: BucketId): boolean },
  ): readonly ChangedKey[] | undefined {
    return this.collectChangesAfter(head, revision, (offset) =>
      buckets.has(this.readBucketId(offset)) ? this.readKey(offset) : undefined,
    );
  }

  /**
   * Returns up to `count` changes after `since` and up to `head`, newest first, and the head from which to continue.
   * This lets a caller read many changes in steps while new ones arrive. Undefined if one of them is lost.
   */
  changedKeysNewestFirst(
    { lastChangePosition, revision }: ChangeHead,
    sinceRevision: number,
    count: number,
  ): { readonly changes: readonly ChangedKey[]; readonly head: ChangeHead } | undefined {
    const changes: ChangedKey[] = [];
    let position = lastChangePosition - 1;
    let expectedRevision = revision;
    for (; expectedRevision > sinceRevision && changes.length < count; expectedRevision--) {
      if (!this.isRetained(position)) return undefined;
      const offset = position % this.capacityBytes;
      if (u48At(this.bytes, offset) !== expectedRevision) return undefined;
      changes.push(this.readKey(offset));
      position = u48At(this.bytes, offset + previousChangeOffset) - 1;
    }
    return { changes, head: { lastChangePosition: position + 1, revision: expectedRevision } };
  }

  private collectChangesAfter<Collected>(
    head: ChangeHead,
    revision: number,
    read: (offset: number) => Collected | undefined,
  ): readonly Collected[] | undefined {
    if (revision >= head.revision) return [];
    const changes: Collected[] = [];
    let position = head.lastChangePosition - 1;
    for (let expectedRevision = head.revision; expectedRevision > revision; expectedRevision--) {
      if (!this.isRetained(position)) return undefined;
      const offset = position % this.capacityBytes;
      if (u48At(this.bytes, offset) !== expectedRevision) return undefined;
      const change = read(offset);
      if (change !== undefined) changes.push(change);
      position = u48At(this.bytes, offset + previousChangeOffset) - 1;
    }
    return changes.reverse();
  }

  private readBucketId(offset: number): BucketId {
    return u16At(this.bytes, offset + bucketOffset) as BucketId;
  }

  private keyEnd(offset: number): number {
    return offset + headerBytes + this.bytes.readUInt16BE(offset + keyLengthOffset);
  }

  private readKey(offset: number): ChangedKey {
    const { bytes } = this;
    const changedKey = {
      revision: u48At(bytes, offset),
      kind: ((bytes[offset + kindOffset] as number) & ~leasedBit) as KeyChange,
      bucketId: this.readBucketId(offset),
      key: this.copyOf(offset + headerBytes, this.keyEnd(offset)),
    };
    return layoutOf(changedKey.key).hasOwnRevisions
      ? { ...changedKey, orderedRevision: u48At(bytes, offset + expiresOffset) }
      : changedKey;
  }

  private read(offset: number): ChangeRingEntry {
    const { bytes } = this;
    const keyEnd = this.keyEnd(offset);
    const valueBytes = u32At(bytes, offset + valueLengthOffset);
    const kindByte = bytes[offset + kindOffset] as number;
    const change = {
      revision: u48At(bytes, offset),
      kind: (kindByte & ~leasedBit) as KeyChange,
      bucketId: this.readBucketId(offset),
      key: this.copyOf(offset + headerBytes, keyEnd),
      value: valueBytes === noValueMarker ? undefined : this.copyOf(keyEnd, keyEnd + valueBytes),
      expiresAtMs: u48At(bytes, offset + expiresOffset),
    };
    return kindByte & leasedBit ? { ...change, isLeased: true } : change;
  }

  /** Keys and values are copied, because the ring will overwrite them. */
  private copyOf(start: number, end: number): Buffer {
    const copy = Buffer.allocUnsafe(end - start);
    this.bytes.copy(copy, 0, start, end);
    return copy;
  }
}
