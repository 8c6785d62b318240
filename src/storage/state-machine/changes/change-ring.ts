/**
 * A ring buffer of the recent changes of many shards, for watchers. New changes overwrite the oldest ones. Hot path:
 * every write passes through it, so it allocates no objects.
 *
 * Invariants:
 * 1. A shard's revision rises by one with each change. So a watcher that is current up to some revision either gets
 *    every later change, or learns that some were lost.
 * 2. A change counts as lost as soon as any of it may be overwritten, so every change for which `isKept` is true can be
 *    read.
 *
 * For a key of an ordered bucket, `expires` holds the bucket's own revision. Only announcements and backups read those.
 *
 *   change = revision:u48 previous:u48 expires:u48 kind:u8 bucket:u16 key length:u16 value length:u32 key value
 */
import { type BucketId, isOrderedKey } from '../../../base/index.js';
import type { KeyChange, KeyName } from '../../../protocol/wire/index.js';
import { copyBytes } from '../records/keys.js';
import { u16At, u32At, u48At, writeU16, writeU32, writeU48 } from '../records/numbers.js';

export type Change = {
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

export type ChangedKey = Pick<Change, 'revision' | 'kind' | 'bucketId' | 'key'> & {
  /** In an ordered bucket: the revision of the new version, or 0 if the change only dropped versions. */
  readonly orderedRevision?: number;
};

/** Selects changes by their keys. */
export type ChangeFilter = { readonly prefix: Buffer; readonly isExact: boolean };

/** The position and the revision of a shard's newest change. */
export type ChangeHead = {
  /** The position of the change in the ring, plus one. 0 if the ring has no change of the shard. */
  lastChange: number;
  /** The shard's newest revision. */
  revision: number;
};

const previousAt = 6;
const expiresAt = 12;
const kindAt = 18;
const bucketAt = 19;
const keyLengthAt = 21;
const valueLengthAt = 23;
const headerBytes = 27;
/** A flag in the `kind` byte. */
const leasedBit = 0x80;
const noValue = 0xffff_ffff;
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
const rangeRevisions = 1024;
/** More than the number of revision ranges that the largest ring can hold. */
const maxSkips = 4096;

/** The last revision before the range that contains the head's change. */
const rangeStart = ({ revision }: ChangeHead): number => (Math.ceil(revision / rangeRevisions) - 1) * rangeRevisions;

export class ChangeRing {
  private bytes: Buffer;
  /** The position of the next change. Positions only grow; the byte offset is the position modulo the ring's size. */
  private next = 0;
  /** Changes before this position are lost. */
  private first = 0;
  /**
   * Skip pointers from the `lastChange` at the end of a revision range to that at the end of the previous one. Filled
   * when a watcher lags.
   */
  private readonly skips = new Map<number, number>();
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
    const wasFull = this.next - this.first >= this.capacityBytes;
    if (!wasFull || this.capacityBytes * 2 > maxBytes) return;
    this.capacityBytes *= 2;
    this.bytes = Buffer.allocUnsafeSlow(this.capacityBytes);
    this.first = this.next;
  }

  /** Appends a change. `head.revision` must already be the change's revision. */
  note(
    head: ChangeHead,
    kind: KeyChange,
    bucketId: BucketId,
    key: Buffer,
    value: Buffer | undefined,
    expiresAtMs: number,
  ): void {
    const isKept = this.keepsValues && value !== undefined && value.length <= maxKeptValueBytes;
    const valueBytes = isKept ? value.length : 0;
    const size = headerBytes + key.length + valueBytes;
    let at = this.next % this.capacityBytes;
    if (at + size > this.bytes.length) this.allocateAll();
    const { bytes } = this;
    if (at + size > bytes.length) {
      this.next += bytes.length - at;
      at = 0;
    }
    writeU48(bytes, head.revision, at);
    writeU48(bytes, head.lastChange, at + previousAt);
    writeU48(bytes, expiresAtMs, at + expiresAt);
    bytes[at + kindAt] = kind;
    writeU16(bytes, bucketId, at + bucketAt);
    writeU16(bytes, key.length, at + keyLengthAt);
    copyBytes(key, bytes, at + headerBytes);
    writeU32(bytes, isKept ? valueBytes : noValue, at + valueLengthAt);
    if (isKept) copyBytes(value, bytes, at + headerBytes + key.length);
    head.lastChange = this.next + 1;
    this.next += size;
  }

  private allocateAll(): void {
    const { bytes } = this;
    if (bytes.length === this.capacityBytes) return;
    this.bytes = Buffer.allocUnsafeSlow(this.capacityBytes);
    bytes.copy(this.bytes);
  }

  noteOrdered(head: ChangeHead, kind: KeyChange, { bucketId, key }: KeyName, orderedRevision: number): void {
    this.note(head, kind, bucketId, key, undefined, orderedRevision);
  }

  /** Flags the shard's newest change, which was just appended, as one that attached its key to a lease. */
  noteLeased({ lastChange }: ChangeHead): void {
    const at = ((lastChange - 1) % this.capacityBytes) + kindAt;
    this.bytes[at] = (this.bytes[at] as number) | leasedBit;
  }

  private isKept(place: number): boolean {
    return place >= this.first && place >= this.next - this.capacityBytes;
  }

  /**
   * Returns the shard's changes after `revision` in order, optionally filtered by bucket and key. Undefined if some are
   * lost. The changes are read lazily, so the caller must iterate before the next `note`.
   */
  since(head: ChangeHead, revision: number, bucketId?: BucketId, filter?: ChangeFilter): Iterable<Change> | undefined {
    const isWanted = (at: number): boolean =>
      (bucketId === undefined || this.bucketAt(at) === bucketId) && (filter === undefined || this.matches(at, filter));
    const select = (at: number): number | undefined => (isWanted(at) ? at : undefined);
    const later: ChangeHead[] = [];
    let end: ChangeHead | undefined = head;
    for (; end !== undefined && rangeStart(end) > revision; end = this.endBefore(end)) later.push(end);
    const oldest = end && this.collect(end, revision, select);
    return oldest && this.readAll(oldest, later.reverse(), select);
  }

  private *readAll(
    oldest: readonly number[],
    later: readonly ChangeHead[],
    select: (at: number) => number | undefined,
  ): Generator<Change> {
    for (const at of oldest) yield this.read(at);
    for (const end of later) {
      // `collect` cannot fail here: `endBefore` has already walked this revision range, and the ring still has an older
      // one.
      for (const at of this.collect(end, rangeStart(end), select) as readonly number[]) yield this.read(at);
    }
  }

  /** The end of the previous revision range. Undefined if a change of this range is lost. */
  private endBefore(end: ChangeHead): ChangeHead | undefined {
    const revision = rangeStart(end);
    let lastChange = this.skips.get(end.lastChange);
    // Even with a skip pointer the newest change is checked: after a snapshot, the head's revision differs from that of
    // its last change.
    const from = lastChange === undefined ? revision : end.revision - 1;
    const [first] = this.collect(end, from, (at) => at) ?? [];
    if (first === undefined) return undefined;
    lastChange ??= u48At(this.bytes, first + previousAt);
    if (this.skips.size >= maxSkips) this.skips.clear();
    if (end.revision % rangeRevisions === 0) this.skips.set(end.lastChange, lastChange);
    return { lastChange, revision };
  }

  private matches(at: number, { prefix, isExact }: ChangeFilter): boolean {
    const { bytes } = this;
    const keyBytes = u16At(bytes, at + keyLengthAt);
    if (isExact ? keyBytes !== prefix.length : keyBytes < prefix.length) return false;
    // Compares from the end, where the keys of one bucket usually differ.
    for (let next = prefix.length - 1; next >= 0; next--) {
      if (bytes[at + headerBytes + next] !== prefix[next]) return false;
    }
    return true;
  }

  /** Like `since`, but for a set of buckets and without values. Changes of other buckets are not copied. */
  keysSince(
    head: ChangeHead,
    revision: number,
    buckets: { has(bucketId: BucketId): boolean },
  ): readonly ChangedKey[] | undefined {
    return this.collect(head, revision, (at) => (buckets.has(this.bucketAt(at)) ? this.readKey(at) : undefined));
  }

  /**
   * Returns up to `count` changes after `since` and up to `head`, newest first, and the head from which to continue.
   * This lets a caller read many changes in steps while new ones arrive. Undefined if one of them is lost.
   */
  keysBefore(
    { lastChange, revision }: ChangeHead,
    since: number,
    count: number,
  ): { readonly changes: readonly ChangedKey[]; readonly head: ChangeHead } | undefined {
    const changes: ChangedKey[] = [];
    let place = lastChange - 1;
    let wanted = revision;
    for (; wanted > since && changes.length < count; wanted--) {
      if (!this.isKept(place)) return undefined;
      const at = place % this.capacityBytes;
      if (u48At(this.bytes, at) !== wanted) return undefined;
      changes.push(this.readKey(at));
      place = u48At(this.bytes, at + previousAt) - 1;
    }
    return { changes, head: { lastChange: place + 1, revision: wanted } };
  }

  private collect<Kind>(
    head: ChangeHead,
    revision: number,
    read: (at: number) => Kind | undefined,
  ): readonly Kind[] | undefined {
    if (revision >= head.revision) return [];
    const changes: Kind[] = [];
    let place = head.lastChange - 1;
    for (let wanted = head.revision; wanted > revision; wanted--) {
      if (!this.isKept(place)) return undefined;
      const at = place % this.capacityBytes;
      if (u48At(this.bytes, at) !== wanted) return undefined;
      const change = read(at);
      if (change !== undefined) changes.push(change);
      place = u48At(this.bytes, at + previousAt) - 1;
    }
    return changes.reverse();
  }

  private bucketAt(at: number): BucketId {
    return u16At(this.bytes, at + bucketAt) as BucketId;
  }

  private keyEnd(at: number): number {
    return at + headerBytes + this.bytes.readUInt16BE(at + keyLengthAt);
  }

  /** Copies the key, because the ring will overwrite it. */
  private readKey(at: number): ChangedKey {
    const { bytes } = this;
    const changed = {
      revision: u48At(bytes, at),
      kind: ((bytes[at + kindAt] as number) & ~leasedBit) as KeyChange,
      bucketId: this.bucketAt(at),
      key: Buffer.from(bytes.subarray(at + headerBytes, this.keyEnd(at))),
    };
    return isOrderedKey(changed.key) ? { ...changed, orderedRevision: u48At(bytes, at + expiresAt) } : changed;
  }

  private read(at: number): Change {
    const { bytes } = this;
    const keyEnd = this.keyEnd(at);
    const valueBytes = u32At(bytes, at + valueLengthAt);
    const change = {
      ...this.readKey(at),
      value: valueBytes === noValue ? undefined : Buffer.from(bytes.subarray(keyEnd, keyEnd + valueBytes)),
      expiresAtMs: u48At(bytes, at + expiresAt),
    };
    return (bytes[at + kindAt] as number) & leasedBit ? { ...change, isLeased: true } : change;
  }
}
