/**
 * The cache eviction policies of the buckets that have chosen one for their share of the cache. A record that a policy
 * retains has `RecordFlag.Kept`, and is moved when its segment is recycled. A victim only loses the flag, and stays
 * readable until its segment is recycled. A discarded policy leaves its flags set, since clearing millions would stall
 * the node, so only `holds` is authoritative.
 *
 * Invariant: a policy retains at most `keptPart` of its bucket's share, so that recycling segments frees space.
 */
import type { BucketId } from '../../../base/index.js';
import type { EvictionPolicy } from '../../../protocol/wire/index.js';
import { itemOverheadBytes, newPolicy } from '../eviction/policies.js';
import { Item, itemHash, type Policy } from '../eviction/policy.js';
import { bucketOfDataKey } from '../records/keys.js';
import { RecordFlag, type ValueArena, wordOf } from './value-arena.js';

const keptPart = 0.75;
/** If a share shrinks by more items than this, its policy is reset instead of evicting them. */
const maxVictimsAtOnce = 16_384;

class KeptRecord extends Item {
  constructor(
    public reference: number,
    hash: number,
    bytes: number,
    readonly heapBytes: number,
  ) {
    super(hash, bytes);
  }
}

/** The policy of one bucket, and the records that it retains. */
class BucketRetention {
  readonly policy: Policy;
  /** The records by reference. */
  readonly records = new Map<number, KeptRecord>();
  bytes = 0;
  heapBytes = 0;

  constructor(readonly name: EvictionPolicy) {
    this.policy = newPolicy(name);
  }
}

export class KeptRecords {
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
  usePolicies(policies: ReadonlyMap<BucketId, EvictionPolicy>): void {
    for (const [id, { name }] of this.buckets) if (policies.get(id) !== name) this.buckets.delete(id);
    for (const [id, name] of policies) if (!this.buckets.has(id)) this.buckets.set(id, new BucketRetention(name));
  }

  has(bucketId: BucketId): boolean {
    return this.buckets.has(bucketId);
  }

  holds(reference: number): boolean {
    return this.keepingOf(reference)?.records.has(reference) === true;
  }

  /** Shrinks the policies to the current capacities of their shares. */
  fit(): void {
    for (const [id, keeping] of this.buckets) {
      const fits = this.shrink(keeping, this.arena.capacityOf(id), maxVictimsAtOnce);
      if (!fits) this.buckets.set(id, new BucketRetention(keeping.name));
    }
  }

  /** Notes that a record was added, rewritten or read. Returns false if its bucket has no policy. */
  note(reference: number, isRead: boolean): boolean {
    const segment = this.arena.segmentOf(reference);
    const word = wordOf(reference);
    const bucketId = bucketOfDataKey(segment.bytes, segment.keyAt(word));
    const keeping = this.buckets.get(bucketId);
    if (keeping === undefined) return false;
    if (isRead && !keeping.policy.countsReads) return true;
    const known = keeping.records.get(reference);
    if (known !== undefined) {
      keeping.policy.use(known);
      return true;
    }
    const bytes = segment.recordBytes(word);
    const capacity = this.arena.capacityOf(bucketId);
    if (bytes > keptPart * capacity) return true;
    const heapBytes = itemOverheadBytes + segment.heapBytesOfRecord;
    const record = new KeptRecord(reference, itemHash(segment.dataKey(word)), bytes, heapBytes);
    keeping.bytes += bytes;
    keeping.heapBytes += heapBytes;
    this.shrink(keeping, capacity, Number.POSITIVE_INFINITY);
    keeping.policy.add(record);
    keeping.records.set(reference, record);
    segment.set(word, RecordFlag.Kept);
    return true;
  }

  onMoved(from: number, to: number): void {
    const records = this.keepingOf(from)?.records;
    const record = records?.get(from);
    if (records === undefined || record === undefined) return;
    records.delete(from);
    record.reference = to;
    records.set(to, record);
  }

  /** Called when the record was removed from the value table. */
  onDropped(reference: number): void {
    const keeping = this.keepingOf(reference);
    const record = keeping?.records.get(reference);
    if (keeping !== undefined && record !== undefined) this.release(keeping, record);
  }

  private keepingOf(reference: number): BucketRetention | undefined {
    const segment = this.arena.segmentOf(reference);
    return this.buckets.get(bucketOfDataKey(segment.bytes, segment.keyAt(wordOf(reference))));
  }

  /** Evicts until the policy fits. Returns false if `maxVictims` were not enough. */
  private shrink(keeping: BucketRetention, capacity: number, maxVictims: number): boolean {
    for (
      let victims = 0;
      keeping.bytes > keptPart * capacity || keeping.heapBytes > this.heapShare * capacity;
      victims++
    ) {
      if (victims === maxVictims) return false;
      const victim = keeping.policy.takeVictim();
      if (victim === undefined) break;
      this.release(keeping, victim as KeptRecord);
    }
    return true;
  }

  private release(keeping: BucketRetention, record: KeptRecord): void {
    const { reference } = record;
    record.line?.remove(record);
    keeping.bytes -= record.bytes;
    keeping.heapBytes -= record.heapBytes;
    keeping.records.delete(reference);
    this.arena.segmentOf(reference).unset(wordOf(reference), RecordFlag.Kept);
  }
}
