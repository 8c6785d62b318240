/**
 * A shard's leases and the keys attached to them. All of them are in memory, and each has a record in the engine.
 *
 * Invariants:
 * 1. Only log entries change this table, so all replicas agree. Lease expiry is timed by the leader alone.
 * 2. A key is attached to at most one lease, by the write of its current value. Any other write detaches it.
 * 3. Once an entry has ended a lease, no key can be attached to it. The lease stays until its last key is detached, but
 *    its name is free at once.
 * 4. An orphan is a lease of a bucket that was replaced. It has no keys, and stays until it ends, because its holder
 *    may still rely on it.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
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
  type Lease,
} from './lease-records.js';

/** Limits per shard, because all leases and leased keys are in memory. */
export const maxLeases = 100_000;
export const maxAttachedKeys = 100_000;
/** The memory of a lease and of a leased key, without the name. The name is held twice: as bytes and as a map key. */
const leaseBytes = 900;
const keyBytes = 600;

/** `ring` is the ring position of the lease's name, and so of its keys, which have the same {tag}. */
type Held = Lease & { isOver: boolean; isLegacy: boolean; readonly keys: Set<AttachedKey>; readonly ring: number };
type Attachment = AttachedKey & { readonly lease: Held };
/** Receives record changes, which are written to the engine together with the shard's other changes. */
type Records = { put(key: Buffer, value: Buffer): void; delete(key: Buffer): void };

const nameOf = (bucketId: BucketId, key: Buffer): string => String.fromCharCode(bucketId) + key.toString('latin1');

/** `Buffer.from` would take a slice of Node's pool, and each slice keeps 8 KiB alive. */
function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.alloc(bytes.length);
  copy.set(bytes);
  return copy;
}

const tagOf = (bucketId: BucketId, key: Buffer): string => nameOf(bucketId, placementBytes(key));

function heldOf({ bucketId, name, revision, ttlMs, isLegacy }: Omit<Lease, 'isOver' | 'keys'>, isOver: boolean): Held {
  return { bucketId, name: copyOf(name), revision, ttlMs, isOver, isLegacy, keys: new Set(), ring: ringHash(name) };
}

const bytesOfLease = ({ name }: Lease): number => leaseBytes + 2 * name.length;
const bytesOfKey = ({ key }: AttachedKey): number => keyBytes + 2 * key.length;

function move<Key, Value>(from: Map<Key, Value>, to: Map<Key, Value>, isMoved: (value: Value) => boolean): void {
  from.forEach((value, key) => {
    if (!isMoved(value)) return;
    from.delete(key);
    to.set(key, value);
  });
}

export class LeaseTable implements Iterable<Lease> {
  /** All leases, by the revision of their grant. */
  private readonly leases = new Map<number, Held>();
  /** The leases that have not ended. */
  private readonly byName = new Map<string, Held>();
  private readonly hanging = new Map<string, Attachment>();
  /** Orphaned leases, by bucket and {tag}. */
  private readonly orphans = new Map<string, Set<Lease>>();
  private readonly legacyLeases = new Set<Lease>();
  private readonly legacyKeys = new Set<Attachment>();

  /** Leases of the table that were granted or ended since `takeChanged`; undefined before its first call. */
  private changed: Set<Lease> | undefined;
  /** An estimate of the memory that the leases and their keys take. */
  bytes = 0;

  constructor(private readonly shardId: ShardId) {}

  /** Iterates in revision order. */
  [Symbol.iterator](): Iterator<Lease> {
    return this.leases.values();
  }

  /** Includes ended leases that still have keys. */
  get size(): number {
    return this.leases.size;
  }

  get keyCount(): number {
    return this.hanging.size;
  }

  /** For the leader: the leases that were granted or ended since the previous call. */
  takeChanged(): Iterable<Lease> {
    if (this.changed?.size === 0) return [];
    const { changed = [] } = this;
    this.changed = new Set();
    return changed;
  }

  get(revision: number): Lease | undefined {
    return this.leases.get(revision);
  }

  /** Finds a lease that has not ended. A `revision` of 0 matches any lease with this name. */
  find(bucketId: BucketId, name: Buffer, revision = 0): Lease | undefined {
    if (this.leases.size === 0) return undefined;
    const lease = this.byName.get(nameOf(bucketId, name));
    return lease === undefined || (revision > 0 && lease.revision !== revision) ? undefined : lease;
  }

  /** The key's attachment and its lease, or undefined if the key is not leased. */
  holding(bucketId: BucketId, key: Buffer): (AttachedKey & { readonly lease: Lease }) | undefined {
    return this.hanging.get(nameOf(bucketId, key));
  }

  /** The orphaned leases of a replaced bucket whose names have the {tag} of this key. */
  orphansBeside(bucketId: BucketId, key: Buffer): Iterable<Lease> {
    return (this.orphans.size > 0 && this.orphans.get(tagOf(bucketId, key))) || [];
  }

  /** The leases and keys that are not migrated yet. */
  get legacy(): {
    readonly leases: ReadonlySet<Lease>;
    readonly keys: ReadonlySet<AttachedKey & { readonly lease: Lease }>;
  } {
    return { leases: this.legacyLeases, keys: this.legacyKeys };
  }

  private recordKey({ revision }: Lease): Buffer {
    return systemKey(this.shardId, SystemKind.Leases, revision);
  }

  private keyRecordKey(key: AttachedKey): Buffer {
    return attachedRecordKey(this.shardId, key);
  }

  /** The name must not be in use. */
  grant(records: Records, granted: Omit<Lease, 'isOver' | 'keys'>): void {
    const lease = heldOf(granted, false);
    this.add(lease);
    records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  private add(lease: Held): void {
    this.leases.set(lease.revision, lease);
    this.changed?.add(lease);
    this.bytes += bytesOfLease(lease);
    if (lease.isLegacy) this.legacyLeases.add(lease);
    if (!lease.isOver) this.byName.set(nameOf(lease.bucketId, lease.name), lease);
  }

  end(records: Records, { revision }: Lease): void {
    const lease = this.leases.get(revision);
    if (lease === undefined || lease.isOver) return;
    lease.isOver = true;
    this.changed?.add(lease);
    this.byName.delete(nameOf(lease.bucketId, lease.name));
    if (lease.keys.size === 0) this.remove(records, lease);
    else records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  private remove(records: Records, lease: Lease): void {
    if (this.leases.delete(lease.revision)) this.bytes -= bytesOfLease(lease);
    this.changed?.delete(lease);
    this.legacyLeases.delete(lease);
    records.delete(this.recordKey(lease));
    if (this.orphans.size === 0) return;
    const tag = tagOf(lease.bucketId, lease.name);
    const orphans = this.orphans.get(tag);
    if (orphans?.delete(lease) === true && orphans.size === 0) this.orphans.delete(tag);
  }

  noteMigrated(records: Records, { revision }: Lease): void {
    const lease = this.leases.get(revision);
    if (lease?.isLegacy !== true) return;
    lease.isLegacy = false;
    this.legacyLeases.delete(lease);
    records.put(this.recordKey(lease), encodeLeaseRecord(lease));
  }

  /** Attaches a key, which must not be attached yet, to the lease. */
  hang(records: Records, { revision: of }: Lease, { bucketId, key, revision, isLegacy }: AttachedKey): void {
    const lease = this.leases.get(of);
    if (lease === undefined) return;
    const hanging = { bucketId, key: copyOf(key), revision, isLegacy, lease };
    this.addKey(hanging);
    records.put(this.keyRecordKey(hanging), encodeAttachedKey(lease, hanging));
  }

  private addKey(hanging: Attachment): void {
    this.hanging.set(nameOf(hanging.bucketId, hanging.key), hanging);
    this.bytes += bytesOfKey(hanging);
    hanging.lease.keys.add(hanging);
    if (hanging.isLegacy) this.legacyKeys.add(hanging);
  }

  /** Detaches a key that was rewritten or removed from its lease, if it has one. */
  detach(records: Records, bucketId: BucketId, key: Buffer): void {
    const name = nameOf(bucketId, key);
    const hanging = this.hanging.get(name);
    if (hanging === undefined) return;
    const { lease } = hanging;
    this.hanging.delete(name);
    this.bytes -= bytesOfKey(hanging);
    lease.keys.delete(hanging);
    this.legacyKeys.delete(hanging);
    records.delete(this.keyRecordKey(hanging));
    if (lease.isOver && lease.keys.size === 0) this.remove(records, lease);
  }

  /** Removes the leases and the leased keys of a removed bucket. */
  dropBucket(records: Records, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) if (lease.bucketId === bucketId) this.forget(records, lease);
  }

  /** For a bucket that was replaced: detaches its keys, and makes its leases orphans. */
  orphanBucket(records: Records, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) {
      if (lease.bucketId !== bucketId) continue;
      for (const { key } of [...lease.keys]) this.detach(records, bucketId, key);
      if (!lease.isOver) this.addOrphan(lease);
    }
  }

  private addOrphan(lease: Lease): void {
    const tag = tagOf(lease.bucketId, lease.name);
    this.orphans.set(tag, (this.orphans.get(tag) ?? new Set<Lease>()).add(lease));
    this.legacyLeases.delete(lease);
  }

  /** The records of the leases on an arc and of their keys, under this shard's id. */
  *recordsOn(arc: Arc): Generator<EnginePair> {
    for (const lease of this.leases.values()) {
      if (!isOnArc(lease.ring, arc)) continue;
      yield [this.recordKey(lease), encodeLeaseRecord(lease)];
      for (const key of lease.keys) yield [this.keyRecordKey(key), encodeAttachedKey(lease, key)];
    }
  }

  /** Moves the leases on an arc to a new table of another shard, which it returns. The caller moves their records (`recordsOn`). */
  giveAway(arc: Arc, to: ShardId): LeaseTable {
    const theirs = new LeaseTable(to);
    const isGiven = (lease: Lease): boolean => isOnArc((lease as Held).ring, arc);
    move(this.leases, theirs.leases, isGiven);
    move(this.byName, theirs.byName, isGiven);
    move(this.hanging, theirs.hanging, ({ lease }) => isGiven(lease));
    move(this.orphans, theirs.orphans, ([first]) => isGiven(first as Lease));
    for (const lease of theirs.leases.values()) {
      theirs.bytes += bytesOfLease(lease);
      this.changed?.delete(lease);
      if (lease.isLegacy && this.legacyLeases.delete(lease)) theirs.legacyLeases.add(lease);
    }
    for (const key of theirs.hanging.values()) {
      theirs.bytes += bytesOfKey(key);
      if (key.isLegacy && this.legacyKeys.delete(key)) theirs.legacyKeys.add(key);
    }
    this.bytes -= theirs.bytes;
    return theirs;
  }

  private forget(records: Records, lease: Held): void {
    for (const { bucketId, key } of [...lease.keys]) this.detach(records, bucketId, key);
    if (!lease.isOver) this.byName.delete(nameOf(lease.bucketId, lease.name));
    this.remove(records, lease);
  }

  /** Loads all lease records and leased key records into an empty table. */
  load(leases: readonly EnginePair[], keys: readonly EnginePair[], isDropped: (bucketId: BucketId) => boolean): void {
    for (const [key, record] of leases) {
      const lease = decodeLeaseRecord(key, record);
      this.add(heldOf(lease, lease.isOver));
    }
    for (const lease of this.leases.values()) if (isDropped(lease.bucketId)) this.addOrphan(lease);
    for (const [key, record] of keys) {
      const { leaseRevision, ...hanging } = decodeAttachedKey(key, record);
      const lease = this.leases.get(leaseRevision);
      if (lease !== undefined) this.addKey({ ...hanging, lease });
    }
  }
}
