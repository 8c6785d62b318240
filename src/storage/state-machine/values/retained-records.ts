/**
 * The cache eviction policies of the buckets that have chosen one for their share of the cache. A record that a policy
 * retains has `RecordFlag.Kept`, and is moved when its segment is recycled. A victim only loses the flag, and stays
 * readable until its segment is recycled. A discarded policy leaves its flags set, since clearing millions would stall
 * the node, so only `isRetained` is authoritative.
 *
 * Invariant: a policy retains at most `maxRetainedShare` of its bucket's share, so that recycling segments frees space.
 */
import type { BucketId } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { itemOverheadBytes, newPolicy } from '../eviction/policies.js';
import { EvictionItem, type EvictionStrategy, itemHash } from '../eviction/policy.js';
import { bucketOfDataKey } from '../records/keys.js';
import { RecordFlag, type ValueArena, wordOffsetOf } from './value-arena.js';

const maxRetainedShare = 0.75;
/** If a share shrinks by more items than this, its policy is reset instead of evicting them. */
const maxVictimsAtOnce = 16_384;

class RetainedRecord extends EvictionItem {
  constructor(
    public recordRef: number,
    hash: number,
    bytes: number,
    readonly heapBytes: number,
  ) {
    super(hash, bytes);
  }
}

/** The policy of one bucket, and the records that it retains. */
class BucketRetention {
  readonly policy: EvictionStrategy;
  /** The records by reference. */
  readonly records = new Map<number, RetainedRecord>();
  bytes = 0;
  heapBytes = 0;

  constructor(readonly name: EvictionPolicy) {
    this.policy = newPolicy(name);
  }
}

export class RetainedRecords {
  private readonly buckets = new Map<BucketId, BucketRetention>();

  /** `heapShare` is the heap that a policy's items may take, as a fraction of the capacity of its bucket's share. */
  constructor(
    private readonly arena: ValueArena,
    private readonly heapShare: number,
  ) {}

  get size(): number {
    return [...this.buckets.values()].reduce((sum, { records }) => sum + records.size, 0);
  }

  /** A bucket whose policy has changed starts with an empty one. */
  setPolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    for (const [id, { name }] of this.buckets) if (policies.get(id) !== name) this.buckets.delete(id);
    for (const [id, name] of policies) if (!this.buckets.has(id)) this.buckets.set(id, new BucketRetention(name));
  }

  has(bucketId: BucketId): boolean {
    return this.buckets.has(bucketId);
  }

  isRetained(recordRef: number): boolean {
    return this.retentionOf(recordRef)?.records.has(recordRef) === true;
  }

  /** Shrinks the policies to the current capacities of their shares. */
  shrinkToCapacity(): void {
    for (const [id, retention] of this.buckets) {
      const fits = this.shrink(retention, this.arena.capacityOf(id), maxVictimsAtOnce);
      if (!fits) this.buckets.set(id, new BucketRetention(retention.name));
    }
  }

  /** Notes that a record was added, rewritten or read. Returns false if its bucket has no policy. */
  recordAccess(recordRef: number, isRead: boolean): boolean {
    const segment = this.arena.segmentOf(recordRef);
    const wordOffset = wordOffsetOf(recordRef);
    const bucketId = bucketOfDataKey(segment.bytes, segment.keyOffset(wordOffset));
    const retention = this.buckets.get(bucketId);
    if (retention === undefined) return false;
    if (isRead && !retention.policy.countsReads) return true;
    const existingRecord = retention.records.get(recordRef);
    if (existingRecord !== undefined) {
      retention.policy.recordUse(existingRecord);
      return true;
    }
    const bytes = segment.recordBytes(wordOffset);
    const capacity = this.arena.capacityOf(bucketId);
    if (bytes > maxRetainedShare * capacity) return true;
    const heapBytes = itemOverheadBytes + segment.heapBytesPerRecord;
    const record = new RetainedRecord(recordRef, itemHash(segment.dataKey(wordOffset)), bytes, heapBytes);
    retention.bytes += bytes;
    retention.heapBytes += heapBytes;
    this.shrink(retention, capacity, Number.POSITIVE_INFINITY);
    retention.policy.add(record);
    retention.records.set(recordRef, record);
    segment.setFlag(wordOffset, RecordFlag.Kept);
    return true;
  }

  onMoved(oldRef: number, newRef: number): void {
    const records = this.retentionOf(oldRef)?.records;
    const record = records?.get(oldRef);
    if (records === undefined || record === undefined) return;
    records.delete(oldRef);
    record.recordRef = newRef;
    records.set(newRef, record);
  }

  /** Called when the record was removed from the value table. */
  onDropped(recordRef: number): void {
    const retention = this.retentionOf(recordRef);
    const record = retention?.records.get(recordRef);
    if (retention !== undefined && record !== undefined) this.release(retention, record);
  }

  private retentionOf(recordRef: number): BucketRetention | undefined {
    const segment = this.arena.segmentOf(recordRef);
    return this.buckets.get(bucketOfDataKey(segment.bytes, segment.keyOffset(wordOffsetOf(recordRef))));
  }

  /** Evicts until the policy fits. Returns false if `maxVictims` were not enough. */
  private shrink(retention: BucketRetention, capacity: number, maxVictims: number): boolean {
    for (
      let victimCount = 0;
      retention.bytes > maxRetainedShare * capacity || retention.heapBytes > this.heapShare * capacity;
      victimCount++
    ) {
      if (victimCount === maxVictims) return false;
      const victim = retention.policy.takeVictim();
      if (victim === undefined) break;
      this.release(retention, victim as RetainedRecord);
    }
    return true;
  }

  private release(retention: BucketRetention, record: RetainedRecord): void {
    const { recordRef } = record;
    record.queue?.remove(record);
    retention.bytes -= record.bytes;
    retention.heapBytes -= record.heapBytes;
    retention.records.delete(recordRef);
    this.arena.segmentOf(recordRef).clearFlag(wordOffsetOf(recordRef), RecordFlag.Kept);
  }
}
