/**
 * The policies of buckets that have asked for one in their part of the cache. A record that a policy holds has `RecordFlag.Kept`, and is
 * moved when its segment is given up. A victim loses the flag alone: it can be read until its segment goes.
 *
 * Invariant: what a policy holds is no more than `keptPart` of its bucket's part, so that giving up segments makes room.
 */
import type { BucketId } from '../../base/index.js';
import type { EvictionPolicy } from '../../wire/index.js';
import { itemOverheadBytes, newPolicy } from '../eviction/policies.js';
import { Item, itemHash, type Policy } from '../eviction/policy.js';
import { bucketOfDataKey } from '../records/keys.js';
import { RecordFlag, type ValueArena, wordOf } from './value-arena.js';

const keptPart = 0.75;

type Keeping = { readonly name: EvictionPolicy; readonly policy: Policy; bytes: number; count: number };

class KeptRecord extends Item {
  constructor(
    public reference: number,
    readonly keeping: Keeping,
    hash: number,
    bytes: number,
  ) {
    super(hash, bytes);
  }
}

export class KeptRecords {
  private readonly buckets = new Map<BucketId, Keeping>();
  /** By their references. */
  private readonly records = new Map<number, KeptRecord>();

  constructor(private readonly arena: ValueArena) {}

  /** A bucket whose policy is another one than before begins anew. */
  usePolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    for (const [id, keeping] of this.buckets) {
      if (policies.get(id) === keeping.name) continue;
      this.shrink(keeping, 0);
      this.buckets.delete(id);
    }
    for (const [id, name] of policies) {
      if (!this.buckets.has(id)) this.buckets.set(id, { name, policy: newPolicy(name), bytes: 0, count: 0 });
    }
  }

  has(bucketId: BucketId): boolean {
    return this.buckets.has(bucketId);
  }

  /** The parts may have other sizes now. */
  fit(): void {
    for (const [id, keeping] of this.buckets) this.shrink(keeping, this.arena.capacityOf(id));
  }

  /** The record is new, or was written again, or read. False: its bucket has no policy. */
  note(reference: number, isRead: boolean): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const bucketId = bucketOfDataKey(segment.bytes, segment.keyAt(word));
    const keeping = this.buckets.get(bucketId);
    if (keeping === undefined) return false;
    if (isRead && !keeping.policy.countsReads) return true;
    const known = this.records.get(reference);
    if (known !== undefined) {
      keeping.policy.use(known);
      return true;
    }
    const bytes = segment.recordBytes(word);
    const capacity = this.arena.capacityOf(bucketId);
    if (bytes > keptPart * capacity) return true;
    const record = new KeptRecord(reference, keeping, itemHash(segment.dataKey(word)), bytes);
    keeping.bytes += bytes;
    keeping.count++;
    this.shrink(keeping, capacity);
    keeping.policy.add(record);
    this.records.set(reference, record);
    segment.set(word, RecordFlag.Kept);
    return true;
  }

  onMoved(from: number, to: number): void {
    const record = this.records.get(from);
    if (record === undefined) return;
    this.records.delete(from);
    record.reference = to;
    this.records.set(to, record);
  }

  /** The record is of no use any more. */
  onDropped(reference: number): void {
    const record = this.records.get(reference);
    if (record !== undefined) this.release(record);
  }

  /** The items, which are on the heap, take no more than the part itself. */
  private shrink(keeping: Keeping, capacity: number): void {
    while (keeping.bytes > keptPart * capacity || keeping.count * itemOverheadBytes > capacity) {
      const victim = keeping.policy.takeVictim();
      if (victim === undefined) return;
      this.release(victim as KeptRecord);
    }
  }

  private release(record: KeptRecord): void {
    const { reference, keeping } = record;
    record.line?.remove(record);
    keeping.bytes -= record.bytes;
    keeping.count--;
    this.records.delete(reference);
    this.arena.segmentOf(reference).unset(wordOf(reference), RecordFlag.Kept);
  }
}
