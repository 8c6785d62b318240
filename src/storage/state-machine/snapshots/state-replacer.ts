/**
 * Replaces a shard's whole state in the engine, with a snapshot or with nothing.
 *
 * Invariant: afterwards the cache holds nothing that was read from the shard before the replacement ended, and all
 * buckets of the new state are known.
 */
import {
  BackgroundWork,
  type Clock,
  type Demand,
  emptyBytes,
  ForegroundPacer,
  firstFeatureLevel,
  type Pacer,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { readAllSoundly } from '../records/isolated-reads.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { writeBatch } from '../records/ranges.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import { encodeKeptArc, encodePosition } from '../shards/shard-records.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import type { SnapshotFiles } from './snapshot-files.js';
import {
  clearShard,
  type InstallParts,
  installSnapshot,
  preloadIntent,
  resumeInstall,
  writeIntent,
} from './snapshot-install.js';
import { SnapshotPreload } from './snapshot-preload.js';

/** The share of a busy node's time that sending, receiving or installing a snapshot keeps. */
export const minSnapshotShare = 0.2;

/** The path of a staged file, or a preload that has the whole snapshot. */
export type ReceivedSnapshot = string | SnapshotPreload;

export type StateReplacerParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly files: SnapshotFiles;
  readonly reader: Reader;
  readonly pipeline: WritePipeline;
  readonly buckets: HeldBuckets;
  readonly indexes: KnownIndexes;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly demand: Demand;
  readonly onFailure: (error: Error) => void;
};

type Place = Pick<ShardState, 'shardId' | 'arc'>;

export class StateReplacer {
  private readonly preloads = new Map<ShardId, SnapshotPreload>();
  /** The shards that are being removed, each with the pacer of its removal. */
  private readonly removing = new Map<ShardId, Pacer>();
  private isStopped = false;
  /** The slices of work that installations and preloads have done. It rises for as long as one of them advances. */
  slices = 0;

  constructor(private readonly parts: StateReplacerParts) {}

  get isRemoving(): boolean {
    return this.removing.size > 0;
  }

  /** Starts a preload. Returns undefined unless the shard is empty and idle: the snapshot must then be staged. */
  preload(shardId: ShardId): SnapshotPreload | undefined {
    const { engine, indexes, shards, pipeline, reader } = this.parts;
    const shard = shards.get(shardId);
    if (shard === undefined || shardId === systemShardId || this.isStopped) return undefined;
    if (shard.appliedIndex > 0 || shard.isApplying || shard.isLeaving || shard.needsSnapshot) return undefined;
    pipeline.keepStrays();
    const { arc } = shard;
    const uncached = reader.beginReplacing((name) => isOfShard(name, { shardId, arc }));
    const preload = new SnapshotPreload({
      engine,
      shard,
      indexes,
      clear: () => this.clearPreloaded(shard),
      onOver: () => {
        uncached.end();
        this.preloads.delete(shardId);
      },
      onFailure: (error) => {
        if (!this.isStopped) this.parts.onFailure(error);
      },
    });
    this.preloads.set(shardId, preload);
    return preload;
  }

  private async clearPreloaded(shard: Place): Promise<void> {
    const pacer = this.pacer();
    const rest = (): Promise<void> =>
      this.isStopped ? Promise.reject(new RingraftError('CLOSED', 'the store is closed')) : pacer.rest();
    await this.parts.buckets.find();
    await this.replacing(shard, clearShard, { rest });
  }

  /** Called before entries are applied to the shard. Hot path. */
  abortPreload(shardId: ShardId): void {
    if (this.preloads.size > 0) this.preloads.get(shardId)?.abort();
  }

  /** Resolves once no preload uses the engine. The next start undoes those that are unfinished. */
  async stop(): Promise<void> {
    this.isStopped = true;
    for (const preload of [...this.preloads.values()]) {
      preload.abort();
      await preload.untilIdle();
    }
  }

  /** Marks the shard as leaving, and resolves once nothing else writes to it. */
  async quiesce(shard: ShardState): Promise<void> {
    const preload = this.preloads.get(shard.shardId);
    if (preload !== undefined) {
      preload.abort();
      await preload.untilIdle();
      if (preload.isActive) throw new RingraftError('CLOSED', 'a preloaded snapshot could not be cleared');
    }
    shard.isLeaving = true;
    await shard.untilApplied(this.parts.clock);
    await new Promise<void>((resolve) => this.parts.pipeline.whenWritten(shard, resolve));
  }

  /** See `installSnapshot` and `SnapshotPreload.commit`. The shard must not apply anything meanwhile. */
  async install(shard: ShardState, snapshot: ReceivedSnapshot, expected: SnapshotMetadata): Promise<void> {
    if (typeof snapshot !== 'string') {
      await snapshot.commit(expected, this.pacer());
      await this.parts.buckets.find();
      return;
    }
    this.parts.pipeline.keepStrays();
    try {
      await this.quiesce(shard);
      await this.installStaged(shard, snapshot, expected);
    } finally {
      shard.isLeaving = false;
    }
  }

  private installStaged(shard: ShardState, path: string, expected: SnapshotMetadata): Promise<void> {
    return this.replacing(shard, (parts) => installSnapshot(parts, path, expected));
  }

  /** Whether a removal of the shard, an installation or a preload has started and not finished. */
  async isInterrupted(shardId: ShardId): Promise<boolean> {
    return (await this.intentOf(shardId)) !== undefined;
  }

  /** Whether a preload of the shard has started, and is neither committed nor undone. */
  async isPreloaded(shardId: ShardId): Promise<boolean> {
    return (await this.intentOf(shardId))?.equals(preloadIntent) === true;
  }

  private async intentOf(shardId: ShardId): Promise<Buffer | undefined> {
    return (await readAllSoundly(this.parts.engine, [systemKey(shardId, SystemKind.Installing)]))[0];
  }

  /** See `resumeInstall`. */
  resume(shard: ShardState): Promise<boolean> {
    return this.replacing(shard, resumeInstall);
  }

  /**
   * Marks a shard that is about to be removed, with an intent record that names no snapshot. Its position is deleted
   * first, so after a crash only this record shows that data is left.
   */
  markRemoval(shardId: ShardId, work: Pacer = new BackgroundWork(this.parts.clock)): Promise<void> {
    this.removing.set(shardId, work);
    const batch = this.parts.engine.batch();
    batch.put(systemKey(shardId, SystemKind.Installing), emptyBytes);
    return writeBatch(batch, false);
  }

  /** Durably removes everything of the shard, and abandons an installation that a crash interrupted. */
  async clear(shard: Place): Promise<void> {
    try {
      await this.replacing(shard, clearShard, this.removing.get(shard.shardId));
    } finally {
      this.removing.delete(shard.shardId);
    }
    await writeIntent(this.parts.engine, shard.shardId);
  }

  /**
   * Durably gives a shard that is not open an empty state, as if `snapshot` had been installed. `isCut` means that its
   * arc comes from a split.
   */
  async beginEmpty(shard: Place, { index, term, configuration }: SnapshotMetadata, isCut: boolean): Promise<void> {
    await this.clear(shard);
    const position = {
      appliedIndex: index,
      appliedTerm: term,
      configuration,
      revision: 0,
      timeMs: 0,
      sessionTimeMs: 0,
    };
    const batch = this.parts.engine.batch();
    batch.put(
      systemKey(shard.shardId, SystemKind.Position),
      encodePosition({ ...position, featureLevel: firstFeatureLevel }),
    );
    if (isCut)
      batch.put(systemKey(shard.shardId, SystemKind.Arc), encodeKeptArc({ ...shard.arc, keepsOutcomesUntilMs: 0 }));
    await writeBatch(batch, true);
  }

  private pacer(): Pacer {
    const pacer = new ForegroundPacer(this.parts.clock, this.parts.demand, minSnapshotShare);
    return {
      rest: () => {
        this.slices++;
        return pacer.rest();
      },
    };
  }

  private async replacing<T>(
    shard: Place,
    replace: (parts: InstallParts) => Promise<T>,
    work = this.pacer(),
  ): Promise<T> {
    const { engine, files, reader, buckets, indexes } = this.parts;
    const { shardId, arc } = shard;
    const replacement = reader.beginReplacing((name) => isOfShard(name, { shardId, arc }));
    const onCleared = replacement.forget;
    try {
      const bucketIds = await buckets.seen({ shardId });
      return await replace({ engine, files, shardId, arc, bucketIds, indexes, work, onCleared });
    } finally {
      await buckets.find();
      replacement.end();
    }
  }
}
