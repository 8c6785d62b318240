/** Fetches the state and the replication lag of all mirrors, for kvctl and the console. */
import { type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import { fetchBuckets } from '../admin/index.js';
import type { RingraftClient } from '../core/index.js';
import { fetchMirrorStatus, isMirror, type MirroredBucket, otherKeyOf } from './metadata-keys.js';
import { decodeOtherSite, type OtherSite } from './other-sites.js';
import type { MirrorStatus } from './status.js';

export type ShownMirror = {
  readonly bucket: MirroredBucket;
  readonly status: MirrorStatus | undefined;
  /**
   * For a leaderless bucket, the replication progress of the other site. Undefined if that site has never requested
   * changes.
   */
  readonly other: OtherSite | undefined;
};

export async function askMirrors(client: RingraftClient, timeoutMs: number): Promise<readonly ShownMirror[]> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  const mirrors = buckets.filter(isMirror);
  return Promise.all(
    mirrors.map(async (bucket) => {
      const [status, other] = await Promise.all([
        fetchMirrorStatus(client, bucket, timeoutMs),
        bucket.merging === undefined ? undefined : askOther(client, bucket, timeoutMs),
      ]);
      return { bucket, status, other };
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

/** The replication lag, or undefined if the mirror has never caught up with its source. */
export const behindMs = ({ status }: ShownMirror, nowMs: number): number | undefined =>
  status === undefined || status.wholeMs === 0 ? undefined : Math.max(0, nowMs - status.wholeMs);

/** The replication lag of the other site: the time since it last had all the data of this site. */
export const otherBehindMs = ({ other }: ShownMirror, nowMs: number): number | undefined =>
  other && Math.max(0, nowMs - other.wholeMs);
