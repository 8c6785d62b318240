/**
 * Direct writes to a shard that has no Raft log, as in leaderless buckets. The owner of the shard's log supplies each
 * key's new state and the applied index. The rest works as for other shards: the cache, the ordered index, expiry
 * hints, and an applied position that is written in the same batch as the changes that it covers.
 */
import { type BucketId, emptyBytes, type IdRanges, type ShardId, systemShardId } from '../../../base/index.js';
import { KeyChange } from '../../../protocol/wire/index.js';
import type { Engine, EngineBatch } from '../../engine/index.js';
import { formatFor } from '../formats/entry-rules.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { leaderlessLayoutKey, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readPages, writeBatch } from '../records/ranges.js';
import { revisionFieldOf } from '../records/visibility.js';
import { encodePosition } from '../shards/shard-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { KeyWriter } from './writers/key-writer.js';

/** The offset of the index in the key of an event record. */
const eventIndexOffset = 4;

export type DirectKey = { readonly bucketId: BucketId; readonly key: Buffer };

/**
 * Keys of the records that a leaderless shard keeps besides its data: one for the replica's state, and numbered event
 * records, which map dots to the keys that they wrote.
 */
export const replicaStateKey = (shardId: ShardId): Buffer => systemKey(shardId, SystemKind.Copy);
export const replicaEventsKey = (shardId: ShardId, index: number): Buffer =>
  systemKey(shardId, SystemKind.CopyEvents, index);

export type ReplicaEventRecord = { readonly index: number; readonly bytes: Buffer };

/** The first records of a replica that a split creates. */
export type ChildShardRecords = {
  readonly shardId: ShardId;
  readonly position: Buffer;
  readonly record: Buffer;
  readonly events: readonly Buffer[];
};

export class ReplicaRecords {
  constructor(private readonly engine: Engine) {}

  /** Reads the record of the replica's state. */
  async readState(shardId: ShardId): Promise<Buffer | undefined> {
    const [record] = await readAllOrThrow(this.engine, [replicaStateKey(shardId)]);
    return record;
  }

  /** Reads up to `count` event records from index `from` on. An empty list means that there are no more. */
  async readEvents(shardId: ShardId, fromIndex: number, count: number): Promise<readonly ReplicaEventRecord[]> {
    const range = { ...systemRange(shardId, SystemKind.CopyEvents), gte: replicaEventsKey(shardId, fromIndex) };
    for await (const pairs of readPages(this.engine, range, count)) {
      await new PairVerifier(this.engine).verify(pairs);
      return pairs.map(([key, bytes]) => ({ index: key.readUIntBE(eventIndexOffset, 6), bytes: Buffer.from(bytes) }));
    }
    return [];
  }

  /**
   * Returns the epoch of the cluster map at which the store was first used, and the store's layout, which is empty
   * until a shard is split. The first call stores `epoch` and `layout` as these values.
   */
  async open(epoch: number, layout: Buffer): Promise<{ readonly firstEpoch: number; readonly layout: Buffer }> {
    const [epochRecord, storedLayout = emptyBytes] = await readAllOrThrow(this.engine, [
      replicaStateKey(systemShardId),
      leaderlessLayoutKey,
    ]);
    if (epochRecord !== undefined) return { firstEpoch: epochRecord.readUIntBE(0, 6), layout: storedLayout };
    await this.saveFirstEpoch(epoch, layout);
    return { firstEpoch: epoch, layout };
  }

  /** Stores a new layout, atomically with the replicas that it adds. */
  async saveLayout(layout: Buffer, childShards: readonly ChildShardRecords[] = []): Promise<void> {
    const batch = this.engine.batch();
    batch.put(leaderlessLayoutKey, layout);
    for (const { shardId, position, record, events } of childShards) {
      batch.put(systemKey(shardId, SystemKind.Position), position);
      batch.put(replicaStateKey(shardId), record);
      for (const [i, bytes] of events.entries()) batch.put(replicaEventsKey(shardId, i + 1), bytes);
    }
    await writeBatch(batch, true);
  }

  async saveFirstEpoch(epoch: number, layout: Buffer = emptyBytes): Promise<void> {
    const batch = this.engine.batch();
    if (layout.length > 0) batch.put(leaderlessLayoutKey, layout);
    const record = Buffer.alloc(6);
    record.writeUIntBE(epoch, 0, 6);
    batch.put(replicaStateKey(systemShardId), record);
    await writeBatch(batch, true);
  }
}

export class DirectShard {
  constructor(
    private readonly shard: ShardState,
    private readonly writer: KeyWriter,
    private readonly pipeline: WritePipeline,
  ) {
    // A leaderless shard has no Raft entries to set its format. Its records have no heads until `put` is given
    // `visibleUntilMs`.
    shard.raiseFeatureLevel(formatFor('objectHeads') - 1);
  }

  get appliedIndex(): number {
    return this.shard.appliedIndex;
  }

  /**
   * `previous` is the key's old state as read from the engine, or null if it had none. It is used when memory does not
   * know the key. `visibleUntilMs` raises the shard to the format of `objectHeads`.
   */
  put(
    key: DirectKey,
    value: Buffer,
    expiresAtMs: number,
    previous: { readonly expiresAtMs: number } | null,
    visibleUntilMs?: number,
  ): void {
    const revisionField = visibleUntilMs === undefined ? undefined : revisionFieldOf(visibleUntilMs);
    if (revisionField !== undefined) this.shard.raiseFeatureLevel(formatFor('objectHeads'));
    this.writer.shardedWriter.put(this.shard, key, expiresAtMs, value, previous ?? undefined, revisionField);
  }

  remove(key: DirectKey, expiredAtMs: number): void {
    this.writer.records.deleteRecord(this.shard, key);
    this.writer.records.publishRemoval(this.shard, key, KeyChange.Delete);
    if (expiredAtMs > 0) this.writer.records.removeExpiryHint(this.shard, key, expiredAtMs);
  }

  /** The removed buckets that the shard has dropped, including before a restart. */
  get droppedBuckets(): IdRanges<BucketId> {
    return this.shard.droppedBuckets;
  }

  /** Drops a removed bucket. Its data is deleted in the background. */
  dropBucket(bucketId: BucketId): void {
    if (this.shard.dropBucket(bucketId)) this.writer.recordBucketDropped(this.shard, bucketId);
  }

  /** The position record of a child that is split off this shard, and whose own log continues from `appliedIndex`. */
  childShardPosition(appliedIndex: number): Buffer {
    const { featureLevel, appliedTerm, revision, timeMs, sessionTimeMs, configuration } = this.shard;
    return encodePosition({ featureLevel, appliedIndex, appliedTerm, revision, timeMs, sessionTimeMs, configuration });
  }

  /** Records that the caller's log is applied up to this index. */
  markApplied(index: number): void {
    this.shard.appliedIndex = index;
    this.pipeline.markDirty(this.shard);
  }

  /**
   * Registers a callback for every batch with changes of this shard. Records that it puts into the batch are atomic
   * with those changes.
   */
  onWriting(write: (batch: EngineBatch) => void): void {
    this.shard.onWriting = write;
  }
}
