/**
 * Writes to a shard whose log is not Raft's: whoever keeps that says what becomes of each key, and up to where. Everything else is as for
 * other shards: memory, the ordered index, hints of what expires, and a position that is in the batch that has all up to it.
 */
import { type BucketId, type IdRanges, levelFor, type ShardId, systemShardId } from '../../../base/index.js';
import { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine, EngineBatch } from '../../engine/index.js';
import { SystemKind, systemKey, systemRange } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { pages, writeBatch } from '../records/ranges.js';
import { readAllSoundly } from '../records/sound-reads.js';
import { revisionFieldOf } from '../records/visibility.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { KeyWriter } from './key-writer.js';

/** Of the number in a numbered record's key. */
const indexAt = 4;

export type DirectKey = { readonly bucketId: BucketId; readonly key: Buffer };

/** Records that such a shard keeps beside its data: one of itself, and numbered ones of what happened. */
export const copyKey = (shardId: ShardId): Buffer => systemKey(shardId, SystemKind.Copy);
export const copyEventsKey = (shardId: ShardId, index: number): Buffer =>
  systemKey(shardId, SystemKind.CopyEvents, index);

export type CopyEvents = { readonly index: number; readonly bytes: Buffer };

export class CopyRecords {
  constructor(private readonly engine: Engine) {}

  /** The record that such a shard has of itself. */
  async of(shardId: ShardId): Promise<Buffer | undefined> {
    const [record] = await readAllSoundly(this.engine, [copyKey(shardId)]);
    return record;
  }

  /** The numbered records from this one on, at most `count`; an empty list: there are no more. */
  async events(shardId: ShardId, from: number, count: number): Promise<readonly CopyEvents[]> {
    const range = { ...systemRange(shardId, SystemKind.CopyEvents), gte: copyEventsKey(shardId, from) };
    for await (const pairs of pages(this.engine, range, count)) {
      await new PairCheck(this.engine).check(pairs);
      return pairs.map(([key, bytes]) => ({ index: key.readUIntBE(indexAt, 6), bytes: Buffer.from(bytes) }));
    }
    return [];
  }

  /** The epoch of the cluster map when the store was first used: told once, and kept. */
  async firstEpoch(epoch: number): Promise<number> {
    const known = await this.of(systemShardId);
    if (known !== undefined) return known.readUIntBE(0, 6);
    await this.noteFirstEpoch(epoch);
    return epoch;
  }

  async noteFirstEpoch(epoch: number): Promise<void> {
    const batch = this.engine.batch();
    const record = Buffer.alloc(6);
    record.writeUIntBE(epoch, 0, 6);
    batch.put(copyKey(systemShardId), record);
    await writeBatch(batch, true);
  }
}

export class DirectShard {
  constructor(
    private readonly shard: ShardState,
    private readonly writer: KeyWriter,
    private readonly pipeline: WritePipeline,
  ) {
    // No log entry names a level here, and the cluster may be held below the newest one. The records are those of release 0.2 until `put` is told more.
    shard.raiseFeatureLevel(levelFor('valueFiles'));
  }

  get appliedIndex(): number {
    return this.shard.appliedIndex;
  }

  /**
   * `before`: what the engine said of the key, where memory does not know it; null: that it is not there.
   * `visibleUntilMs` may be given once the cluster supports `objectHeads`, and raises the shard to that level.
   */
  put(
    key: DirectKey,
    value: Buffer,
    expiresAtMs: number,
    before: { readonly expiresAtMs: number } | null,
    visibleUntilMs?: number,
  ): void {
    const revisionField = visibleUntilMs === undefined ? undefined : revisionFieldOf(visibleUntilMs);
    if (revisionField !== undefined) this.shard.raiseFeatureLevel(levelFor('objectHeads'));
    this.writer.put(this.shard, key, expiresAtMs, value, before ?? undefined, revisionField);
  }

  remove(key: DirectKey, expiredAtMs: number): void {
    this.writer.forget(this.shard, key);
    this.writer.noteGone(this.shard, key, KeyChange.Delete);
    if (expiredAtMs > 0) this.writer.removeHint(this.shard, key, expiredAtMs);
  }

  /** Removed buckets that it has dropped, in this or an earlier life. */
  get droppedBuckets(): IdRanges<BucketId> {
    return this.shard.droppedBuckets;
  }

  /** The bucket was removed: its data go in the background. */
  drop(bucketId: BucketId): void {
    if (this.shard.drop(bucketId)) this.writer.noteDropped(this.shard, bucketId);
  }

  /** Everything up to this entry of the caller's log is applied. */
  finish(index: number): void {
    this.shard.appliedIndex = index;
    this.pipeline.touch(this.shard);
  }

  /** Told of every batch that has some of this: the records that are put into it are of the same moment. */
  onWriting(write: (batch: EngineBatch) => void): void {
    this.shard.onWriting = write;
  }
}
