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
import { assert, type BulkThrottle, type Pacer, RingraftError, systemBucketId } from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import {
  type Arc,
  bucketOfDataKey,
  dataHeaderBytes,
  isDataKey,
  isOnArc,
  ringPositionOfDataKey,
} from '../records/keys.js';
import { rangesOfShard } from '../records/ranges.js';
import type { ShardState } from '../shards/shard-state.js';
import { preloadIntent, setOrClearInstallIntent } from './snapshot-install.js';
import { SnapshotParser } from './snapshot-parser.js';
import { parseInSlices, SnapshotWriter } from './snapshot-writer.js';

export type PreloadDeps = {
  readonly engine: Engine;
  readonly shard: ShardState;
  readonly indexes: KnownIndexes;
  readonly throttle: BulkThrottle;
  /** Removes everything of the shard but its intent record. Rejects once the store is closed. */
  readonly clear: () => Promise<void>;
  /** Called once, when the preload is committed or undone. */
  readonly onFinished: () => void;
  readonly onFailure: (error: Error) => void;
};

export class SnapshotPreload {
  private state: 'loading' | 'committing' | 'undoing' | 'over' = 'loading';
  private readonly arc: Arc;
  /** The shard's ranges other than its data. */
  private readonly systemRanges: readonly EngineRange[];
  private readonly writer: SnapshotWriter;
  private readonly parser = new SnapshotParser((key, value) => this.put(key, value));
  /** Serializes the use of the engine, and never rejects. */
  private stepQueue: Promise<void> = Promise.resolve();

  /** The shard must have applied nothing, and must not be applying. */
  constructor(private readonly deps: PreloadDeps) {
    const { engine, shard, indexes, clear } = deps;
    this.arc = shard.arc;
    this.systemRanges = rangesOfShard(shard.shardId, shard.arc, []);
    this.writer = new SnapshotWriter(engine, shard.shardId, indexes);
    shard.isApplying = true;
    shard.isInTransition = true;
    // The arc may hold what an interrupted installation of a child shard has left.
    this.stepQueue = this.reportingFailure(
      setOrClearInstallIntent(engine, shard.shardId, preloadIntent).then(clear),
    ).catch(() => {});
  }

  /** Whether the engine may hold a part of the snapshot, so that the shard must not be read. */
  get isActive(): boolean {
    return this.state !== 'over';
  }

  /** Takes the next bytes of the snapshot. Rejects if they are damaged or the preload was aborted. */
  add(bytes: Buffer, pacer: Pacer): Promise<void> {
    return this.enqueue(async () => {
      await this.deps.throttle.acquire(bytes.length);
      this.throwUnlessLoading();
      await parseInSlices(this.parser, bytes, pacer);
      await this.reportingFailure(this.writer.writeIfFull(pacer));
    });
  }

  /** Throws unless the expected snapshot has arrived whole, and the preload was not aborted. */
  verify(expected: SnapshotMetadata): void {
    this.throwUnlessLoading();
    this.parser.end(this.deps.shard.shardId, expected);
    this.writer.requirePosition();
  }

  /** Durably makes the snapshot the shard's state. The caller must load it, because the `ShardState` is obsolete. */
  async commit(expected: SnapshotMetadata, pacer: Pacer): Promise<void> {
    this.verify(expected);
    assert(this.deps.shard.appliedIndex === 0, 'a shard must apply nothing while a snapshot is preloaded');
    this.state = 'committing';
    await this.enqueue(async () => {
      await this.writer.commit(pacer);
      this.deps.shard.isApplying = false;
      this.finish();
    });
  }

  /** Clears the shard in the background, unless the snapshot is being committed. Safe to repeat. */
  abort(): void {
    if (this.state !== 'loading') return;
    this.state = 'undoing';
    this.enqueue(() => this.undo()).catch((error: Error) => this.deps.onFailure(error));
  }

  /** Resolves once the preload does not use the engine, until the next call. */
  untilIdle(): Promise<void> {
    return this.stepQueue.then(() => this.writer.untilWritten()).catch(() => {});
  }

  private async undo(): Promise<void> {
    const { engine, shard, clear } = this.deps;
    await this.writer.untilWritten();
    await clear();
    await setOrClearInstallIntent(engine, shard.shardId);
    shard.isInTransition = false;
    this.finish();
    shard.resumeApplying();
  }

  private finish(): void {
    this.state = 'over';
    this.deps.onFinished();
  }

  private put(key: Buffer, value: Buffer): void {
    const belongsToShard = isDataKey(key)
      ? key.length >= dataHeaderBytes &&
        bucketOfDataKey(key) !== systemBucketId &&
        isOnArc(ringPositionOfDataKey(key), this.arc)
      : this.systemRanges.findLast(({ gte, lt }) => key.compare(gte) >= 0 && key.compare(lt) < 0) !== undefined;
    if (!belongsToShard) throw new RingraftError('CORRUPT', 'the snapshot holds a key of another shard');
    this.writer.put(key, value);
  }

  private throwUnlessLoading(): void {
    if (this.state !== 'loading') throw new RingraftError('CONFLICT', 'the replica no longer waits for this snapshot');
  }

  private enqueue(step: () => Promise<void>): Promise<void> {
    const stepPromise = this.stepQueue.then(step);
    this.stepQueue = stepPromise.catch(() => {});
    return stepPromise;
  }

  /** A failure of the engine stops the node, and the next start undoes the preload. */
  private reportingFailure(promise: Promise<void>): Promise<void> {
    return promise.catch((error: Error) => {
      this.state = 'undoing';
      this.deps.onFailure(error);
      throw error;
    });
  }
}
