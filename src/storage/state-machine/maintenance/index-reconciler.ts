/**
 * Reconciles the secondary indexes of this node's shards with the cluster map. It builds new indexes and deletes the
 * entries of dropped ones, both in the background.
 *
 * Invariants:
 * 1. An index's definition record is in the engine before its first entry, and until its last entry is deleted.
 * 2. The drop of an index is durable before any shard stops maintaining it, so leftover entries are never mistaken for
 *    an index.
 * 3. By the time the drop marker is deleted, no shard's record lists the index any more.
 */
import {
  assert,
  BackgroundPacer,
  type BucketId,
  type Clock,
  messageOf,
  newestFeatureLevel,
  type ShardId,
  supports,
  systemShardId,
} from '../../../base/index.js';
import { parseIndexSource } from '../../../protocol/indexes/index.js';
import type { Engine } from '../../engine/index.js';
import { type FieldIndex, secondaryIndexKey, secondaryIndexRange } from '../indexes/field-keys.js';
import { activeDefinitionPrefix, droppedMarker, type KnownIndexes } from '../indexes/known-indexes.js';
import { buildNotStarted, type ShardIndex, ShardIndexes } from '../indexes/shard-indexes.js';
import { UniqueFields } from '../indexes/unique-fields.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { clearRange, writeBatch } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { builtFraction, IndexBuilder } from './index-builder.js';

const noUniqueFields = new UniqueFields();

export type IndexReconcilerDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly damagedShards: DamagedShards;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly knownIndexes: KnownIndexes;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly onFailure: (error: Error) => void;
};

type IndexBuild = { readonly shard: ShardState; readonly shardIndex: ShardIndex };

export class IndexReconciler {
  /** The indexes in the cluster map. Undefined until `setDesired` is called. */
  private desiredIndexes: ReadonlyMap<number, FieldIndex> | undefined;
  private mapEpoch = 0;
  private hasWholeLists = false;
  private readonly builder: IndexBuilder;
  private runPromise: Promise<void> | undefined;
  /** Indexes whose build hit damaged data. Their shards are going to be replaced. */
  private readonly unreadableBuilds = new WeakSet<ShardIndex>();
  /** The builds that were outstanding at the last search. The next one is at the end. */
  private readonly pendingBuilds: IndexBuild[] = [];
  private isStopped = false;

  constructor(private readonly deps: IndexReconcilerDeps) {
    this.builder = new IndexBuilder(deps);
  }

  /** Sets the indexes of the cluster map of this epoch and feature level. Returns at once. */
  setDesired(indexes: readonly FieldIndex[], mapEpoch: number, featureLevel = newestFeatureLevel): void {
    if (mapEpoch < this.mapEpoch || this.deps.damagedShards.indexDamage !== undefined) return;
    this.mapEpoch = mapEpoch;
    this.hasWholeLists = supports(featureLevel, 'wholeLists');
    this.desiredIndexes = new Map(indexes.map((index) => [index.id, index]));
    for (const shard of this.deps.shards.values()) this.addMissingIndexes(shard);
    this.wake();
  }

  /** Called when a shard has been opened and its stored indexes are loaded. */
  onShardOpened(shard: ShardState): void {
    if (this.desiredIndexes !== undefined && this.deps.damagedShards.indexDamage === undefined)
      this.addMissingIndexes(shard);
    if (shard.indexes?.isDirty === true) this.persistIndexList(shard);
    this.wake();
  }

  /** The share of a shard that an index covers, from 0 to 1. Undefined if the shard does not maintain the index. */
  builtFractionOf(shardId: ShardId, index: Pick<FieldIndex, 'bucketId' | 'id'>): number | undefined {
    const shard = this.deps.shards.get(shardId);
    const shardIndex = shard?.indexes?.find(index);
    return shard === undefined || shardIndex === undefined ? undefined : builtFraction(shardIndex, shard.arc);
  }

  /** The unique indexes that the shard's log has declared. */
  uniqueFieldsIn(shardId: ShardId): UniqueFields {
    return this.deps.shards.get(shardId)?.uniqueFields ?? noUniqueFields;
  }

  /**
   * For each index on this node: its average build progress over the shards, from 0 to 1, and the epoch of the oldest
   * rule if all shards enforce its uniqueness.
   */
  get progress(): readonly IndexBuildStatus[] {
    const shards = [...this.deps.shards.values()].filter(({ shardId }) => shardId !== systemShardId);
    const averageProgressOf = (index: FieldIndex): number =>
      shards.reduce((sum, { shardId }) => sum + (this.builtFractionOf(shardId, index) ?? 0), 0) / shards.length;
    const ruleEpochOf = ({ bucketId }: FieldIndex): number =>
      shards.reduce((min, { uniqueFields }) => Math.min(min, uniqueFields.find(bucketId)?.epoch ?? 0), Infinity);
    return Array.from(this.deps.knownIndexes.all(), (index) => ({
      id: index.id,
      part: shards.length === 0 ? 1 : averageProgressOf(index),
      ...(shards.length > 0 && shards.every((shard) => enforcesUniqueness(shard, index))
        ? { ruleEpoch: ruleEpochOf(index) }
        : {}),
    }));
  }

  /** Resolves once the reconciler no longer uses the engine. Remaining work resumes after the next start. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.builder.stop();
    await this.runPromise;
  }

  private wake(): void {
    if (this.isStopped || this.runPromise !== undefined || !this.hasWork) return;
    this.runPromise = this.run()
      .catch((error: unknown) => {
        if (!this.isStopped) this.deps.onFailure(error instanceof Error ? error : new Error(String(error)));
        this.isStopped = true;
      })
      .finally(() => {
        this.runPromise = undefined;
        this.wake();
      });
  }

  private get hasWork(): boolean {
    return (
      this.deps.knownIndexes.droppedIndexes.size > 0 ||
      this.nextIndexToDrop !== undefined ||
      this.nextIndexToCreate !== undefined ||
      this.nextBuild !== undefined
    );
  }

  private async run(): Promise<void> {
    await new Promise<void>((resolve) => this.deps.clock.defer(resolve));
    while (!this.isStopped && this.hasWork) {
      const { nextIndexToDrop, nextIndexToCreate, nextBuild } = this;
      const [indexToClear] = this.deps.knownIndexes.droppedIndexes.values();
      if (nextIndexToDrop !== undefined) await this.dropIndex(nextIndexToDrop);
      else if (nextIndexToCreate !== undefined) await this.createIndex(nextIndexToCreate);
      else if (nextBuild !== undefined) await this.buildNextRange(nextBuild);
      else if (indexToClear !== undefined) await this.clearEntries(indexToClear);
    }
  }

  /**
   * An index that is missing from the cluster map. An index whose id is above the map's epoch belongs to a later map,
   * and is kept.
   */
  private get nextIndexToDrop(): FieldIndex | undefined {
    const { desiredIndexes, mapEpoch } = this;
    if (desiredIndexes === undefined) return undefined;
    for (const index of this.deps.knownIndexes.all())
      if (index.id <= mapEpoch && !desiredIndexes.has(index.id)) return index;
    return undefined;
  }

  private get nextIndexToCreate(): FieldIndex | undefined {
    for (const index of this.desiredIndexes?.values() ?? []) {
      if (!this.deps.knownIndexes.has(index) && !this.deps.knownIndexes.droppedIndexes.has(index.id)) return index;
    }
    return undefined;
  }

  /**
   * The next index build to advance. All shards and indexes are searched only when `pendingBuilds` is empty, not for every step
   * of a build.
   */
  private get nextBuild(): IndexBuild | undefined {
    const { shards } = this.deps;
    const isDue = ({ shard, shardIndex }: IndexBuild): boolean =>
      shardIndex.builtUpTo !== undefined &&
      !shard.isInTransition &&
      !shard.isApplyHalted &&
      !this.unreadableBuilds.has(shardIndex);
    while (this.pendingBuilds.length > 0) {
      const lastBuild = this.pendingBuilds.at(-1) as IndexBuild;
      const { shard, shardIndex } = lastBuild;
      if (
        isDue(lastBuild) &&
        shards.get(shard.shardId) === shard &&
        shard.indexes?.find(shardIndex.index) === shardIndex
      )
        return lastBuild;
      this.pendingBuilds.pop();
    }
    for (const shard of shards.values()) {
      for (const shardIndex of shard.indexes?.all() ?? [])
        if (isDue({ shard, shardIndex })) this.pendingBuilds.push({ shard, shardIndex });
    }
    return this.pendingBuilds.reverse().at(-1);
  }

  private async createIndex(index: FieldIndex): Promise<void> {
    const { engine, knownIndexes, shards, sync } = this.deps;
    await sync();
    const batch = engine.batch();
    batch.put(secondaryIndexKey(index), Buffer.from(activeDefinitionPrefix + index.on));
    await writeBatch(batch, false);
    knownIndexes.add(index);
    for (const shard of shards.values()) this.addMissingIndexes(shard);
  }

  /**
   * Adds the missing indexes to a shard. It waits for an apply in progress, whose prefetch did not account for them.
   */
  private addMissingIndexes(shard: ShardState): void {
    if (shard.shardId === systemShardId) return;
    const add = (): void => {
      if (shard.isInTransition) return;
      for (const index of this.deps.knownIndexes.all()) {
        const isDesired = this.desiredIndexes?.has(index.id) === true && !shard.hasDropped(index.bucketId);
        if (!isDesired || shard.indexes?.find(index) !== undefined) continue;
        shard.indexes ??= new ShardIndexes();
        shard.indexes.add(
          index,
          shard.appliedIndex === 0 ? undefined : buildNotStarted,
          this.hasWholeLists ? 'whole' : 'truncated',
        );
      }
      if (this.hasWholeLists) shard.indexes?.extendLists();
      this.wake();
    };
    if (shard.isApplying) shard.applyQueue.push(add);
    else add();
  }

  private async buildNextRange({ shard, shardIndex }: IndexBuild): Promise<void> {
    const { shards, damagedShards } = this.deps;
    const shouldContinue = (): boolean =>
      !this.isStopped &&
      !shard.isInTransition &&
      shards.get(shard.shardId) === shard &&
      shard.indexes?.find(shardIndex.index) === shardIndex;
    try {
      await this.builder.buildNext(shard, shardIndex, shouldContinue);
      // A build that began before the level was raised is followed by a second one.
      if (this.hasWholeLists && shouldContinue()) shard.indexes?.extendLists();
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.unreadableBuilds.add(shardIndex);
      damagedShards.markDamaged(shard.shardId, messageOf(error));
    }
  }

  private async dropIndex(index: FieldIndex): Promise<void> {
    const { engine, knownIndexes, shards, sync } = this.deps;
    const batch = engine.batch();
    batch.put(secondaryIndexKey(index), droppedMarker);
    await writeBatch(batch, true);
    knownIndexes.droppedIndexes.set(index.id, index);
    knownIndexes.remove(index);
    for (const shard of shards.values()) {
      if (shard.indexes?.find(index) === undefined) continue;
      shard.indexes.remove(index);
      this.persistIndexList(shard);
    }
    await sync();
  }

  /**
   * Has the shard's list of indexes written with the next batch. A shard that has applied nothing has no such record.
   */
  private persistIndexList(shard: ShardState): void {
    if (shard.appliedIndex > 0 && !shard.isInTransition) this.deps.pipeline.markDirty(shard);
  }

  private async clearEntries(index: Pick<FieldIndex, 'bucketId' | 'id'>): Promise<void> {
    const { engine, clock } = this.deps;
    const shouldContinue = (): boolean => !this.isStopped;
    await clearRange(
      engine,
      { ...secondaryIndexRange(index) },
      { pacer: new BackgroundPacer(clock), onCleared: () => {}, shouldContinue },
    );
    if (this.isStopped) return;
    for (const { indexes } of this.deps.shards.values())
      assert(indexes?.find(index) === undefined, 'no shard may list an index whose drop marker is deleted');
    const batch = engine.batch();
    batch.delete(secondaryIndexKey(index));
    await writeBatch(batch, false);
    this.deps.knownIndexes.droppedIndexes.delete(index.id);
  }
}

type IndexBuildStatus = { readonly id: number; readonly part: number; readonly ruleEpoch?: number };

/**
 * Whether the shard enforces the index's uniqueness. A transaction that locked keys before the rule was logged was not
 * checked against it.
 */
function enforcesUniqueness({ uniqueFields, transactions }: ShardState, { bucketId, id }: FieldIndex): boolean {
  const rule = uniqueFields.find(bucketId);
  if (rule?.indexes.some((index) => index.id === id) !== true) return false;
  for (const { lock } of transactions.locks) if (lock.sinceMs <= rule.sinceMs) return false;
  return true;
}

/** The secondary indexes of the buckets of a cluster map. */
export const desiredIndexesOf = (
  buckets: readonly {
    readonly id: BucketId;
    readonly isRemoved: boolean;
    readonly indexes?: readonly { readonly id: number; readonly on: string }[];
  }[],
): readonly FieldIndex[] =>
  buckets.flatMap(({ id: bucketId, isRemoved, indexes = [] }) =>
    isRemoved ? [] : indexes.map(({ id, on }) => ({ bucketId, id, on, source: parseIndexSource(on) })),
  );
