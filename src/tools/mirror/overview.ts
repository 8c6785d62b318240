/** Fetches the state and the replication lag of all mirrors, for kvctl and the console. */

import type { DirectClient } from '../../client/direct/index.js';
import { type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import { fetchBuckets } from '../../router/admin-tasks/index.js';
import {
  decodeOtherSiteProgress,
  fetchMirrorStatus,
  isMirror,
  type MirroredBucket,
  type MirrorStatus,
  type OtherSiteProgress,
  otherSiteProgressKeyOf,
} from '../../router/mirror/index.js';

export type MirrorOverview = {
  readonly bucket: MirroredBucket;
  readonly status: MirrorStatus | undefined;
  /**
   * For a leaderless bucket, the replication progress of the other site. Undefined if that site has never requested
   * changes.
   */
  readonly otherSite: OtherSiteProgress | undefined;
};

export async function fetchMirrors(client: DirectClient, timeoutMs: number): Promise<readonly MirrorOverview[]> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  const mirrors = buckets.filter(isMirror);
  return Promise.all(
    mirrors.map(async (bucket) => {
      const [status, otherSite] = await Promise.all([
        fetchMirrorStatus(client, bucket, timeoutMs),
        bucket.merging === undefined ? undefined : fetchOtherSiteProgress(client, bucket, timeoutMs),
      ]);
      return { bucket, status, otherSite };
    }),
  );
}

async function fetchOtherSiteProgress(
  client: DirectClient,
  bucket: MapBucket,
  timeoutMs: number,
): Promise<OtherSiteProgress | undefined> {
  const record = await client.get(mirrorsBucket, otherSiteProgressKeyOf(bucket), { timeoutMs });
  return record && decodeOtherSiteProgress(record.value);
}

/** Summarizes a mirror's status in one word. */
export function mirrorStateOf(status: MirrorStatus | undefined): 'begins' | 'copies' | 'follows' | 'fails' {
  if (status === undefined) return 'begins';
  if (status.problem !== undefined) return 'fails';
  return status.isCopying || status.wholeMs === 0 ? 'copies' : 'follows';
}

/** The replication lag, or undefined if the mirror has never caught up with its source. */
export const lagMs = ({ status }: MirrorOverview, nowMs: number): number | undefined =>
  status === undefined || status.wholeMs === 0 ? undefined : Math.max(0, nowMs - status.wholeMs);

/** The replication lag of the other site: the time since it last had all the data of this site. */
export const otherSiteLagMs = ({ otherSite }: MirrorOverview, nowMs: number): number | undefined =>
  otherSite && Math.max(0, nowMs - otherSite.wholeMs);
