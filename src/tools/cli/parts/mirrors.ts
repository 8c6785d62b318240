/** Fetches mirrors and their status for the `kvctl mirror` commands. */
import { RingraftError } from '../../../base/index.js';
import { fetchBucket, fetchBuckets } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/direct/index.js';
import {
  decodeOtherSite,
  fetchMirrorStatus,
  isMirror,
  type MirrorCommandParts,
  type MirroredBucket,
  type MirrorStatus,
  type OtherSite,
  otherKeyOf,
} from '../../../client/mirror/index.js';
import { type MapBucket, mirrorsBucket } from '../../../protocol/wire/index.js';
import type { Context } from '../frame/context.js';

export type ShownMirror = {
  readonly bucket: MirroredBucket;
  readonly status: MirrorStatus | undefined;
  /**
   * For a leaderless bucket, the replication progress of the other site. Undefined if that site has never requested
   * changes.
   */
  readonly other: OtherSite | undefined;
};

export async function orderPartsOf(context: Context): Promise<MirrorCommandParts> {
  const { clock, signal, timeoutMs } = context;
  return { client: await context.connect(), clock, signal, timeoutMs };
}

export async function askMirror(context: Context, name: string): Promise<MirroredBucket> {
  const { bucket } = await fetchBucket(await context.connect(), context.cluster, name, context.timeoutMs);
  if (isMirror(bucket)) return bucket;
  throw new RingraftError('BAD_REQUEST', `bucket ${name} follows no other one`);
}

export async function askMirrors(client: RingraftClient, timeoutMs: number): Promise<readonly ShownMirror[]> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  const mirrors = buckets.filter(isMirror);
  return Promise.all(
    mirrors.map(async (bucket) => {
      const other = bucket.merging === undefined ? undefined : askOther(client, bucket, timeoutMs);
      return { bucket, status: await fetchMirrorStatus(client, bucket, timeoutMs), other: await other };
    }),
  );
}

async function askOther(client: RingraftClient, bucket: MapBucket, timeoutMs: number): Promise<OtherSite | undefined> {
  const found = await client.get(mirrorsBucket, otherKeyOf(bucket), { timeoutMs });
  return found && decodeOtherSite(found.value);
}

/** Summarizes a mirror's status in one word. */
export function stateOf(status: MirrorStatus | undefined): 'begins' | 'copies' | 'follows' | 'fails' {
  if (status === undefined) return 'begins';
  if (status.problem !== undefined) return 'fails';
  return status.isCopying || status.wholeMs === 0 ? 'copies' : 'follows';
}
