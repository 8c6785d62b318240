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

import { BackgroundWork, type BucketId, type Clock, systemShardId } from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { bucketOfName, dataRange, SystemKind, systemRange } from '../records/keys.js';
import { clearRange, pages, writeBatch } from '../records/ranges.js';
import { requestRange, slotOf } from '../records/remembered-keys.js';
import { orderRange } from '../records/revision-index.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import type { ExpiryHints } from './expiry-hints.js';

export type ShardCleanerParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly reader: Reader;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly isOpen: (shard: ShardState) => boolean;
  readonly onFailure: (error: Error) => void;
  readonly hints: Pick<ExpiryHints, 'noteGrowth'>;
  /** Called once the shard holds no data of the bucket any more. */
  readonly onRemoved: (bucketId: BucketId) => Promise<void>;
};

/** A task without a `bucketId` deletes expired deduplication records. */
type Task = { readonly shard: ShardState; readonly bucketId: BucketId | undefined };

export class ShardCleaner {
  private readonly tasks: Task[] = [];
  private running: Promise<void> | undefined;
  private stopped = false;

  constructor(private readonly parts: ShardCleanerParts) {}

  /** Schedules the deletion of a dropped bucket's data. */
  removeBucket(shard: ShardState, bucketId: BucketId): void {
    this.add({ shard, bucketId });
  }

  /** Schedules the deletion of expired deduplication records. Called when a slot of the shard's session time ends. */
  forgetWrites(shard: ShardState): void {
    this.add({ shard, bucketId: undefined });
  }

  private add(task: Task): void {
    this.tasks.push(task);
    this.running ??= this.run().finally(() => {
      this.running = undefined;
    });
  }

  /** Resolves once the cleaner no longer uses the engine. Remaining work is found again later. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.running;
  }

  private async run(): Promise<void> {
    const { clock, sync, onFailure } = this.parts;
    // Deferred, so that the turn of the event loop that applied the command is not delayed.
    await new Promise<void>((resolve) => clock.defer(resolve));
    const work = new BackgroundWork(clock);
    try {
      while (this.tasks.length > 0 && !this.stopped) {
        const tasks = this.tasks.splice(0);
        await sync();
        for (const { shard, bucketId } of tasks) {
          if (!this.goesOn(shard)) continue;
          if (bucketId === undefined) await this.forgetNow(shard, work);
          else await this.removeNow(shard, bucketId, work);
        }
      }
    } catch (error) {
      if (!this.stopped) onFailure(error instanceof Error ? error : new Error(String(error)));
    }
  }

  private goesOn(shard: ShardState): boolean {
    return !this.stopped && this.parts.isOpen(shard);
  }

  private async removeNow(shard: ShardState, bucketId: BucketId, work: BackgroundWork): Promise<void> {
    const { engine, reader } = this.parts;
    const { shardId, arc } = shard;
    const isCleared = (name: string): boolean => bucketOfName(name) === bucketId && isOfShard(name, { shardId, arc });
    const cleared = reader.beginReplacing(isCleared);
    let keys = 0;
    const onCleared = (dataKey: Buffer): void => {
      cleared.forget(dataKey);
      keys++;
    };
    try {
      const goesOn = (): boolean => this.goesOn(shard);
      const head = shard.heads.of(bucketId);
      if (head !== undefined) await clearRange(engine, orderRange(head.ring, bucketId), { work, onCleared, goesOn });
      if (goesOn()) shard.heads.remove(bucketId);
      await clearRange(engine, dataRange(bucketId, arc.start, arc.end), { work, onCleared, goesOn });
    } finally {
      cleared.end();
    }
    // Each of the keys may have left an expiry hint.
    this.parts.hints.noteGrowth(keys);
    if (this.goesOn(shard)) await this.parts.onRemoved(bucketId);
  }

  private async forgetNow(shard: ShardState, work: BackgroundWork): Promise<void> {
    const { engine } = this.parts;
    // The system shard has no clients, and so no deduplication records. Its arc is the whole ring, so it would
    // otherwise delete the records of other shards, which expire by those shards' session time.
    if (shard.shardId === systemShardId) return;
    const oldestThatCounts = shard.slot - 1;
    for (const range of [requestRange(shard.arc), systemRange(shard.shardId, SystemKind.ParkedSession)]) {
      for await (const pairs of pages(engine, { ...range, keysOnly: true })) {
        if (!this.goesOn(shard)) return;
        const batch = engine.batch();
        for (const [key] of pairs) if (slotOf(key) < oldestThatCounts) batch.delete(key);
        if (batch.size > 0) await writeBatch(batch, false);
        await work.rest();
      }
    }
  }
}
