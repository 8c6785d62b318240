/**
 * The leases of a shard, and the keys that hang on them: in memory as a whole, and as a record each in the engine.
 *
 * Invariants:
 * 1. Entries of the log alone change anything here, so all replicas have the same. How long a lease has left is for the leader to know.
 * 2. A key hangs on one lease at most, by the write that left its value. Any other write lets go of it.
 * 3. From the entry on that ends a lease nothing more can hang on it. It stays until the last key has let go; its name is free at once.
 * 4. An orphan is a lease of a bucket that was replaced. It has no keys, and stays until it ends: its holder may still rely on it.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import { placementBytes, ringHash } from '../../../protocol/ring/index.js';
import type { EnginePair } from '../../engine/index.js';
import { type Arc, isOnArc, SystemKind, systemKey } from '../records/keys.js';
import {
  decodeHangingKey,
  decodeLeaseRecord,
  encodeHangingKey,
  encodeLeaseRecord,
  hangingRecordKey,
} from './lease-records.js';

/** Of one shard: all of them are in memory. */
export const maxLeases = 100_000;
export const maxHangingKeys = 100_000;
/** The memory of a lease and of a leased key, without the name. That is kept as bytes and as the key of a map. */
const leaseBytes = 900;
const keyBytes = 600;

export type Lease = {
  readonly bucketId: BucketId;
  readonly name: Buffer;
  /** Of its grant: no other lease of the shard ever has the same. */
  readonly revision: number;
  readonly ttlMs: number;
  readonly isOver: boolean;
  /** It was granted before feature level 15, and is not migrated yet. */
  readonly isLegacy: boolean;
  /** In the order in which they were written. */
  readonly keys: ReadonlySet<HangingKey>;
};

export type HangingKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** Of the write by which it hangs. */
  readonly revision: number;
  /** It was written before feature level 15, and is not migrated yet. */
  readonly isLegacy: boolean;
};

/** `ring`: the position of its name, and so of its keys, which have the same {tag}. */
type Held = Lease & { isOver: boolean; isLegacy: boolean; readonly keys: Set<HangingKey>; readonly ring: number };
type Hanging = HangingKey & { readonly lease: Held };
/** What goes to the engine with the rest of what the shard applies. */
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
const bytesOfKey = ({ key }: HangingKey): number => keyBytes + 2 * key.length;

function move<Key, Value>(from: Map<Key, Value>, to: Map<Key, Value>, isMoved: (value: Value) => boolean): void {
  from.forEach((value, key) => {
    if (!isMoved(value)) return;
    from.delete(key);
    to.set(key, value);
  });
}

export class LeaseTable implements Iterable<Lease> {
  /** By the revision of their grants. */
  private readonly leases = new Map<number, Held>();
  /** Those that are not over. */
  private readonly byName = new Map<string, Held>();
  private readonly hanging = new Map<string, Hanging>();
  /** By bucket and {tag}. */
  private readonly orphans = new Map<string, Set<Lease>>();
  private readonly legacyLeases = new Set<Lease>();
  private readonly legacyKeys = new Set<Hanging>();

  /** Leases of the table that were granted or ended since `takeChanged`; undefined before its first call. */
  private changed: Set<Lease> | undefined;
  /** An estimate of the memory that the leases and their keys take. */
  bytes = 0;

  constructor(private readonly shardId: ShardId) {}

  /** In the order of the revisions. */
  [Symbol.iterator](): Iterator<Lease> {
    return this.leases.values();
  }

  /** With those that are over and still hold keys. */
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

  /** One that is not over; `revision` 0: whichever has the name. */
  find(bucketId: BucketId, name: Buffer, revision = 0): Lease | undefined {
    if (this.leases.size === 0) return undefined;
    const lease = this.byName.get(nameOf(bucketId, name));
    return lease === undefined || (revision > 0 && lease.revision !== revision) ? undefined : lease;
  }

  /** By which write the key hangs on a lease, and on which; undefined: it does not. */
  holding(bucketId: BucketId, key: Buffer): (HangingKey & { readonly lease: Lease }) | undefined {
    return this.hanging.get(nameOf(bucketId, key));
  }

  /** The orphans of a replaced bucket that have the {tag} of this key. */
  orphansBeside(bucketId: BucketId, key: Buffer): Iterable<Lease> {
    return (this.orphans.size > 0 && this.orphans.get(tagOf(bucketId, key))) || [];
  }

  /** What is left to migrate. */
  get legacy(): {
    readonly leases: ReadonlySet<Lease>;
    readonly keys: ReadonlySet<HangingKey & { readonly lease: Lease }>;
  } {
    return { leases: this.legacyLeases, keys: this.legacyKeys };
  }

  private recordKey({ revision }: Lease): Buffer {
    return systemKey(this.shardId, SystemKind.Leases, revision);
  }

  private keyRecordKey(key: HangingKey): Buffer {
    return hangingRecordKey(this.shardId, key);
  }

  /** Nobody has the name. */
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

  /** The key, which hangs on nothing, was written with this lease. */
  hang(records: Records, { revision: of }: Lease, { bucketId, key, revision, isLegacy }: HangingKey): void {
    const lease = this.leases.get(of);
    if (lease === undefined) return;
    const hanging = { bucketId, key: copyOf(key), revision, isLegacy, lease };
    this.addKey(hanging);
    records.put(this.keyRecordKey(hanging), encodeHangingKey(lease, hanging));
  }

  private addKey(hanging: Hanging): void {
    this.hanging.set(nameOf(hanging.bucketId, hanging.key), hanging);
    this.bytes += bytesOfKey(hanging);
    hanging.lease.keys.add(hanging);
    if (hanging.isLegacy) this.legacyKeys.add(hanging);
  }

  /** The key was written, or went: it hangs on nothing. */
  letGo(records: Records, bucketId: BucketId, key: Buffer): void {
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

  /** The bucket was removed, with all its keys. */
  dropBucket(records: Records, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) if (lease.bucketId === bucketId) this.forget(records, lease);
  }

  /** The bucket was replaced: its keys go, and its leases become orphans. */
  orphanBucket(records: Records, bucketId: BucketId): void {
    for (const lease of [...this.leases.values()]) {
      if (lease.bucketId !== bucketId) continue;
      for (const { key } of [...lease.keys]) this.letGo(records, bucketId, key);
      if (!lease.isOver) this.addOrphan(lease);
    }
  }

  private addOrphan(lease: Lease): void {
    const tag = tagOf(lease.bucketId, lease.name);
    this.orphans.set(tag, (this.orphans.get(tag) ?? new Set<Lease>()).add(lease));
    this.legacyLeases.delete(lease);
  }

  /** The records of the leases on an arc, and of their keys, as this shard has them. */
  *recordsOn(arc: Arc): Generator<EnginePair> {
    for (const lease of this.leases.values()) {
      if (!isOnArc(lease.ring, arc)) continue;
      yield [this.recordKey(lease), encodeLeaseRecord(lease)];
      for (const key of lease.keys) yield [this.keyRecordKey(key), encodeHangingKey(lease, key)];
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
    for (const { bucketId, key } of [...lease.keys]) this.letGo(records, bucketId, key);
    if (!lease.isOver) this.byName.delete(nameOf(lease.bucketId, lease.name));
    this.remove(records, lease);
  }

  /** Once, into an empty table: all records of both kinds. */
  load(leases: readonly EnginePair[], keys: readonly EnginePair[], isDropped: (bucketId: BucketId) => boolean): void {
    for (const [key, record] of leases) {
      const lease = decodeLeaseRecord(key, record);
      this.add(heldOf(lease, lease.isOver));
    }
    for (const lease of this.leases.values()) if (isDropped(lease.bucketId)) this.addOrphan(lease);
    for (const [key, record] of keys) {
      const { leaseRevision, ...hanging } = decodeHangingKey(key, record);
      const lease = this.leases.get(leaseRevision);
      if (lease !== undefined) this.addKey({ ...hanging, lease });
    }
  }
}
