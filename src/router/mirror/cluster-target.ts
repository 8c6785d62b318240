/**
 * The mirror bucket in this cluster. Its progress is stored per shard, in keys of `mirrorsBucket` that share a shard
 * with the data (`progress-keys.ts`). An instance knows the shards of one cluster map, and may be outgrown by a split.
 *
 * Invariants:
 * 1. A shard accepts a mirror's changes only together with a progress key in that shard. So a half that has lost its
 *    progress key in a split accepts nothing from an instance that does not know the split.
 * 2. Such a half starts with a copy of the record of the shard that was split. That record is first marked with the new
 *    layout, and an instance with an older layout neither reads nor overwrites a marked record. So the copy is current.
 */
import { type Clock, isRingraftError, RingraftError } from '../../base/index.js';
import { arcIndexAt, ringHash } from '../../protocol/ring/index.js';
import { type ClusterMap, generationOf, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import type { CopyStep, RouterParts } from '../index.js';
import { decodeProgress, encodeProgress, type MirrorProgress, type MirrorShardLayout, noProgress } from './progress.js';
import { progressKeysOf } from './progress-keys.js';
import {
  type KeyWithRevision,
  type MirroredChange,
  MirrorSupersededError,
  type MirrorTarget,
  type StoredProgress,
} from './target.js';

export type LocalMirrorTargetDeps = {
  readonly clock: Clock;
  readonly client: Pick<RouterParts, 'get' | 'transact' | 'scan' | 'restoreMany' | 'bucketNamed' | 'map' | 'ordered'>;
  readonly map: ClusterMap;
  readonly bucket: MapBucket;
};

const keysPerPage = 1000;

/** A shard was split since the target was created. The work must start again with a newer map. */
export class ShardLayoutChangedError extends MirrorSupersededError {
  constructor() {
    super('a shard of the mirror was split');
  }
}

const layoutOf = (map: ClusterMap): MirrorShardLayout => ({ generation: generationOf(map), shards: map.shards.length });

/** The number of shards only rises, unless a forced recovery loses a split. */
const isNewer = (layout: MirrorShardLayout, baseline: MirrorShardLayout): boolean =>
  layout.generation === baseline.generation ? layout.shards > baseline.shards : layout.generation > baseline.generation;

export class LocalMirrorTarget implements MirrorTarget {
  private readonly arcStarts: readonly number[];
  private readonly progressKeys: readonly string[];
  private readonly parentProgressKeys: ReadonlyMap<string, string>;
  private readonly layout: MirrorShardLayout;
  /** Resolves once every progress key that a split has brought into use has a record. */
  private progressInheritance: Promise<unknown> | undefined;

  constructor(private readonly deps: LocalMirrorTargetDeps) {
    const { map, bucket } = deps;
    const { arcStarts, keys, predecessors: parentProgressKeys } = progressKeysOf(map, bucket);
    this.arcStarts = arcStarts;
    this.progressKeys = keys;
    this.parentProgressKeys = parentProgressKeys;
    this.layout = layoutOf(map);
  }

  get shards(): number {
    return this.arcStarts.length;
  }

  shardOf(key: Buffer): number {
    return arcIndexAt(this.arcStarts, ringHash(key));
  }

  /** Whether the map has a split that this instance does not know. */
  isOutdatedBy(map: ClusterMap): boolean {
    return isNewer(layoutOf(map), this.layout);
  }

  async progressOf(shard: number): Promise<StoredProgress> {
    this.progressInheritance ??= this.inheritProgressAfterSplits();
    await this.progressInheritance;
    return this.readProgress(this.progressKeys[shard] as string);
  }

  private async readProgress(key: string): Promise<StoredProgress> {
    const record = await this.deps.client.get(mirrorsBucket, key, { consistency: 'linearizable', available: false });
    const progress = record && decodeProgress(record.value);
    if (progress?.layout !== undefined && isNewer(progress.layout, this.layout)) throw new ShardLayoutChangedError();
    return { progress, revision: record?.revision ?? 0 };
  }

  private inheritProgressAfterSplits(): Promise<unknown> {
    const inheritanceByKey = new Map<string, Promise<void>>();
    const inherit = async (key: string): Promise<void> => {
      const predecessor = this.parentProgressKeys.get(key);
      if (predecessor === undefined || (await this.readProgress(key)).revision > 0) return;
      await inheritOnce(predecessor);
      await this.copyProgress(predecessor, key);
    };
    const inheritOnce = (key: string): Promise<void> => {
      if (!inheritanceByKey.has(key)) inheritanceByKey.set(key, inherit(key));
      return inheritanceByKey.get(key) as Promise<void>;
    };
    return Promise.all(this.progressKeys.map(inheritOnce));
  }

  /** Marks the record of `from` with this layout, and copies it to `targetKey` unless that has got one meanwhile. */
  async copyProgress(sourceKey: string, targetKey: string): Promise<void> {
    for (;;) {
      const { progress = noProgress, revision } = await this.readProgress(sourceKey);
      const isMarked = progress.layout !== undefined && !isNewer(this.layout, progress.layout);
      if (!isMarked && (await this.writeIfProgressRevision(sourceKey, revision, progress, [])) === undefined) continue;
      await this.writeIfProgressRevision(targetKey, 0, progress, []);
      return;
    }
  }

  private encode(progress: MirrorProgress): Buffer {
    return encodeProgress(this.parentProgressKeys.size === 0 ? progress : { ...progress, layout: this.layout });
  }

  private async checkLayoutCurrent(): Promise<void> {
    if (this.isOutdatedBy((await this.deps.client.map()).map)) throw new ShardLayoutChangedError();
  }

  async write(
    shard: number,
    revision: number,
    progress: MirrorProgress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined> {
    try {
      return await this.writeIfProgressRevision(this.progressKeys[shard] as string, revision, progress, changes);
    } catch (error) {
      // This is how a shard refuses changes that come without a progress key.
      if (isRingraftError(error, 'BAD_REQUEST')) await this.checkLayoutCurrent();
      throw error;
    }
  }

  private async writeIfProgressRevision(
    key: string,
    revision: number,
    progress: MirrorProgress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined> {
    const { client, bucket, clock } = this.deps;
    const progressLocation = { bucket: mirrorsBucket, key };
    const nowMs = clock.wallMs();
    const { succeeded, results } = await client.transact(bucket.name, {
      if: [{ ...progressLocation, revision }],
      do: [
        { ...progressLocation, op: 'put', value: this.encode(progress) },
        ...changes.map((change) => toTransactionOp(change, nowMs)),
      ],
    });
    if (!succeeded) return undefined;
    const writtenRevision = results[0]?.revision;
    if (writtenRevision !== undefined) return writtenRevision;
    throw new RingraftError(
      'BAD_REQUEST',
      `internal error: bucket ${bucket.name} and its mirror's progress record are in different shards`,
    );
  }

  /** Like `write`, for an ordered bucket. See `OrderedCalls.copy`. */
  async copyVersions(
    revision: number,
    progress: MirrorProgress,
    step: CopyStep,
  ): Promise<number | 'superseded' | 'outdated'> {
    const { client, bucket } = this.deps;
    const { id: bucketId } = await client.bucketNamed(mirrorsBucket);
    const key = Buffer.from(this.progressKeys[0] as string);
    const value = this.encode(progress);
    const outcome = await client.ordered.copy(bucket, step, { bucketId, key, revision, value });
    // A step whose keys a split has separated is aborted, like one whose condition fails.
    if (outcome === 'superseded') await this.checkLayoutCurrent();
    return outcome;
  }

  /** Makes every shard assign only revisions greater than `floor` from now on. */
  async raiseRevisions(floor: number): Promise<void> {
    const keys = this.progressKeys.map((key) => ({ key: Buffer.from(key), versions: [], floor, expiresAtMs: 0 }));
    for (const outcome of await this.deps.client.restoreMany(mirrorsBucket, keys)) if (!outcome.ok) throw outcome.error;
  }

  async *keys(): AsyncGenerator<readonly KeyWithRevision[]> {
    const { client, bucket } = this.deps;
    let page: KeyWithRevision[] = [];
    for await (const { key, revision } of client.scan(bucket.name, { keysOnly: true, available: false })) {
      page.push({ key, revision });
      if (page.length < keysPerPage) continue;
      yield page;
      page = [];
    }
    yield page;
  }
}

/** A key that has expired by this cluster's clock is deleted. The source reports its expiry a moment later. */
const toTransactionOp = ({ key, value, expiresAtMs }: MirroredChange, nowMs: number) => {
  if (value === undefined || (expiresAtMs > 0 && expiresAtMs <= nowMs)) return { op: 'delete', key } as const;
  return { op: 'put', key, value, ...(expiresAtMs > 0 && { ttlMs: expiresAtMs - nowMs }) } as const;
};
