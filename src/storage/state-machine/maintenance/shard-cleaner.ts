/**
 * Frees space in the background, in small steps: it deletes the data of dropped buckets, and expired deduplication
 * records.
 *
 * Invariants:
 * 1. The state that makes data obsolete is durable before any of the data is deleted, so a log replay never misses
 *    something that it reads.
 * 2. A task belongs to one `ShardState`, so it does not touch data that the shard received after its state was
 *    replaced.
 */

import { assert, BackgroundPacer, type BucketId, type Clock, systemShardId } from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { requestRecordRange, sessionSlotOfKey } from '../records/deduplication-keys.js';
import { bucketOfKeyString, dataRange, SystemKind, systemRange } from '../records/keys.js';
import { clearRange, readPages, writeBatch } from '../records/ranges.js';
import { revisionIndexRange } from '../records/revision-index.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { InheritedSessions } from '../splits/inherited-sessions.js';
import type { ValueReader } from '../values/value-reader.js';
import type { ExpiryHints } from './expiry-hints.js';

export type ShardCleanerDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly reader: ValueReader;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly isOpen: (shard: ShardState) => boolean;
  readonly onFailure: (error: Error) => void;
  readonly expiryHints: Pick<ExpiryHints, 'recordGrowth'>;
  readonly inheritedSessions: Pick<InheritedSessions, 'finish'>;
  /** Called once the shard holds no data of the bucket any more. */
  readonly onRemoved: (bucketId: BucketId) => Promise<void>;
};

/** A task without a `bucketId` deletes expired deduplication records. */
type CleanupTask = { readonly shard: ShardState; readonly bucketId: BucketId | undefined };

export class ShardCleaner {
  private readonly tasks: CleanupTask[] = [];
  private runPromise: Promise<void> | undefined;
  private isStopped = false;

  constructor(private readonly deps: ShardCleanerDeps) {}

  /** Schedules the deletion of a dropped bucket's data. */
  removeBucket(shard: ShardState, bucketId: BucketId): void {
    this.add({ shard, bucketId });
  }

  /** Schedules the deletion of expired deduplication records. Called when a slot of the shard's session time ends. */
  scheduleDedupCleanup(shard: ShardState): void {
    this.add({ shard, bucketId: undefined });
  }

  private add(task: CleanupTask): void {
    this.tasks.push(task);
    this.runPromise ??= this.run().finally(() => {
      this.runPromise = undefined;
    });
  }

  /** Resolves once the cleaner no longer uses the engine. Remaining work is found again later. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.runPromise;
  }

  private async run(): Promise<void> {
    const { clock, sync, onFailure } = this.deps;
    // Deferred, so that the turn of the event loop that applied the command is not delayed.
    await new Promise<void>((resolve) => clock.defer(resolve));
    const pacer = new BackgroundPacer(clock);
    try {
      while (this.tasks.length > 0 && !this.isStopped) {
        const tasks = this.tasks.splice(0);
        await sync();
        for (const { shard, bucketId } of tasks) {
          if (!this.shouldContinue(shard)) continue;
          if (bucketId === undefined) await this.deleteExpiredDedupRecords(shard, pacer);
          else await this.deleteBucketData(shard, bucketId, pacer);
        }
      }
    } catch (error) {
      if (!this.isStopped) onFailure(error instanceof Error ? error : new Error(String(error)));
    }
  }

  private shouldContinue(shard: ShardState): boolean {
    return !this.isStopped && this.deps.isOpen(shard);
  }

  private async deleteBucketData(shard: ShardState, bucketId: BucketId, pacer: BackgroundPacer): Promise<void> {
    assert(shard.hasDropped(bucketId), 'only the data of a dropped bucket may be deleted');
    const { engine, reader } = this.deps;
    const { shardId, arc } = shard;
    const isCleared = (name: string): boolean =>
      bucketOfKeyString(name) === bucketId && isOfShard(name, { shardId, arc });
    const replacement = reader.beginReplacing(isCleared);
    let clearedKeyCount = 0;
    const onCleared = (dataKey: Buffer): void => {
      replacement.forget(dataKey);
      clearedKeyCount++;
    };
    try {
      const shouldContinue = (): boolean => this.shouldContinue(shard);
      const head = shard.bucketHeads.headOf(bucketId);
      if (head !== undefined)
        await clearRange(engine, revisionIndexRange(head.ringPosition, bucketId), { pacer, onCleared, shouldContinue });
      if (shouldContinue()) shard.bucketHeads.remove(bucketId);
      await clearRange(engine, dataRange(bucketId, arc.start, arc.end), { pacer, onCleared, shouldContinue });
    } finally {
      replacement.end();
    }
    // Each of the keys may have left an expiry hint.
    this.deps.expiryHints.recordGrowth(clearedKeyCount);
    if (this.shouldContinue(shard)) await this.deps.onRemoved(bucketId);
  }

  private async deleteExpiredDedupRecords(shard: ShardState, pacer: BackgroundPacer): Promise<void> {
    const { engine } = this.deps;
    // The system shard has no clients, and so no deduplication records. Its arc is the whole ring, so it would
    // otherwise delete the records of other shards, which expire by those shards' session time.
    if (shard.shardId === systemShardId) return;
    const oldestLiveSlot = shard.sessionSlot - 1;
    // The child of a split has its own session time, in which these records may still be valid.
    await this.deps.inheritedSessions.finish(shard.shardId);
    for (const range of [requestRecordRange(shard.arc), systemRange(shard.shardId, SystemKind.ParkedSession)]) {
      for await (const pairs of readPages(engine, { ...range, keysOnly: true })) {
        if (!this.shouldContinue(shard)) return;
        const batch = engine.batch();
        for (const [key] of pairs) if (sessionSlotOfKey(key) < oldestLiveSlot) batch.delete(key);
        if (batch.size > 0) await writeBatch(batch, false);
        await pacer.pace();
      }
    }
  }
}
