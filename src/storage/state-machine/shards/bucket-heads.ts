/**
 * The sequences and totals of a shard's ordered buckets. They are held in memory, and written as one record with every
 * batch that changes them.
 *
 *   record = (bucket:u16 ring:u32, and a u48 for each of `numericFields`)*
 *
 * Invariant: a bucket's revision never exceeds that of its shard. So a restore or a recovery that leaps past the shard's
 * revisions also leaps past the bucket's.
 */
import { assert, type BucketId, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type BucketHead, emptyBucketHead, type KeyName } from '../../../protocol/wire/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { type Arc, isOnArc, SystemKind, systemKey } from '../records/keys.js';
import { u16At, u32At, u48At, writeU16, writeU32, writeU48 } from '../records/numbers.js';

export type StoredHead = { -readonly [Name in keyof BucketHead]: number } & { readonly ringPosition: number };

const numericFields = [
  'revision',
  'writtenAtMs',
  'versions',
  'keys',
  'bytes',
  'droppedUpTo',
  'droppedAt',
  'vanishedAt',
  'vanishedAfter',
  'replayedUpTo',
  'trimmedAt',
] as const;
const fieldsOffset = 6;
const headBytes = fieldsOffset + 6 * numericFields.length;

export class BucketHeads {
  private readonly heads = new Map<BucketId, StoredHead>();
  private isDirty = false;

  static decode(bytes: Buffer): BucketHeads {
    const table = new BucketHeads();
    for (let offset = 0; offset < bytes.length; offset += headBytes) {
      const head = { ...emptyBucketHead, ringPosition: u32At(bytes, offset + 2) };
      for (const [fieldIndex, name] of numericFields.entries())
        head[name] = u48At(bytes, offset + fieldsOffset + 6 * fieldIndex);
      table.heads.set(u16At(bytes, offset) as BucketId, head);
    }
    return table;
  }

  get size(): number {
    return this.heads.size;
  }

  get bucketIds(): readonly BucketId[] {
    return [...this.heads.keys()];
  }

  /** Undefined if the bucket was never written, or is not ordered. */
  headOf(bucketId: BucketId): Readonly<StoredHead> | undefined {
    return this.heads.get(bucketId);
  }

  /** The head of the key's bucket, for the caller to change. */
  mutableHeadOf({ bucketId, key }: KeyName): StoredHead {
    this.isDirty = true;
    let head = this.heads.get(bucketId);
    if (head === undefined) {
      head = { ...emptyBucketHead, ringPosition: ringHash(key) };
      this.heads.set(bucketId, head);
    }
    return head;
  }

  /** A dropped bucket keeps its head until its revision index is deleted, because the head says where that is. */
  remove(bucketId: BucketId): void {
    if (this.heads.delete(bucketId)) this.isDirty = true;
  }

  /** Moves the buckets on the arc into a new table. */
  splitOff(arc: Arc): BucketHeads {
    const childHeads = new BucketHeads();
    for (const [bucketId, head] of this.heads) {
      if (!isOnArc(head.ringPosition, arc)) continue;
      childHeads.heads.set(bucketId, head);
      this.remove(bucketId);
    }
    return childHeads;
  }

  encode(): Buffer {
    const bytes = Buffer.alloc(headBytes * this.heads.size);
    let offset = 0;
    for (const [bucketId, head] of this.heads) {
      writeU16(bytes, bucketId, offset);
      writeU32(bytes, head.ringPosition, offset + 2);
      offset += fieldsOffset;
      for (const name of numericFields) offset = writeU48(bytes, head[name], offset);
    }
    return bytes;
  }

  writeTo(batch: EngineBatch, shardId: ShardId, shardRevision: number): void {
    if (!this.isDirty) return;
    this.isDirty = false;
    for (const { revision } of this.heads.values())
      assert(revision <= shardRevision, 'the revision of an ordered bucket must not exceed that of its shard');
    const key = systemKey(shardId, SystemKind.BucketHeads);
    if (this.heads.size === 0) batch.delete(key);
    else batch.put(key, this.encode());
  }
}
