/**
 * The mirror bucket in this cluster. Its progress is stored per shard, in keys of `mirrorsBucket` that share a shard
 * with the data. An ordered bucket has one shard.
 */
import { type Clock, orderedPrefix, RingraftError } from '../../base/index.js';
import { arcAt, ringHash } from '../../protocol/ring/index.js';
import { type ClusterMap, type MapBucket, mirrorsBucket, notesPrefixOf } from '../../protocol/wire/index.js';
import { type CopyStep, orderedCallsOf, type RingraftClient } from '../direct/index.js';
import type { HeldProgress, MirroredChange, MirrorTarget, OldKey } from './follower.js';
import { decodeProgress, encodeProgress, type Progress } from './progress.js';

export type ClusterTargetParts = {
  readonly clock: Clock;
  readonly client: Pick<RingraftClient, 'get' | 'transact' | 'scan' | 'restoreMany' | 'bucketNamed'>;
  readonly map: Pick<ClusterMap, 'shards'>;
  readonly bucket: MapBucket;
};

const keysPerPage = 1000;

/** Finds one key for each shard by trying tags. The keys are in ring order. */
function keysIn(starts: readonly number[], prefix: string): readonly string[] {
  const keys: string[] = [];
  for (let tag = 0, found = 0; found < starts.length; tag++) {
    const key = `${prefix}/{${tag}}`;
    const place = arcAt(starts, ringHash(Buffer.from(key)));
    if (keys[place] !== undefined) continue;
    keys[place] = key;
    found++;
  }
  return keys;
}

export class ClusterTarget implements MirrorTarget {
  private readonly starts: readonly number[];
  private readonly progressKeys: readonly string[];

  constructor(private readonly parts: ClusterTargetParts) {
    const { map, bucket } = parts;
    // These never change, because no shard is split while a mirror exists.
    const starts = map.shards.map(({ arcStart }) => arcStart).sort((one, other) => one - other);
    const keys = keysIn(starts, notesPrefixOf(bucket));
    const only = bucket.ringTag === undefined ? undefined : arcAt(starts, ringHash(orderedPrefix(bucket.ringTag)));
    this.starts = only === undefined ? starts : [0];
    this.progressKeys = only === undefined ? keys : keys.slice(only, only + 1);
  }

  get shards(): number {
    return this.starts.length;
  }

  shardOf(key: Buffer): number {
    return arcAt(this.starts, ringHash(key));
  }

  async progressOf(shard: number): Promise<HeldProgress> {
    const key = this.progressKeys[shard] as string;
    const found = await this.parts.client.get(mirrorsBucket, key, { consistency: 'linearizable', available: false });
    return { progress: found && decodeProgress(found.value), revision: found?.revision ?? 0 };
  }

  async write(
    shard: number,
    revision: number,
    progress: Progress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined> {
    const { client, bucket, clock } = this.parts;
    const beside = { bucket: mirrorsBucket, key: this.progressKeys[shard] as string };
    const nowMs = clock.wallMs();
    const { succeeded, results } = await client.transact(bucket.name, {
      if: [{ ...beside, revision }],
      do: [
        { ...beside, op: 'put', value: encodeProgress(progress) },
        ...changes.map((change) => workOf(change, nowMs)),
      ],
    });
    if (!succeeded) return undefined;
    const written = results[0]?.revision;
    if (written !== undefined) return written;
    throw new RingraftError('BAD_REQUEST', `bucket ${bucket.name} and its mirror's progress do not share a shard`);
  }

  /** Like `write`, for an ordered bucket. See `OrderedCalls.copy`. */
  async copy(revision: number, progress: Progress, step: CopyStep): Promise<number | 'superseded' | 'outdated'> {
    const { client, bucket } = this.parts;
    const { id: bucketId } = await client.bucketNamed(mirrorsBucket);
    const key = Buffer.from(this.progressKeys[0] as string);
    return orderedCallsOf(client).copy(bucket, step, { bucketId, key, revision, value: encodeProgress(progress) });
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
