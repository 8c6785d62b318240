/**
 * Writes a snapshot into the engine while it arrives, without a staging file. Only a shard without state is preloaded,
 * so there is nothing to lose: whatever goes wrong, the shard is cleared and is as empty as before. Its log and its
 * vote are not involved.
 *
 * Invariants:
 * 1. The intent record is durable before the first pair is written, and is deleted only with the position (`commit`) or
 *    after the last pair is cleared. So a restart finds either the whole state, or pairs that it knows to clear.
 * 2. The shard applies no entry until the preload is undone. An entry aborts the preload, and waits.
 * 3. The pairs are written before the snapshot's checksum is known. So only keys that clearing the shard would remove
 *    are accepted, and a defective snapshot cannot touch another shard.
 */
import { type Pacer, RingraftError, systemBucketId } from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { type Arc, bucketOfDataKey, dataHeaderBytes, isDataKey, isOnArc, ringOfDataKey } from '../records/keys.js';
import { rangesOfShard } from '../records/ranges.js';
import type { ShardState } from '../shards/shard-state.js';
import { preloadIntent, writeIntent } from './snapshot-install.js';
import { SnapshotParser } from './snapshot-parser.js';
import { parseInSlices, SnapshotWriter } from './snapshot-writer.js';

export type PreloadParts = {
  readonly engine: Engine;
  readonly shard: ShardState;
  readonly indexes: KnownIndexes;
  /** Removes everything of the shard but its intent record. Rejects once the store is closed. */
  readonly clear: () => Promise<void>;
  /** Called once, when the preload is committed or undone. */
  readonly onOver: () => void;
  readonly onFailure: (error: Error) => void;
};

export class SnapshotPreload {
  private state: 'loading' | 'committing' | 'undoing' | 'over' = 'loading';
  private readonly arc: Arc;
  /** The shard's ranges other than its data. */
  private readonly ranges: readonly EngineRange[];
  private readonly writer: SnapshotWriter;
  private readonly parser = new SnapshotParser((key, value) => this.put(key, value));
  /** Serializes the use of the engine, and never rejects. */
  private steps: Promise<void> = Promise.resolve();

  /** The shard must have applied nothing, and must not be applying. */
  constructor(private readonly parts: PreloadParts) {
    const { engine, shard, indexes, clear } = parts;
    this.arc = shard.arc;
    this.ranges = rangesOfShard(shard.shardId, shard.arc, []);
    this.writer = new SnapshotWriter(engine, shard.shardId, indexes);
    shard.isApplying = true;
    shard.isLeaving = true;
    // The arc may hold what an interrupted installation of a split-off half has left.
    this.steps = this.orFail(writeIntent(engine, shard.shardId, preloadIntent).then(clear)).catch(() => {});
  }

  /** Whether the engine may hold a part of the snapshot, so that the shard must not be read. */
  get isActive(): boolean {
    return this.state !== 'over';
  }

  /** Takes the next bytes of the snapshot. Rejects if they are damaged or the preload was aborted. */
  add(bytes: Buffer, work: Pacer): Promise<void> {
    return this.inTurn(async () => {
      this.checkLoading();
      await parseInSlices(this.parser, bytes, work);
      await this.orFail(this.writer.writeIfFull(work));
    });
  }

  /** Throws unless the expected snapshot has arrived whole, and the preload was not aborted. */
  verify(expected: SnapshotMetadata): void {
    this.checkLoading();
    this.parser.end(this.parts.shard.shardId, expected);
    this.writer.checkPosition();
  }

  /** Durably makes the snapshot the shard's state. The caller must load it, because the `ShardState` is obsolete. */
  async commit(expected: SnapshotMetadata, work: Pacer): Promise<void> {
    this.verify(expected);
    this.state = 'committing';
    await this.inTurn(async () => {
      await this.writer.commit(work);
      this.parts.shard.isApplying = false;
      this.end();
    });
  }

  /** Clears the shard in the background, unless the snapshot is being committed. Safe to repeat. */
  abort(): void {
    if (this.state !== 'loading') return;
    this.state = 'undoing';
    this.inTurn(() => this.undo()).catch((error: Error) => this.parts.onFailure(error));
  }

  /** Resolves once the preload does not use the engine, until the next call. */
  untilIdle(): Promise<void> {
    return this.steps.then(() => this.writer.untilWritten()).catch(() => {});
  }

  private async undo(): Promise<void> {
    const { engine, shard, clear } = this.parts;
    await this.writer.untilWritten();
    await clear();
    await writeIntent(engine, shard.shardId);
    shard.isLeaving = false;
    this.end();
    shard.resumeApplying();
  }

  private end(): void {
    this.state = 'over';
    this.parts.onOver();
  }

  private put(key: Buffer, value: Buffer): void {
    const isOwn = isDataKey(key)
      ? key.length >= dataHeaderBytes &&
        bucketOfDataKey(key) !== systemBucketId &&
        isOnArc(ringOfDataKey(key), this.arc)
      : this.ranges.findLast(({ gte, lt }) => key.compare(gte) >= 0 && key.compare(lt) < 0) !== undefined;
    if (!isOwn) throw new RingraftError('CORRUPT', 'the snapshot holds a key of another shard');
    this.writer.put(key, value);
  }

  private checkLoading(): void {
    if (this.state !== 'loading') throw new RingraftError('CONFLICT', 'the replica no longer waits for this snapshot');
  }

  private inTurn(step: () => Promise<void>): Promise<void> {
    const done = this.steps.then(step);
    this.steps = done.catch(() => {});
    return done;
  }

  /** A failure of the engine stops the node, and the next start undoes the preload. */
  private orFail(work: Promise<void>): Promise<void> {
    return work.catch((error: Error) => {
      this.state = 'undoing';
      this.parts.onFailure(error);
      throw error;
    });
  }
}
