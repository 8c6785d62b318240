/**
 * A shard's key fences. A fence refuses one writer's calls on one key below a call sequence, so that a write that the
 * client has given up cannot take effect after a later one. All fences are in memory, each with a record in the engine.
 *
 *   key    = system key of kind `KeyFences`, with a serial number as its index
 *   record = writer:u48 key hash:u64 call sequence:u48 session time:u48
 *
 * Invariants:
 * 1. A fence is never lowered.
 * 2. Fences are dropped oldest first, only by the log: for their age in session time, or beyond `maxKeyFences`.
 * 3. The serial numbers follow from the records alone, so a replica that restarts continues like one that does not.
 */
import type { ShardId } from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { KeyName } from '../../../protocol/wire/index.js';
import type { EngineBatch, EnginePair } from '../../engine/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';

/** Replicas must agree on these two limits, so changing one requires a feature level. */
export const maxKeyFences = 10_000;
export const keyFenceLifetimeMs = 7_200_000;

const recordBytes = 26;

type Fence = {
  readonly serial: number;
  readonly writer: number;
  readonly keyHash: bigint;
  readonly callSequence: number;
  readonly atMs: number;
};

type Records = Pick<EngineBatch, 'put' | 'delete'>;

const keyHashOf = ({ bucketId, key }: KeyName): bigint => hash64(key, BigInt(bucketId));

function encodeFence({ writer, keyHash, callSequence, atMs }: Fence): Buffer {
  const bytes = Buffer.allocUnsafe(recordBytes);
  const hashEnd = bytes.writeBigUInt64BE(keyHash, writeU48(bytes, writer, 0));
  writeU48(bytes, atMs, writeU48(bytes, callSequence, hashEnd));
  return bytes;
}

const decodeFence = ([key, record]: EnginePair): Fence => ({
  serial: key.readUIntBE(4, 6),
  writer: record.readUIntBE(0, 6),
  keyHash: record.readBigUInt64BE(6),
  callSequence: record.readUIntBE(14, 6),
  atMs: record.readUIntBE(20, 6),
});

export class KeyFences {
  private readonly byAge = new Set<Fence>();
  private readonly byWriter = new Map<number, Map<bigint, Fence>>();
  private newestSerial = 0;

  constructor(private readonly shardId: ShardId) {}

  get size(): number {
    return this.byAge.size;
  }

  /** `pairs` must be in key order. */
  load(pairs: readonly EnginePair[]): void {
    for (const pair of pairs) this.add(decodeFence(pair));
  }

  refuses(name: KeyName, writer: number, callSequence: number): boolean {
    return callSequence < (this.byWriter.get(writer)?.get(keyHashOf(name))?.callSequence ?? 0);
  }

  /** Sets or raises a fence. Returns whether the oldest fence was evicted for it. */
  raise(name: KeyName, writer: number, callSequence: number, atMs: number, records: Records): boolean {
    const keyHash = keyHashOf(name);
    const former = this.byWriter.get(writer)?.get(keyHash);
    if (former !== undefined && former.callSequence >= callSequence) return false;
    const fence = { serial: this.size === 0 ? 0 : this.newestSerial + 1, writer, keyHash, callSequence, atMs };
    if (former !== undefined) this.remove(former, records);
    this.add(fence);
    records.put(systemKey(this.shardId, SystemKind.KeyFences, fence.serial), encodeFence(fence));
    if (this.size <= maxKeyFences) return false;
    const [oldest] = this.byAge;
    this.remove(oldest as Fence, records);
    return true;
  }

  expire(nowMs: number, records: Records): void {
    for (const fence of this.byAge) {
      if (nowMs - fence.atMs <= keyFenceLifetimeMs) return;
      this.remove(fence, records);
    }
  }

  /** Writes the records for the new half of a split. Both halves keep all fences, as they keep all sessions. */
  copyTo(shardId: ShardId, records: Records): void {
    for (const fence of this.byAge)
      records.put(systemKey(shardId, SystemKind.KeyFences, fence.serial), encodeFence(fence));
  }

  private add(fence: Fence): void {
    const ofWriter = this.byWriter.get(fence.writer) ?? new Map<bigint, Fence>();
    this.byWriter.set(fence.writer, ofWriter.set(fence.keyHash, fence));
    this.byAge.add(fence);
    this.newestSerial = fence.serial;
  }

  private remove(fence: Fence, records: Records): void {
    const ofWriter = this.byWriter.get(fence.writer);
    ofWriter?.delete(fence.keyHash);
    if (ofWriter?.size === 0) this.byWriter.delete(fence.writer);
    this.byAge.delete(fence);
    records.delete(systemKey(this.shardId, SystemKind.KeyFences, fence.serial));
  }
}
