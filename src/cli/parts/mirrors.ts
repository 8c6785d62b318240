/** Mirrors as kvctl shows them. */
import type { RingraftClient } from '../../client/index.js';
import { askBuckets } from '../../management/index.js';
import {
  decodeOtherSite,
  decodeStatus,
  type MirrorStatus,
  type OtherSite,
  otherKeyOf,
  statusKeyOf,
} from '../../mirror/index.js';
import { type MapBucket, type Mirroring, mirrorsBucket } from '../../wire/index.js';

export type MirroredBucket = MapBucket & { readonly mirror: Mirroring };

export type ShownMirror = {
  readonly bucket: MirroredBucket;
  readonly status: MirrorStatus | undefined;
  /** Of a leaderless bucket: what the other site has. undefined: it has not asked. */
  readonly other: OtherSite | undefined;
};

const isMirror = (bucket: MapBucket): bucket is MirroredBucket => bucket.mirror !== undefined;

export async function askMirrors(client: RingraftClient, timeoutMs: number): Promise<readonly ShownMirror[]> {
  const { buckets } = await askBuckets(client, timeoutMs);
  const mirrors = buckets.filter(isMirror);
  return Promise.all(
    mirrors.map(async (bucket) => {
      const other = bucket.merging === undefined ? undefined : askOther(client, bucket, timeoutMs);
      return { bucket, status: await askStatus(client, bucket, timeoutMs), other: await other };
    }),
  );
}

async function askOther(client: RingraftClient, bucket: MapBucket, timeoutMs: number): Promise<OtherSite | undefined> {
  const found = await client.get(mirrorsBucket, otherKeyOf(bucket), { timeoutMs });
  return found && decodeOtherSite(found.value);
}

/** undefined: no node has begun to follow. */
export async function askStatus(
  client: RingraftClient,
  bucket: MapBucket,
  timeoutMs: number,
): Promise<MirrorStatus | undefined> {
  const found = await client.get(mirrorsBucket, statusKeyOf(bucket), { timeoutMs });
  return found && decodeStatus(found.value);
}

/** In a word. */
export function stateOf(status: MirrorStatus | undefined): 'begins' | 'copies' | 'follows' | 'fails' {
  if (status === undefined) return 'begins';
  if (status.problem !== undefined) return 'fails';
  return status.isCopying || status.wholeMs === 0 ? 'copies' : 'follows';
}
