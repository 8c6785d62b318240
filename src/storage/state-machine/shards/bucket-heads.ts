/**
 * The sequences and totals of a shard's ordered buckets. They are held in memory, and written as one record with every
 * batch that changes them.
 *
 *   record = (bucket:u16 ring:u32, and a u48 for each of `numbers`)*
 *
 * Invariant: a bucket's revision never exceeds that of its shard. So a restore or a recovery that leaps past the shard's
 * revisions also leaps past the bucket's.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type BucketHead, emptyHead, type KeyName } from '../../../protocol/wire/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { type Arc, isOnArc, SystemKind, systemKey } from '../records/keys.js';
import { u16At, u32At, u48At, writeU16, writeU32, writeU48 } from '../records/numbers.js';

export type StoredHead = { -readonly [Name in keyof BucketHead]: number } & { readonly ring: number };

const numbers = [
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
const numbersAt = 6;
const headBytes = numbersAt + 6 * numbers.length;

export class BucketHeads {
  private readonly heads = new Map<BucketId, StoredHead>();
  private isChanged = false;

  static decode(bytes: Buffer): BucketHeads {
    const table = new BucketHeads();
    for (let at = 0; at < bytes.length; at += headBytes) {
      const head = { ...emptyHead, ring: u32At(bytes, at + 2) };
      for (const [n, name] of numbers.entries()) head[name] = u48At(bytes, at + numbersAt + 6 * n);
      table.heads.set(u16At(bytes, at) as BucketId, head);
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
  of(bucketId: BucketId): Readonly<StoredHead> | undefined {
    return this.heads.get(bucketId);
  }

  /** The head of the key's bucket, for the caller to change. */
  edit({ bucketId, key }: KeyName): StoredHead {
    this.isChanged = true;
    let head = this.heads.get(bucketId);
    if (head === undefined) {
      head = { ...emptyHead, ring: ringHash(key) };
      this.heads.set(bucketId, head);
    }
    return head;
  }

  /** A dropped bucket keeps its head until its revision index is deleted, because the head says where that is. */
  remove(bucketId: BucketId): void {
    if (this.heads.delete(bucketId)) this.isChanged = true;
  }

  /** Moves the buckets on the arc into a new table. */
  giveAway(arc: Arc): BucketHeads {
    const given = new BucketHeads();
    for (const [bucketId, head] of this.heads) {
      if (!isOnArc(head.ring, arc)) continue;
      given.heads.set(bucketId, head);
      this.remove(bucketId);
    }
    return given;
  }

  encode(): Buffer {
    const bytes = Buffer.alloc(headBytes * this.heads.size);
    let at = 0;
    for (const [bucketId, head] of this.heads) {
      writeU16(bytes, bucketId, at);
      writeU32(bytes, head.ring, at + 2);
      at += numbersAt;
      for (const name of numbers) at = writeU48(bytes, head[name], at);
    }
    return bytes;
  }

  writeTo(batch: EngineBatch, shardId: ShardId): void {
    if (!this.isChanged) return;
    this.isChanged = false;
    const key = systemKey(shardId, SystemKind.BucketHeads);
    if (this.heads.size === 0) batch.delete(key);
    else batch.put(key, this.encode());
  }
}
