/**
 * Replaces a shard's whole state in the engine, with a snapshot or with nothing.
 *
 * Invariant: afterwards the cache holds nothing that was read from the shard before the replacement ended, and all
 * buckets of the new state are known.
 */
import {
  BackgroundPacer,
  type Clock,
  DebtThrottle,
  emptyBytes,
  type ForegroundCounter,
  firstFeatureLevel,
  type Pacer,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { writeBatch } from '../records/ranges.js';
import type { LocalBuckets } from '../shards/local-buckets.js';
import { encodePosition, encodeStoredArc } from '../shards/shard-records.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { InheritedSessions } from '../splits/inherited-sessions.js';
import type { ValueReader } from '../values/value-reader.js';
import type { SnapshotFiles } from './snapshot-files.js';
import {
  clearShard,
  type InstallDeps,
  installSnapshot,
  preloadIntent,
  resumeInstall,
  setOrClearInstallIntent,
} from './snapshot-install.js';
import { SnapshotPreload } from './snapshot-preload.js';

/** The path of a staged file, or a preload that has the whole snapshot. */
export type ReceivedSnapshot = string | SnapshotPreload;

export type StateReplacerDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly files: SnapshotFiles;
  readonly reader: ValueReader;
  readonly pipeline: WritePipeline;
  readonly buckets: LocalBuckets;
  readonly indexes: KnownIndexes;
  readonly inheritedSessions: Pick<InheritedSessions, 'finish'>;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly foregroundActivity: ForegroundCounter;
  readonly onFailure: (error: Error) => void;
};

type ShardWithArc = Pick<ShardState, 'shardId' | 'arc'>;

export class StateReplacer {
  private readonly preloads = new Map<ShardId, SnapshotPreload>();
  /** The shards that are being removed, each with the pacer of its removal. */
  private readonly removalPacers = new Map<ShardId, Pacer>();
  /** Slows preloads only. While a staged snapshot is installed, the replica serves nothing and its log piles up. */
  private readonly throttle: DebtThrottle;
  private isStopped = false;
  /** The slices of work that installations and preloads have done. It rises for as long as one of them advances. */
  completedWorkSlices = 0;

  constructor(private readonly deps: StateReplacerDeps) {
    this.throttle = new DebtThrottle(deps.clock, () => deps.engine.compactionDebt?.()?.isBehind === true);
  }

  get isRemovingAnyShard(): boolean {
    return this.removalPacers.size > 0;
  }

  /** Starts a preload. Returns undefined unless the shard is empty and idle: the snapshot must then be staged. */
  preload(shardId: ShardId): SnapshotPreload | undefined {
    const { engine, indexes, shards, pipeline, reader } = this.deps;
    const shard = shards.get(shardId);
    if (shard === undefined || shardId === systemShardId || this.isStopped) return undefined;
    if (shard.appliedIndex > 0 || shard.isApplying || shard.isInTransition || shard.needsSnapshot) return undefined;
    pipeline.cancelStrayDeletions();
    const { arc } = shard;
    const replacement = reader.beginReplacing((name) => isOfShard(name, { shardId, arc }));
    const preload = new SnapshotPreload({
      engine,
      shard,
      indexes,
      throttle: this.throttle,
      clear: () => this.clearPreloaded(shard),
      onFinished: () => {
        replacement.end();
        this.preloads.delete(shardId);
      },
      onFailure: (error) => {
        if (!this.isStopped) this.deps.onFailure(error);
      },
    });
    this.preloads.set(shardId, preload);
    return preload;
  }

  private async clearPreloaded(shard: ShardWithArc): Promise<void> {
    const pacer = this.createPacer();
    const yieldOrAbort = (): Promise<void> =>
      this.isStopped ? Promise.reject(new RingraftError('CLOSED', 'the store is closed')) : pacer.pace();
    await this.deps.buckets.discover();
    await this.withReplacement(shard, clearShard, { pace: yieldOrAbort });
  }

  /** Called before entries are applied to the shard. Hot path. */
  abortPreload(shardId: ShardId): void {
    if (this.preloads.size > 0) this.preloads.get(shardId)?.abort();
  }

  /** Resolves once no preload uses the engine. The next start undoes those that are unfinished. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.throttle.close();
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
    shard.isInTransition = true;
    await shard.untilApplied(this.deps.clock);
    await new Promise<void>((resolve) => this.deps.pipeline.whenWritten(shard, resolve));
  }

  /** See `installSnapshot` and `SnapshotPreload.commit`. The shard must not apply anything meanwhile. */
  async install(shard: ShardState, snapshot: ReceivedSnapshot, expected: SnapshotMetadata): Promise<void> {
    if (typeof snapshot !== 'string') {
      await snapshot.commit(expected, this.createPacer());
      await this.deps.buckets.discover();
      return;
    }
    this.deps.pipeline.cancelStrayDeletions();
    try {
      await this.quiesce(shard);
      await this.installStaged(shard, snapshot, expected);
    } finally {
      shard.isInTransition = false;
    }
  }

  private installStaged(shard: ShardState, path: string, expected: SnapshotMetadata): Promise<void> {
    return this.withReplacement(shard, (deps) => installSnapshot(deps, path, expected));
  }

  /** Whether a removal of the shard, an installation or a preload has started and not finished. */
  async hasUnfinishedReplacement(shardId: ShardId): Promise<boolean> {
    return (await this.readInstallIntent(shardId)) !== undefined;
  }

  /** Whether a preload of the shard has started, and is neither committed nor undone. */
  async hasUnfinishedPreload(shardId: ShardId): Promise<boolean> {
    return (await this.readInstallIntent(shardId))?.equals(preloadIntent) === true;
  }

  private async readInstallIntent(shardId: ShardId): Promise<Buffer | undefined> {
    return (await readAllOrThrow(this.deps.engine, [systemKey(shardId, SystemKind.Installing)]))[0];
  }

  /** See `resumeInstall`. */
  resume(shard: ShardState): Promise<boolean> {
    return this.withReplacement(shard, resumeInstall);
  }

  /**
   * Marks a shard that is about to be removed, with an intent record that names no snapshot. Its position is deleted
   * first, so after a crash only this record shows that data is left.
   */
  markRemoval(shardId: ShardId, pacer: Pacer = new BackgroundPacer(this.deps.clock)): Promise<void> {
    this.removalPacers.set(shardId, pacer);
    const batch = this.deps.engine.batch();
    batch.put(systemKey(shardId, SystemKind.Installing), emptyBytes);
    return writeBatch(batch, false);
  }

  /** Durably removes everything of the shard, and abandons an installation that a crash interrupted. */
  async clear(shard: ShardWithArc): Promise<void> {
    try {
      await this.withReplacement(shard, clearShard, this.removalPacers.get(shard.shardId));
    } finally {
      this.removalPacers.delete(shard.shardId);
    }
    await setOrClearInstallIntent(this.deps.engine, shard.shardId);
  }

  /**
   * Durably gives a shard that is not open an empty state, as if `snapshot` had been installed. `isFromSplit` means that its
   * arc comes from a split.
   */
  async createEmptyState(
    shard: ShardWithArc,
    { index, term, configuration }: SnapshotMetadata,
    isFromSplit: boolean,
  ): Promise<void> {
    await this.clear(shard);
    const position = {
      appliedIndex: index,
      appliedTerm: term,
      configuration,
      revision: 0,
      timeMs: 0,
      sessionTimeMs: 0,
    };
    const batch = this.deps.engine.batch();
    batch.put(
      systemKey(shard.shardId, SystemKind.Position),
      encodePosition({ ...position, featureLevel: firstFeatureLevel }),
    );
    if (isFromSplit)
      batch.put(systemKey(shard.shardId, SystemKind.Arc), encodeStoredArc({ ...shard.arc, keepsOutcomesUntilMs: 0 }));
    await writeBatch(batch, true);
  }

  private createPacer(): Pacer {
    const pacer = new BackgroundPacer(this.deps.clock, 'snapshot', this.deps.foregroundActivity);
    return {
      pace: () => {
        this.completedWorkSlices++;
        return pacer.pace();
      },
    };
  }

  private async withReplacement<T>(
    shard: ShardWithArc,
    replace: (deps: InstallDeps) => Promise<T>,
    pacer = this.createPacer(),
  ): Promise<T> {
    const { engine, files, reader, buckets, indexes } = this.deps;
    const { shardId, arc } = shard;
    const replacement = reader.beginReplacing((name) => isOfShard(name, { shardId, arc }));
    const onCleared = replacement.forget;
    try {
      await this.deps.inheritedSessions.finish(shardId);
      const bucketIds = await buckets.existingBucketsOf({ shardId });
      return await replace({ engine, files, shardId, arc, bucketIds, indexes, pacer, onCleared });
    } finally {
      await buckets.discover();
      replacement.end();
    }
  }
}
