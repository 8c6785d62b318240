/** Queries and admin commands for buckets. */
import { notInClusterError } from '../../base/index.js';
import type { WithAdmin } from '../../protocol/calls/index.js';
import {
  type BucketAdminCommand,
  type BucketIndex,
  type ClusterMap,
  findLiveBucket,
  type MapBucket,
  normalizeBucket,
  type RequestedBucketSettings,
} from '../../protocol/wire/index.js';
import { fetchMap, unexpectedResponse } from './manager-requests.js';

/**
 * Runs an admin command. Returns the bucket after the command (or before its removal), and the epoch of the map that
 * contains the change.
 */
export async function runBucketCommand(
  client: WithAdmin<'manage'>,
  request: BucketAdminCommand,
  timeoutMs: number,
): Promise<{ readonly bucket: MapBucket; readonly epoch: number }> {
  const response = await client.admin.manage(request, timeoutMs);
  if ('bucket' in response) return { bucket: normalizeBucket(response.bucket), epoch: response.epoch };
  throw unexpectedResponse();
}

export const hasBucket =
  (name: string) =>
  ({ buckets }: ClusterMap): boolean =>
    findLiveBucket(buckets, name) !== undefined;

export async function fetchBuckets(client: WithAdmin<'manage'>, timeoutMs: number) {
  const { epoch, buckets } = await fetchMap(client, timeoutMs);
  return { epoch, buckets: buckets.map(normalizeBucket).filter(({ isRemoved }) => !isRemoved) };
}

export async function fetchBucket(client: WithAdmin<'manage'>, cluster: string, name: string, timeoutMs: number) {
  const { epoch, buckets } = await fetchBuckets(client, timeoutMs);
  const bucket = findLiveBucket(buckets, name);
  if (bucket !== undefined) return { epoch, bucket };
  throw notInClusterError(cluster, 'bucket', name);
}

type ShownIndex = Pick<BucketIndex, 'name' | 'on'> & {
  /** False: uniqueness is requested but not yet verified. Absent: the index is not unique. */
  readonly unique?: boolean;
};

const toIndexSummary = ({ name, on, unique }: BucketIndex): ShownIndex =>
  unique === undefined ? { name, on } : { name, on, unique: unique === 'kept' };

export type ShownBucket = Omit<MapBucket, 'announce' | 'indexes' | 'isRemoved' | 'merging' | 'replaces'> & {
  readonly announce: boolean;
  readonly indexes?: readonly ShownIndex[];
} & Pick<RequestedBucketSettings, 'merge' | 'writeQuorum' | 'readQuorum' | 'strict'>;

/**
 * A bucket with the setting names of admin commands and configuration files. It omits `isRemoved`, since only existing
 * buckets are shown.
 */
export function toBucketDescription({
  isRemoved: _,
  replaces: __,
  announce = false,
  indexes,
  merging,
  ...settings
}: MapBucket): ShownBucket {
  const indexFields = indexes === undefined ? {} : { indexes: indexes.map(toIndexSummary) };
  const bucket = { ...settings, announce, ...indexFields };
  if (merging === undefined) return { ...bucket, history: bucket.history ?? 1 };
  const { kind: merge, writeQuorum, readQuorum, isStrict: strict } = merging;
  return { ...bucket, merge, writeQuorum, readQuorum, strict };
}
