/**
 * A shard's key fences. A fence refuses one writer's calls on one key below a call sequence, so that a write that the
 * client has given up cannot take effect after a later one. All fences are in memory, each with a record in the engine.
 *
 *   key    = system key of kind `KeyFences`, with a serial number as its index
 *   record = writer:u48 key hash:u64 call sequence:u48 session time:u48 bucket id:u16
 *
 * Invariants:
 * 1. A fence is never lowered.
 * 2. Only age in session time ends a refusal. A fence that is evicted beyond `maxKeyFences` raises its writer's fence
 *    on the whole bucket instead. That also refuses the writer's other calls of that age, which have usually ended.
 * 3. The serial numbers follow from the records alone, so a replica that restarts continues like one that does not.
 * 4. The limits are for each bucket, so the writers of one cannot displace the fences of another.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { KeyName } from '../../../protocol/wire/index.js';
import type { EngineBatch, EnginePair } from '../../engine/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';

/** Replicas must agree on these limits, so changing one requires a feature level. */
export const maxKeyFences = 10_000;
export const maxFencedWriters = 10_000;
export const keyFenceLifetimeMs = 7_200_000;

const recordBytes = 28;
/** The key hash of a fence on all keys of a bucket. */
const allKeysHash = 0n;

export type Fence = {
  readonly serial: number;
  readonly bucketId: BucketId;
  readonly writerId: number;
  readonly keyHash: bigint;
  readonly callSequence: number;
  readonly raisedAtMs: number;
};

type BucketFences = {
  /** The fences on single keys, oldest first. */
  readonly keyFences: Set<Fence>;
  writerCount: number;
};

type FenceRecordSink = Pick<EngineBatch, 'put' | 'delete'>;

const keyHashOf = (key: Buffer): bigint => hash64(key, 0n) || 1n;

function encodeFence({ bucketId, writerId, keyHash, callSequence, raisedAtMs }: Fence): Buffer {
  const bytes = Buffer.allocUnsafe(recordBytes);
  const hashEnd = bytes.writeBigUInt64BE(keyHash, writeU48(bytes, writerId, 0));
  bytes.writeUInt16BE(bucketId, writeU48(bytes, raisedAtMs, writeU48(bytes, callSequence, hashEnd)));
  return bytes;
}

export const decodeFence = ([key, record]: EnginePair): Fence => ({
  serial: key.readUIntBE(4, 6),
  writerId: record.readUIntBE(0, 6),
  keyHash: record.readBigUInt64BE(6),
  callSequence: record.readUIntBE(14, 6),
  raisedAtMs: record.readUIntBE(20, 6),
  bucketId: record.readUInt16BE(26) as BucketId,
});

export class KeyFences {
  private readonly byAge = new Set<Fence>();
  private readonly byWriter = new Map<number, Map<BucketId, Map<bigint, Fence>>>();
  private readonly byBucket = new Map<BucketId, BucketFences>();
  private newestSerial = 0;

  constructor(
    private readonly shardId: ShardId,
    private readonly hasDropped: (bucketId: BucketId) => boolean,
  ) {}

  get size(): number {
    return this.byAge.size;
  }

  /** `fences` must be in the order of their serial numbers. */
  load(fences: readonly Fence[]): void {
    for (const fence of fences) this.add(fence);
  }

  /**
   * The fences of a dropped bucket hold in all buckets. A restore replaces a bucket by another of the same name, and a
   * late request of the NATS API then goes to that one.
   */
  refuses(name: KeyName, writerId: number, callSequence: number): boolean {
    const writerFences = this.byWriter.get(writerId);
    if (writerFences === undefined) return false;
    const hashes = [keyHashOf(name.key), allKeysHash];
    for (const [bucketId, fences] of writerFences) {
      if (bucketId !== name.bucketId && !this.hasDropped(bucketId)) continue;
      if (hashes.some((hash) => callSequence < (fences.get(hash)?.callSequence ?? 0))) return true;
    }
    return false;
  }

  /** Whether the writer has fences in one of the removed buckets that the log has yet to drop. */
  isFencedInUndroppedBucket(writerId: number, removedBuckets: Pick<Set<BucketId>, 'has'>): boolean {
    const writerFences = this.byWriter.get(writerId);
    return (
      writerFences !== undefined &&
      [...writerFences.keys()].some((id) => removedBuckets.has(id) && !this.hasDropped(id))
    );
  }

  canFenceWriter(bucketId: BucketId, writerId: number): boolean {
    const writerCount = this.byBucket.get(bucketId)?.writerCount ?? 0;
    return writerCount < maxFencedWriters || this.byWriter.get(writerId)?.has(bucketId) === true;
  }

  /** Sets or raises a fence of an admitted writer. Returns whether the bucket's oldest fence was evicted for it. */
  raise(
    { bucketId, key }: KeyName,
    writerId: number,
    callSequence: number,
    raisedAtMs: number,
    records: FenceRecordSink,
  ): boolean {
    this.set({ bucketId, writerId, keyHash: keyHashOf(key), callSequence, raisedAtMs }, records);
    const { keyFences } = this.byBucket.get(bucketId) as BucketFences;
    if (keyFences.size <= maxKeyFences) return false;
    const oldestFence = keyFences.values().next().value as Fence;
    this.remove(oldestFence, records);
    const minSequence = this.byWriter.get(oldestFence.writerId)?.get(bucketId)?.get(allKeysHash)?.callSequence ?? 0;
    this.set(
      {
        ...oldestFence,
        keyHash: allKeysHash,
        callSequence: Math.max(minSequence, oldestFence.callSequence),
        raisedAtMs,
      },
      records,
    );
    return true;
  }

  expire(nowMs: number, records: FenceRecordSink): void {
    for (const fence of this.byAge) {
      if (nowMs - fence.raisedAtMs <= keyFenceLifetimeMs) return;
      this.remove(fence, records);
    }
  }

  /**
   * Writes the records for the child of a split, and returns what it must `load`. Parent and child keep all fences, as
   * they keep all sessions.
   */
  copyTo(shardId: ShardId, records: FenceRecordSink): readonly Fence[] {
    for (const fence of this.byAge)
      records.put(systemKey(shardId, SystemKind.KeyFences, fence.serial), encodeFence(fence));
    return [...this.byAge];
  }

  /** An equal fence is renewed. */
  private set(newFence: Omit<Fence, 'serial'>, records: FenceRecordSink): void {
    const existingFence = this.byWriter.get(newFence.writerId)?.get(newFence.bucketId)?.get(newFence.keyHash);
    if (existingFence !== undefined && existingFence.callSequence > newFence.callSequence) return;
    const fence = { ...newFence, serial: this.size === 0 ? 0 : this.newestSerial + 1 };
    if (existingFence !== undefined) this.remove(existingFence, records);
    this.add(fence);
    records.put(systemKey(this.shardId, SystemKind.KeyFences, fence.serial), encodeFence(fence));
  }

  private add(fence: Fence): void {
    const { bucketId, writerId, keyHash } = fence;
    const bucket = this.byBucket.get(bucketId) ?? { keyFences: new Set<Fence>(), writerCount: 0 };
    const writerFences = this.byWriter.get(writerId) ?? new Map<BucketId, Map<bigint, Fence>>();
    const fences = writerFences.get(bucketId) ?? new Map<bigint, Fence>();
    if (fences.size === 0) bucket.writerCount++;
    if (keyHash !== allKeysHash) bucket.keyFences.add(fence);
    this.byBucket.set(bucketId, bucket);
    this.byWriter.set(writerId, writerFences.set(bucketId, fences.set(keyHash, fence)));
    this.byAge.add(fence);
    this.newestSerial = fence.serial;
  }

  private remove(fence: Fence, records: FenceRecordSink): void {
    const { bucketId, writerId, keyHash } = fence;
    const bucket = this.byBucket.get(bucketId) as BucketFences;
    const writerFences = this.byWriter.get(writerId);
    const fences = writerFences?.get(bucketId);
    fences?.delete(keyHash);
    if (fences?.size === 0) {
      writerFences?.delete(bucketId);
      if (--bucket.writerCount === 0) this.byBucket.delete(bucketId);
    }
    if (writerFences?.size === 0) this.byWriter.delete(writerId);
    bucket.keyFences.delete(fence);
    this.byAge.delete(fence);
    records.delete(systemKey(this.shardId, SystemKind.KeyFences, fence.serial));
  }
}
