/**
 * What changed lately, for whoever watches: the changes of many shards, one after another in one stretch of memory, the newest over the
 * oldest. Hot: every write passes through, so nothing is made for it beside its bytes.
 *
 * Invariants:
 * 1. The revisions of a shard rise by one with each change. So whoever knows all up to one of them is told every later one, or that some
 *    were forgotten.
 * 2. A change is written over as a whole before anything else stands in its place: what `isKept` grants can be read.
 *
 *   change = revision:u48 previous:u48 expires:u48 kind:u8 bucket:u16 key length:u16 value length:u32 key value
 */
import type { BucketId } from '../../../base/index.js';
import type { KeyChange } from '../../../protocol/wire/index.js';
import { copyBytes } from '../records/keys.js';
import { u16At, u32At, u48At, writeU16, writeU32, writeU48 } from '../records/numbers.js';

export type Change = {
  readonly revision: number;
  readonly kind: KeyChange;
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** undefined: there is none, or it is to be read. */
  readonly value: Buffer | undefined;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
  /** The put attached the key to a lease. */
  readonly isLeased?: true;
};

export type ChangedKey = Pick<Change, 'revision' | 'kind' | 'bucketId' | 'key'>;

/** Selects changes by their keys. */
export type ChangeFilter = { readonly prefix: Buffer; readonly isExact: boolean };

/** Of a shard: where its newest change is, and which one that is. */
export type ChangeHead = {
  /** One more than its place; 0: nothing of the shard is kept. */
  lastChange: number;
  /** The newest revision given. */
  revision: number;
};

const previousAt = 6;
const expiresAt = 12;
const kindAt = 18;
const bucketAt = 19;
const keyLengthAt = 21;
const valueLengthAt = 23;
const headerBytes = 27;
/** Set in the byte of the kind. */
const leasedBit = 0x80;
const noValue = 0xffff_ffff;
/** A longer value is read when it is asked for. */
const maxKeptValueBytes = 1024;
/** Untouched memory takes none. */
const usualBytes = 8 * 1024 * 1024;
const maxBytes = 64 * 1024 * 1024;
/** Changes link backwards and are wanted oldest first, so they are collected in stretches of this many revisions. */
const stretchRevisions = 1024;
/** More than the largest ring has stretches. */
const maxSkips = 4096;

/** The revision before the first of the stretch that has the head's change. */
const stretchStart = ({ revision }: ChangeHead): number =>
  (Math.ceil(revision / stretchRevisions) - 1) * stretchRevisions;

export class ChangeRing {
  private bytes: Buffer;
  /** Where the next change goes. Places only grow; the bytes of one are at its remainder. */
  private next = 0;
  /** What came before is forgotten. */
  private first = 0;
  /** From `lastChange` at the end of a stretch to that at the end of the one before. Filled when a watcher lags. */
  private readonly skips = new Map<number, number>();
  /** Somebody watches. Else values are not worth their bytes: what is asked about later is read. */
  keepsValues = false;

  constructor(size = usualBytes) {
    this.bytes = Buffer.allocUnsafeSlow(size);
  }

  /** Somebody asks again and again for more than there is room for: from now on there is twice as much, within bounds, and nothing in it. */
  grow(): void {
    const wasFull = this.next - this.first >= this.bytes.length;
    if (!wasFull || this.bytes.length * 2 > maxBytes) return;
    this.bytes = Buffer.allocUnsafeSlow(this.bytes.length * 2);
    this.first = this.next;
  }

  /** `head.revision` is that of the change. */
  note(
    head: ChangeHead,
    kind: KeyChange,
    bucketId: BucketId,
    key: Buffer,
    value: Buffer | undefined,
    expiresAtMs: number,
  ): void {
    const { bytes } = this;
    const isKept = this.keepsValues && value !== undefined && value.length <= maxKeptValueBytes;
    const valueBytes = isKept ? value.length : 0;
    const size = headerBytes + key.length + valueBytes;
    let at = this.next % bytes.length;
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

  /** The shard's newest change, which was noted just now, attached its key to a lease. */
  noteLeased({ lastChange }: ChangeHead): void {
    const at = ((lastChange - 1) % this.bytes.length) + kindAt;
    this.bytes[at] = (this.bytes[at] as number) | leasedBit;
  }

  private isKept(place: number): boolean {
    return place >= this.first && place >= this.next - this.bytes.length;
  }

  /**
   * Every change of the shard after `revision`, in order, or those of one bucket; undefined: not all are known any more. They are read as the
   * caller iterates, which it must do before the next `note`.
   */
  since(head: ChangeHead, revision: number, bucketId?: BucketId, filter?: ChangeFilter): Iterable<Change> | undefined {
    const isWanted = (at: number): boolean =>
      (bucketId === undefined || this.bucketAt(at) === bucketId) && (filter === undefined || this.matches(at, filter));
    const select = (at: number): number | undefined => (isWanted(at) ? at : undefined);
    const later: ChangeHead[] = [];
    let end: ChangeHead | undefined = head;
    for (; end !== undefined && stretchStart(end) > revision; end = this.endBefore(end)) later.push(end);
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
      // `endBefore` has walked this stretch once, and it is newer than one that is kept.
      for (const at of this.collect(end, stretchStart(end), select) as readonly number[]) yield this.read(at);
    }
  }

  /** The end of the previous stretch; undefined: a change of this stretch is forgotten. */
  private endBefore(end: ChangeHead): ChangeHead | undefined {
    const revision = stretchStart(end);
    let lastChange = this.skips.get(end.lastChange);
    // After a snapshot the head has another revision than its last change.
    const from = lastChange === undefined ? revision : end.revision - 1;
    const [first] = this.collect(end, from, (at) => at) ?? [];
    if (first === undefined) return undefined;
    lastChange ??= u48At(this.bytes, first + previousAt);
    if (this.skips.size >= maxSkips) this.skips.clear();
    if (end.revision % stretchRevisions === 0) this.skips.set(end.lastChange, lastChange);
    return { lastChange, revision };
  }

  private matches(at: number, { prefix, isExact }: ChangeFilter): boolean {
    const { bytes } = this;
    const keyBytes = u16At(bytes, at + keyLengthAt);
    if (isExact ? keyBytes !== prefix.length : keyBytes < prefix.length) return false;
    // Keys of one bucket mostly differ at the end.
    for (let next = prefix.length - 1; next >= 0; next--) {
      if (bytes[at + headerBytes + next] !== prefix[next]) return false;
    }
    return true;
  }

  /** The same of these buckets, and without values. Of other buckets nothing is copied. */
  keysSince(
    head: ChangeHead,
    revision: number,
    buckets: { has(bucketId: BucketId): boolean },
  ): readonly ChangedKey[] | undefined {
    return this.collect(head, revision, (at) => (buckets.has(this.bucketAt(at)) ? this.readKey(at) : undefined));
  }

  /**
   * Some of the changes after `since` and up to `head`, the newest first, and the head for those that are left: so many can be read a few at a
   * time, while others come. undefined: one of them is not known any more.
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
      const at = place % this.bytes.length;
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
      const at = place % this.bytes.length;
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

  /** Copies: the ring goes on. */
  private readKey(at: number): ChangedKey {
    const { bytes } = this;
    return {
      revision: u48At(bytes, at),
      kind: ((bytes[at + kindAt] as number) & ~leasedBit) as KeyChange,
      bucketId: this.bucketAt(at),
      key: Buffer.from(bytes.subarray(at + headerBytes, this.keyEnd(at))),
    };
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
