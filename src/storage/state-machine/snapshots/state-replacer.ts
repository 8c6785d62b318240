/**
 * Replaces a shard's whole state in the engine, with a staged snapshot or with nothing.
 *
 * Invariant: afterwards the cache holds nothing that was read from the shard before the replacement ended, and all
 * buckets of the new state are known.
 */
import { BackgroundWork, type Clock, emptyBytes, firstFeatureLevel, type ShardId } from '../../../base/index.js';
import type { SnapshotMetadata } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { writeBatch } from '../records/ranges.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import { encodeKeptArc, encodePosition } from '../shards/shard-records.js';
import { isOfShard, type ShardState } from '../shards/shard-state.js';
import type { Reader } from '../values/reader.js';
import type { SnapshotFiles } from './snapshot-files.js';
import { clearShard, type InstallParts, installSnapshot, resumeInstall } from './snapshot-install.js';

export type StateReplacerParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly files: SnapshotFiles;
  readonly reader: Reader;
  readonly buckets: HeldBuckets;
  readonly indexes: KnownIndexes;
};

type Place = Pick<ShardState, 'shardId' | 'arc'>;

export class StateReplacer {
  constructor(private readonly parts: StateReplacerParts) {}

  /** See `installSnapshot`. The shard must not apply anything meanwhile. */
  install(shard: ShardState, path: string, expected: SnapshotMetadata): Promise<void> {
    return this.replacing(shard, (parts) => installSnapshot(parts, path, expected));
  }

  /** See `resumeInstall`. */
  resume(shard: ShardState): Promise<boolean> {
    return this.replacing(shard, resumeInstall);
  }

  /**
   * Marks a shard that is about to be removed, with an intent record that names no snapshot. Its position is deleted
   * first, so after a crash only this record shows that data is left.
   */
  markRemoval(shardId: ShardId): Promise<void> {
    const batch = this.parts.engine.batch();
    batch.put(systemKey(shardId, SystemKind.Installing), emptyBytes);
    return writeBatch(batch, false);
  }

  /** Durably removes everything of the shard, and abandons an installation that a crash interrupted. */
  async clear(shard: Place): Promise<void> {
    await this.replacing(shard, clearShard);
    const batch = this.parts.engine.batch();
    batch.delete(systemKey(shard.shardId, SystemKind.Installing));
    await writeBatch(batch, true);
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

  private async replacing<T>(shard: Place, replace: (parts: InstallParts) => Promise<T>): Promise<T> {
    const { engine, clock, files, reader, buckets, indexes } = this.parts;
    const { shardId, arc } = shard;
    const work = new BackgroundWork(clock);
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
