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
import { type Clock, isRingraftError, RingraftError, supports } from '../../base/index.js';
import { arcAt, ringHash } from '../../protocol/ring/index.js';
import { type ClusterMap, generationOf, levelOf, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';
import { type CopyStep, orderedCallsOf } from '../routing/index.js';
import { type HeldProgress, type MirroredChange, type MirrorTarget, type OldKey, Superseded } from './follower.js';
import { decodeProgress, encodeProgress, noProgress, type Progress, type ShardLayout } from './progress.js';
import { progressKeysOf } from './progress-keys.js';

export type ClusterTargetParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'get' | 'transact' | 'scan' | 'restoreMany' | 'bucketNamed' | 'map'>;
  readonly map: ClusterMap;
  readonly bucket: MapBucket;
};

const keysPerPage = 1000;

/** A shard was split since the target was created. The work must start again with a newer map. */
export class Outgrown extends Superseded {
  constructor() {
    super('a shard of the mirror was split');
  }
}

const layoutOf = (map: ClusterMap): ShardLayout => ({ generation: generationOf(map), shards: map.shards.length });

/** The number of shards only rises, unless a forced recovery loses a split. */
const isNewer = (one: ShardLayout, other: ShardLayout): boolean =>
  one.generation === other.generation ? one.shards > other.shards : one.generation > other.generation;

export class ClusterTarget implements MirrorTarget {
  private readonly starts: readonly number[];
  private readonly progressKeys: readonly string[];
  private readonly predecessors: ReadonlyMap<string, string>;
  private readonly layout: ShardLayout;
  /** Resolves once every progress key that a split has brought into use has a record. */
  private inherited: Promise<unknown> | undefined;

  constructor(private readonly parts: ClusterTargetParts) {
    const { map, bucket } = parts;
    const { starts, keys, predecessors } = progressKeysOf(map, bucket);
    this.starts = starts;
    this.progressKeys = keys;
    // Below this level, every split is older than the mirror.
    this.predecessors = supports(levelOf(map), 'mirrorSplits') ? predecessors : new Map();
    this.layout = layoutOf(map);
  }

  get shards(): number {
    return this.starts.length;
  }

  shardOf(key: Buffer): number {
    return arcAt(this.starts, ringHash(key));
  }

  /** Whether the map has a split that this instance does not know. */
  isOutgrownBy(map: ClusterMap): boolean {
    return isNewer(layoutOf(map), this.layout);
  }

  async progressOf(shard: number): Promise<HeldProgress> {
    this.inherited ??= this.inheritAll();
    await this.inherited;
    return this.read(this.progressKeys[shard] as string);
  }

  private async read(key: string): Promise<HeldProgress> {
    const found = await this.parts.client.get(mirrorsBucket, key, { consistency: 'linearizable', available: false });
    const progress = found && decodeProgress(found.value);
    if (progress?.layout !== undefined && isNewer(progress.layout, this.layout)) throw new Outgrown();
    return { progress, revision: found?.revision ?? 0 };
  }

  private inheritAll(): Promise<unknown> {
    const begun = new Map<string, Promise<void>>();
    const inherit = async (key: string): Promise<void> => {
      const predecessor = this.predecessors.get(key);
      if (predecessor === undefined || (await this.read(key)).revision > 0) return;
      await once(predecessor);
      await this.handOver(predecessor, key);
    };
    const once = (key: string): Promise<void> => {
      if (!begun.has(key)) begun.set(key, inherit(key));
      return begun.get(key) as Promise<void>;
    };
    return Promise.all(this.progressKeys.map(once));
  }

  /** Marks the record of `from` with this layout, and copies it to `to` unless that has got one meanwhile. */
  async handOver(from: string, to: string): Promise<void> {
    for (;;) {
      const { progress = noProgress, revision } = await this.read(from);
      const isMarked = progress.layout !== undefined && !isNewer(this.layout, progress.layout);
      if (!isMarked && (await this.writeAt(from, revision, progress, [])) === undefined) continue;
      await this.writeAt(to, 0, progress, []);
      return;
    }
  }

  private encode(progress: Progress): Buffer {
    return encodeProgress(this.predecessors.size === 0 ? progress : { ...progress, layout: this.layout });
  }

  private async checkNotOutgrown(): Promise<void> {
    if (this.isOutgrownBy((await this.parts.client.map()).map)) throw new Outgrown();
  }

  async write(
    shard: number,
    revision: number,
    progress: Progress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined> {
    try {
      return await this.writeAt(this.progressKeys[shard] as string, revision, progress, changes);
    } catch (error) {
      // This is how a shard refuses changes that come without a progress key.
      if (isRingraftError(error, 'BAD_REQUEST')) await this.checkNotOutgrown();
      throw error;
    }
  }

  private async writeAt(
    key: string,
    revision: number,
    progress: Progress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined> {
    const { client, bucket, clock } = this.parts;
    const beside = { bucket: mirrorsBucket, key };
    const nowMs = clock.wallMs();
    const { succeeded, results } = await client.transact(bucket.name, {
      if: [{ ...beside, revision }],
      do: [{ ...beside, op: 'put', value: this.encode(progress) }, ...changes.map((change) => workOf(change, nowMs))],
    });
    if (!succeeded) return undefined;
    const written = results[0]?.revision;
    if (written !== undefined) return written;
    throw new RingraftError(
      'BAD_REQUEST',
      `internal error: bucket ${bucket.name} and its mirror's progress record are in different shards`,
    );
  }

  /** Like `write`, for an ordered bucket. See `OrderedCalls.copy`. */
  async copy(revision: number, progress: Progress, step: CopyStep): Promise<number | 'superseded' | 'outdated'> {
    const { client, bucket } = this.parts;
    const { id: bucketId } = await client.bucketNamed(mirrorsBucket);
    const key = Buffer.from(this.progressKeys[0] as string);
    const value = this.encode(progress);
    const outcome = await orderedCallsOf(client).copy(bucket, step, { bucketId, key, revision, value });
    // A step whose keys a split has separated is aborted, like one whose condition fails.
    if (outcome === 'superseded') await this.checkNotOutgrown();
    return outcome;
  }

  /** Makes every shard assign only revisions greater than `floor` from now on. */
  async raiseRevisions(floor: number): Promise<void> {
    const keys = this.progressKeys.map((key) => ({ key: Buffer.from(key), versions: [], floor, expiresAtMs: 0 }));
    for (const outcome of await this.parts.client.restoreMany(mirrorsBucket, keys))
      if (!outcome.ok) throw outcome.error;
  }

  async *keys(): AsyncGenerator<readonly OldKey[]> {
    const { client, bucket } = this.parts;
    let together: OldKey[] = [];
    for await (const { key, revision } of client.scan(bucket.name, { keysOnly: true, available: false })) {
      together.push({ key, revision });
      if (together.length < keysPerPage) continue;
      yield together;
      together = [];
    }
    yield together;
  }
}

/** A key that has expired by this cluster's clock is deleted. The source reports its expiry a moment later. */
const workOf = ({ key, value, expiresAtMs }: MirroredChange, nowMs: number) => {
  if (value === undefined || (expiresAtMs > 0 && expiresAtMs <= nowMs)) return { op: 'delete', key } as const;
  return { op: 'put', key, value, ...(expiresAtMs > 0 && { ttlMs: expiresAtMs - nowMs }) } as const;
};
