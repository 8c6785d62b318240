/**
 * A shard's leases and the keys attached to them. All of them are in memory, and each has a record in the engine.
 *
 * Invariants:
 * 1. Only log entries change this table, so all replicas agree. Lease expiry is timed by the leader alone.
 * 2. A key is attached to at most one lease, under the revision of its current value. A write detaches it, unless
 *    it is a read-modify-write.
 * 3. Once an entry has ended a lease, no further key can be attached to it. The lease stays until its last key is detached, but
 *    its name is free at once.
 * 4. An orphan is a lease of a bucket that was replaced. It has no keys, and stays until it ends, because its holder
 *    may still rely on it.
 */
import { assert, type BucketId, type ShardId } from '../../../base/index.js';
import { placementBytes, ringHash } from '../../../protocol/ring/index.js';
import type { EnginePair } from '../../engine/index.js';
import { type Arc, isOnArc, SystemKind, systemKey } from '../records/keys.js';
import {
  type AttachedKey,
  attachedRecordKey,
  decodeAttachedKey,
  decodeLeaseRecord,
  encodeAttachedKey,
  encodeLeaseRecord,
  type ShardLease,
} from './lease-records.js';

/** Limits per shard, because all leases and leased keys are in memory. */
export const maxLeases = 100_000;
export const maxAttachedKeys = 100_000;
/** The memory of a lease and of a leased key, without the name. The name is held twice: as bytes and as a map key. */
const leaseOverheadBytes = 900;
const keyOverheadBytes = 600;

/** `ringPosition` is the ring position of the lease's name, and so of its keys, which have the same {tag}. */
type MutableLease = ShardLease & {
  isEnded: boolean;
  isUnmigrated: boolean;
  readonly keys: Set<AttachedKey>;
  readonly ringPosition: number;
};
type Attachment = AttachedKey & { readonly lease: MutableLease };
/** Receives record changes, which are written to the engine together with the shard's other changes. */
type RecordSink = { put(key: Buffer, value: Buffer): void; delete(key: Buffer): void };

const bucketKeyString = (bucketId: BucketId, key: Buffer): string =>
  String.fromCharCode(bucketId) + key.toString('latin1');

/** `Buffer.source` would take a slice of Node's pool, and each slice keeps 8 KiB alive. */
function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.alloc(bytes.length);
  copy.set(bytes);
  return copy;
}

const tagOf = (bucketId: BucketId, key: Buffer): string => bucketKeyString(bucketId, placementBytes(key));

function newMutableLease(
  { bucketId, name, revision, ttlMs, isUnmigrated }: Omit<ShardLease, 'isEnded' | 'keys'>,
  isEnded: boolean,
): MutableLease {
  return {
    bucketId,
    name: copyOf(name),
    revision,
    ttlMs,
    isEnded,
    isUnmigrated,
    keys: new Set(),
    ringPosition: ringHash(name),
  };
}

const bytesOfLease = ({ name }: ShardLease): number => leaseOverheadBytes + 2 * name.length;
const bytesOfKey = ({ key }: AttachedKey): number => keyOverheadBytes + 2 * key.length;

function moveEntries<Key, Value>(
  source: Map<Key, Value>,
  target: Map<Key, Value>,
  isMoved: (value: Value) => boolean,
): void {
  source.forEach((value, key) => {
    if (!isMoved(value)) return;
    source.delete(key);
    target.set(key, value);
  });
}

export class LeaseTable implements Iterable<ShardLease> {
  /** All leases, by the revision of their grant. */
  private readonly leases = new Map<number, MutableLease>();
  /** The leases that have not ended. */
  private readonly byName = new Map<string, MutableLease>();
  private readonly attachments = new Map<string, Attachment>();
  /** Orphaned leases, by bucket and {tag}. */
  private readonly orphans = new Map<string, Set<ShardLease>>();
  private readonly unmigratedLeases = new Set<ShardLease>();
  private readonly unmigratedKeys = new Set<Attachment>();

  /** Leases of the table that were granted or ended since `takeChangedLeases`; undefined before its first call. */
  private changedLeases: Set<ShardLease> | undefined;
  /** An estimate of the memory that the leases and their keys take. */
  bytes = 0;

  constructor(private readonly shardId: ShardId) {}

  /** Iterates in revision order. */
  [Symbol.iterator](): Iterator<ShardLease> {
    return this.leases.values();
  }

  /** Includes ended leases that still have keys. */
  get size(): number {
    return this.leases.size;
  }

  get keyCount(): number {
    return this.attachments.size;
  }

  /** For the leader: the leases that were granted or ended since the previous call. */
  takeChangedLeases(): Iterable<ShardLease> {
    if (this.changedLeases?.size === 0) return [];
    const { changedLeases = [] } = this;
    this.changedLeases = new Set();
    return changedLeases;
  }

  get(revision: number): ShardLease | undefined {
    return this.leases.get(revision);
  }

  /** Finds a lease that has not ended. A `revision` of 0 matches any lease with this name. */
  find(bucketId: BucketId, name: Buffer, revision = 0): ShardLease | undefined {
    if (this.leases.size === 0) return undefined;
    const lease = this.byName.get(bucketKeyString(bucketId, name));
    return lease === undefined || (revision > 0 && lease.revision !== revision) ? undefined : lease;
  }

  /** The key's attachment and its lease, or undefined if the key is not leased. */
  attachmentOf(bucketId: BucketId, key: Buffer): (AttachedKey & { readonly lease: ShardLease }) | undefined {
    return this.attachments.size === 0 ? undefined : this.attachments.get(bucketKeyString(bucketId, key));
  }

  /** The orphaned leases of a replaced bucket whose names have the {tag} of this key. */
  orphansWithSameTag(bucketId: BucketId, key: Buffer): Iterable<ShardLease> {
    return (this.orphans.size > 0 && this.orphans.get(tagOf(bucketId, key))) || [];
  }

  /** The leases and keys that are not migrated yet. */
  get unmigrated(): {
    readonly leases: ReadonlySet<ShardLease>;
    readonly keys: ReadonlySet<AttachedKey & { readonly lease: ShardLease }>;
  } {
    return { leases: this.unmigratedLeases, keys: this.unmigratedKeys };
  }

  private recordKey({ revision }: ShardLease): Buffer {
    return systemKey(this.shardId, SystemKind.Leases, revision);
  }

  private attachmentRecordKey(key: AttachedKey): Buffer {
    return attachedRecordKey(this.shardId, key);
  }

  /** The name must not be in use. */
  grant(records: RecordSink, grantedLease: Omit<ShardLease, 'isEnded' | 'keys'>): void {
    const lease = newMutableLease(grantedLease, false);
    assert(
      !this.byName.has(bucketKeyString(lease.bucketId, lease.name)),
      'the name of a live lease must not be granted again',
    );
    this.add(lease);
    records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  private add(lease: MutableLease): void {
    this.leases.set(lease.revision, lease);
    this.changedLeases?.add(lease);
    this.bytes += bytesOfLease(lease);
    if (lease.isUnmigrated) this.unmigratedLeases.add(lease);
    if (!lease.isEnded) this.byName.set(bucketKeyString(lease.bucketId, lease.name), lease);
  }

  end(records: RecordSink, { revision }: ShardLease): void {
    const lease = this.leases.get(revision);
    if (lease === undefined || lease.isEnded) return;
    lease.isEnded = true;
    this.changedLeases?.add(lease);
    this.byName.delete(bucketKeyString(lease.bucketId, lease.name));
    if (lease.keys.size === 0) this.remove(records, lease);
    else records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  private remove(records: RecordSink, lease: ShardLease): void {
    if (this.leases.delete(lease.revision)) this.bytes -= bytesOfLease(lease);
    this.changedLeases?.delete(lease);
    this.unmigratedLeases.delete(lease);
    records.delete(this.recordKey(lease));
    if (this.orphans.size === 0) return;
    const tag = tagOf(lease.bucketId, lease.name);
    const orphans = this.orphans.get(tag);
    if (orphans?.delete(lease) === true && orphans.size === 0) this.orphans.delete(tag);
  }

  markMigrated(records: RecordSink, { revision }: ShardLease): void {
    const lease = this.leases.get(revision);
    if (lease?.isUnmigrated !== true) return;
    lease.isUnmigrated = false;
    this.unmigratedLeases.delete(lease);
    records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  /** Attaches a key, which must not be attached yet, to the lease. */
  attach(
    records: RecordSink,
    { revision: leaseRevision }: ShardLease,
    { bucketId, key, revision, isUnmigrated }: AttachedKey,
  ): void {
    const lease = this.leases.get(leaseRevision);
    if (lease === undefined) return;
    assert(!lease.isEnded, 'no key may be attached to an ended lease');
    assert(!this.attachments.has(bucketKeyString(bucketId, key)), 'a key must be attached to at most one lease');
    const attachment = { bucketId, key: copyOf(key), revision, isUnmigrated, lease };
    this.addAttachment(attachment);
    records.put(this.attachmentRecordKey(attachment), encodeAttachedKey(lease, attachment));
  }

  private addAttachment(attachment: Attachment): void {
    this.attachments.set(bucketKeyString(attachment.bucketId, attachment.key), attachment);
    this.bytes += bytesOfKey(attachment);
    attachment.lease.keys.add(attachment);
    if (attachment.isUnmigrated) this.unmigratedKeys.add(attachment);
  }

  /** Detaches a key that was written with this revision. With `keepsLease` it stays with its lease, even an ended one. */
  onRewritten(
    records: RecordSink,
    { bucketId, key, keepsLease }: Pick<AttachedKey, 'bucketId' | 'key'> & { readonly keepsLease?: boolean },
    revision: number,
  ): void {
    if (keepsLease !== true) {
      this.detach(records, bucketId, key);
      return;
    }
    const oldAttachment = this.takeAttachment(records, bucketId, key);
    if (oldAttachment === undefined) return;
    const attachment = { ...oldAttachment, revision, isUnmigrated: false };
    this.addAttachment(attachment);
    records.put(this.attachmentRecordKey(attachment), encodeAttachedKey(attachment.lease, attachment));
  }

  /** Detaches a key that was rewritten or removed from its lease, if it has one. */
  detach(records: RecordSink, bucketId: BucketId, key: Buffer): void {
    const lease = this.takeAttachment(records, bucketId, key)?.lease;
    if (lease?.isEnded === true && lease.keys.size === 0) this.remove(records, lease);
  }

  private takeAttachment(records: RecordSink, bucketId: BucketId, key: Buffer): Attachment | undefined {
    const name = bucketKeyString(bucketId, key);
    const attachment = this.attachments.get(name);
    if (attachment === undefined) return undefined;
    this.attachments.delete(name);
    this.bytes -= bytesOfKey(attachment);
    attachment.lease.keys.delete(attachment);
    this.unmigratedKeys.delete(attachment);
    records.delete(this.attachmentRecordKey(attachment));
    return attachment;
  }

  /** Removes the leases and the leased keys of a removed bucket. */
  dropBucket(records: RecordSink, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) if (lease.bucketId === bucketId) this.removeWithKeys(records, lease);
  }

  /** For a bucket that was replaced: detaches its keys, and makes its leases orphans. */
  orphanBucket(records: RecordSink, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) {
      if (lease.bucketId !== bucketId) continue;
      for (const { key } of [...lease.keys]) this.detach(records, bucketId, key);
      if (!lease.isEnded) this.addOrphan(lease);
    }
  }

  private addOrphan(lease: ShardLease): void {
    const tag = tagOf(lease.bucketId, lease.name);
    this.orphans.getOrInsert(tag, new Set()).add(lease);
    this.unmigratedLeases.delete(lease);
  }

  /** The records of the leases on an arc and of their keys, under this shard's id. */
  *recordsOnArc(arc: Arc): Generator<EnginePair> {
    for (const lease of this.leases.values()) {
      if (!isOnArc(lease.ringPosition, arc)) continue;
      yield [this.recordKey(lease), encodeLeaseRecord(lease)];
      for (const key of lease.keys) yield [this.attachmentRecordKey(key), encodeAttachedKey(lease, key)];
    }
  }

  /** Moves the leases on an arc to a new table of another shard, which it returns. The caller moves their records (`recordsOnArc`). */
  splitOff(arc: Arc, targetShardId: ShardId): LeaseTable {
    const childTable = new LeaseTable(targetShardId);
    const isMoved = (lease: ShardLease): boolean => isOnArc((lease as MutableLease).ringPosition, arc);
    moveEntries(this.leases, childTable.leases, isMoved);
    moveEntries(this.byName, childTable.byName, isMoved);
    moveEntries(this.attachments, childTable.attachments, ({ lease }) => isMoved(lease));
    moveEntries(this.orphans, childTable.orphans, ([firstLease]) => isMoved(firstLease as ShardLease));
    for (const lease of childTable.leases.values()) {
      childTable.bytes += bytesOfLease(lease);
      this.changedLeases?.delete(lease);
      if (lease.isUnmigrated && this.unmigratedLeases.delete(lease)) childTable.unmigratedLeases.add(lease);
    }
    for (const key of childTable.attachments.values()) {
      childTable.bytes += bytesOfKey(key);
      if (key.isUnmigrated && this.unmigratedKeys.delete(key)) childTable.unmigratedKeys.add(key);
    }
    this.bytes -= childTable.bytes;
    return childTable;
  }

  private removeWithKeys(records: RecordSink, lease: MutableLease): void {
    for (const { bucketId, key } of [...lease.keys]) this.detach(records, bucketId, key);
    if (!lease.isEnded) this.byName.delete(bucketKeyString(lease.bucketId, lease.name));
    this.remove(records, lease);
  }

  /** Loads all lease records and leased key records into an empty table. */
  load(leases: readonly EnginePair[], keys: readonly EnginePair[], isDropped: (bucketId: BucketId) => boolean): void {
    for (const [key, record] of leases) {
      const lease = decodeLeaseRecord(key, record);
      this.add(newMutableLease(lease, lease.isEnded));
    }
    for (const lease of this.leases.values()) if (isDropped(lease.bucketId)) this.addOrphan(lease);
    for (const [key, record] of keys) {
      const { leaseRevision, ...attachedKey } = decodeAttachedKey(key, record);
      const lease = this.leases.get(leaseRevision);
      if (lease !== undefined) this.addAttachment({ ...attachedKey, lease });
    }
  }
}
