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
  BackgroundWork,
  type BucketId,
  type Clock,
  messageOf,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import { parseSource } from '../../../protocol/indexes/index.js';
import type { Engine } from '../../engine/index.js';
import { allFieldKeys, type FieldIndex, fieldKey, fieldRange, indexOfFieldKey } from '../indexes/field-keys.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { notBegun, type ShardIndex, ShardIndexes } from '../indexes/shard-indexes.js';
import { UniqueFields } from '../indexes/unique-fields.js';
import { isUnreadable, readAllSoundly } from '../records/isolated-reads.js';
import { clearRange, firstKey, writeBatch } from '../records/ranges.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { builtPart, IndexBuilder } from './index-builder.js';

const noUniqueFields = new UniqueFields();

export type IndexKeeperParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly damage: DamagedShards;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly known: KnownIndexes;
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly onFailure: (error: Error) => void;
};

/** The definition record of an index is `kept` followed by the indexed expression, or the marker `dropped`. */
const kept = '+';
const dropped = Buffer.from('-');

type Building = { readonly shard: ShardState; readonly building: ShardIndex };

export class IndexKeeper {
  /** The indexes in the cluster map. Undefined until `use` is called. */
  private wanted: ReadonlyMap<number, FieldIndex> | undefined;
  private epoch = 0;
  /** Dropped indexes that still have entries in the engine. */
  private readonly leaving = new Map<number, Pick<FieldIndex, 'bucketId' | 'id'>>();
  private readonly builder: IndexBuilder;
  private running: Promise<void> | undefined;
  /** Indexes whose build hit damaged data. Their shards are going to be replaced. */
  private readonly unreadable = new WeakSet<ShardIndex>();
  /** The builds that were outstanding at the last search. The next one is at the end. */
  private readonly due: Building[] = [];
  private stopped = false;

  constructor(private readonly parts: IndexKeeperParts) {
    this.builder = new IndexBuilder(parts);
  }

  /** Discovers the indexes that are in the engine. */
  async find(): Promise<void> {
    const { engine, known, damage } = this.parts;
    try {
      for (let gte: Buffer = allFieldKeys.gte; ; ) {
        const first = await firstKey(engine, { gte, lt: allFieldKeys.lt, keysOnly: true });
        if (first === undefined) return;
        const index = indexOfFieldKey(first);
        const [record] = await readAllSoundly(engine, [fieldKey(index)]);
        const text = record?.toString() ?? '';
        if (text.startsWith(kept)) known.add({ ...index, on: text.slice(1), source: parseSource(text.slice(1)) });
        else this.leaving.set(index.id, index);
        gte = fieldRange(index).lt;
      }
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      damage.noteIndex(messageOf(error));
    }
  }

  /** Sets the indexes of the cluster map of this epoch. Returns at once. */
  use(indexes: readonly FieldIndex[], epoch: number): void {
    if (epoch < this.epoch || this.parts.damage.index !== undefined) return;
    this.epoch = epoch;
    this.wanted = new Map(indexes.map((index) => [index.id, index]));
    for (const shard of this.parts.shards.values()) this.complete(shard);
    this.wake();
  }

  /** Called when a shard has been opened and its stored indexes are loaded. */
  adopt(shard: ShardState): void {
    if (this.wanted !== undefined && this.parts.damage.index === undefined) this.complete(shard);
    if (shard.indexes?.isChanged === true) this.record(shard);
    this.wake();
  }

  /** The share of a shard that an index covers, from 0 to 1. Undefined if the shard does not maintain the index. */
  builtPartOf(shardId: ShardId, index: Pick<FieldIndex, 'bucketId' | 'id'>): number | undefined {
    const shard = this.parts.shards.get(shardId);
    const found = shard?.indexes?.find(index);
    return shard === undefined || found === undefined ? undefined : builtPart(found, shard.arc);
  }

  /** The unique indexes that the shard's log has declared. */
  uniqueFieldsIn(shardId: ShardId): UniqueFields {
    return this.parts.shards.get(shardId)?.uniqueFields ?? noUniqueFields;
  }

  /**
   * For each index on this node: its average build progress over the shards, from 0 to 1, and whether all shards
   * enforce its uniqueness.
   */
  get progress(): readonly IndexState[] {
    const shards = [...this.parts.shards.values()].filter(({ shardId }) => shardId !== systemShardId);
    const partOf = (index: FieldIndex): number =>
      shards.reduce((sum, { shardId }) => sum + (this.builtPartOf(shardId, index) ?? 0), 0) / shards.length;
    return Array.from(this.parts.known.all(), (index) => ({
      id: index.id,
      part: shards.length === 0 ? 1 : partOf(index),
      ...(shards.length > 0 && shards.every((shard) => keepsUnique(shard, index)) ? { isUnique: true } : {}),
    }));
  }

  /** Resolves once the keeper no longer uses the engine. Remaining work resumes after the next start. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.builder.stop();
    await this.running;
  }

  private wake(): void {
    if (this.stopped || this.running !== undefined || !this.hasWork) return;
    this.running = this.run()
      .catch((error: unknown) => {
        if (!this.stopped) this.parts.onFailure(error instanceof Error ? error : new Error(String(error)));
        this.stopped = true;
      })
      .finally(() => {
        this.running = undefined;
        this.wake();
      });
  }

  private get hasWork(): boolean {
    return (
      this.leaving.size > 0 || this.unwanted !== undefined || this.unknown !== undefined || this.next !== undefined
    );
  }

  private async run(): Promise<void> {
    await new Promise<void>((resolve) => this.parts.clock.defer(resolve));
    while (!this.stopped && this.hasWork) {
      const { unwanted, unknown, next } = this;
      const [left] = this.leaving.values();
      if (unwanted !== undefined) await this.drop(unwanted);
      else if (unknown !== undefined) await this.begin(unknown);
      else if (next !== undefined) await this.build(next);
      else if (left !== undefined) await this.clear(left);
    }
  }

  /**
   * An index that is missing from the cluster map. An index whose id is above the map's epoch belongs to a later map,
   * and is kept.
   */
  private get unwanted(): FieldIndex | undefined {
    const { wanted, epoch } = this;
    if (wanted === undefined) return undefined;
    for (const index of this.parts.known.all()) if (index.id <= epoch && !wanted.has(index.id)) return index;
    return undefined;
  }

  private get unknown(): FieldIndex | undefined {
    for (const index of this.wanted?.values() ?? []) {
      if (!this.parts.known.has(index) && !this.leaving.has(index.id)) return index;
    }
    return undefined;
  }

  /**
   * The next index build to advance. All shards and indexes are searched only when `due` is empty, not for every step
   * of a build.
   */
  private get next(): Building | undefined {
    const { shards } = this.parts;
    const isDue = ({ shard, building }: Building): boolean =>
      building.upTo !== undefined && !shard.isLeaving && !shard.isStuck && !this.unreadable.has(building);
    while (this.due.length > 0) {
      const last = this.due.at(-1) as Building;
      const { shard, building } = last;
      if (isDue(last) && shards.get(shard.shardId) === shard && shard.indexes?.find(building.index) === building)
        return last;
      this.due.pop();
    }
    for (const shard of shards.values()) {
      for (const building of shard.indexes?.all() ?? [])
        if (isDue({ shard, building })) this.due.push({ shard, building });
    }
    return this.due.reverse().at(-1);
  }

  private async begin(index: FieldIndex): Promise<void> {
    const { engine, known, shards, sync } = this.parts;
    await sync();
    const batch = engine.batch();
    batch.put(fieldKey(index), Buffer.from(kept + index.on));
    await writeBatch(batch, false);
    known.add(index);
    for (const shard of shards.values()) this.complete(shard);
  }

  /**
   * Adds the missing indexes to a shard. It waits for an apply in progress, whose prefetch did not account for them.
   */
  private complete(shard: ShardState): void {
    if (shard.shardId === systemShardId) return;
    const add = (): void => {
      if (shard.isLeaving) return;
      for (const index of this.parts.known.all()) {
        const isWanted = this.wanted?.has(index.id) === true && !shard.hasDropped(index.bucketId);
        if (!isWanted || shard.indexes?.find(index) !== undefined) continue;
        shard.indexes ??= new ShardIndexes();
        shard.indexes.add(index, shard.appliedIndex === 0 ? undefined : notBegun);
      }
      this.wake();
    };
    if (shard.isApplying) shard.queue.push(add);
    else add();
  }

  private async build({ shard, building }: Building): Promise<void> {
    const { shards, damage } = this.parts;
    const goesOn = (): boolean =>
      !this.stopped &&
      !shard.isLeaving &&
      shards.get(shard.shardId) === shard &&
      shard.indexes?.find(building.index) === building;
    try {
      await this.builder.buildNext(shard, building, goesOn);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.unreadable.add(building);
      damage.note(shard.shardId, messageOf(error));
    }
  }

  private async drop(index: FieldIndex): Promise<void> {
    const { engine, known, shards, sync } = this.parts;
    const batch = engine.batch();
    batch.put(fieldKey(index), dropped);
    await writeBatch(batch, true);
    this.leaving.set(index.id, index);
    known.remove(index);
    for (const shard of shards.values()) {
      if (shard.indexes?.find(index) === undefined) continue;
      shard.indexes.remove(index);
      this.record(shard);
    }
    await sync();
  }

  /**
   * Has the shard's list of indexes written with the next batch. A shard that has applied nothing has no such record.
   */
  private record(shard: ShardState): void {
    if (shard.appliedIndex > 0 && !shard.isLeaving) this.parts.pipeline.touch(shard);
  }

  private async clear(index: Pick<FieldIndex, 'bucketId' | 'id'>): Promise<void> {
    const { engine, clock } = this.parts;
    const goesOn = (): boolean => !this.stopped;
    await clearRange(
      engine,
      { ...fieldRange(index) },
      { work: new BackgroundWork(clock), onCleared: () => {}, goesOn },
    );
    if (this.stopped) return;
    const batch = engine.batch();
    batch.delete(fieldKey(index));
    await writeBatch(batch, false);
    this.leaving.delete(index.id);
  }
}

type IndexState = { readonly id: number; readonly part: number; readonly isUnique?: boolean };

/**
 * Whether the shard enforces the index's uniqueness. A transaction that locked keys before the rule was logged was not
 * checked against it.
 */
function keepsUnique({ uniqueFields, transactions }: ShardState, { bucketId, id }: FieldIndex): boolean {
  const rule = uniqueFields.find(bucketId);
  if (rule?.indexes.some((index) => index.id === id) !== true) return false;
  for (const { lock } of transactions.locks) if (lock.sinceMs <= rule.sinceMs) return false;
  return true;
}

/** The secondary indexes of the buckets of a cluster map. */
export const wantedIndexes = (
  buckets: readonly {
    readonly id: BucketId;
    readonly isRemoved: boolean;
    readonly indexes?: readonly { readonly id: number; readonly on: string }[];
  }[],
): readonly FieldIndex[] =>
  buckets.flatMap(({ id: bucketId, isRemoved, indexes = [] }) =>
    isRemoved ? [] : indexes.map(({ id, on }) => ({ bucketId, id, on, source: parseSource(on) })),
  );
